/* Tests what the VFS assumes about the SQLite library. It runs in memory, so it needs no disk space and no fsync. */
#include <stdlib.h>
#include <string.h>

#include "internal.h"

/* --- A VFS for one database in memory, without locks: its connections take turns --- */

enum { DATABASE, WAL, JOURNAL, WAL_INDEX, FILE_COUNT, FILE_BYTES_MAX = 256 * 1024 };

typedef struct {
    sqlite3_int64 size;
    unsigned char bytes[FILE_BYTES_MAX];
} contents;

typedef struct {
    sqlite3_file base;
    contents *contents;
} memory_file;

static contents *files;

static contents *named(const char *name) {
    return &files[strstr(name, "-wal") ? WAL : strstr(name, "-journal") ? JOURNAL : DATABASE];
}

static contents *opened(sqlite3_file *file) { return ((memory_file *)file)->contents; }

/* Bytes after the end of a file are always zero. */
static void resize(contents *file, sqlite3_int64 size) {
    if (size < file->size) memset(file->bytes + size, 0, (size_t)(file->size - size));
    file->size = size;
}

static int memory_read(sqlite3_file *file, void *buffer, int amount, sqlite3_int64 offset) {
    if (offset + amount > FILE_BYTES_MAX) return SQLITE_IOERR_READ;
    memcpy(buffer, opened(file)->bytes + offset, (size_t)amount);
    return offset + amount > opened(file)->size ? SQLITE_IOERR_SHORT_READ : SQLITE_OK;
}

static int memory_write(sqlite3_file *file, const void *buffer, int amount, sqlite3_int64 offset) {
    if (offset + amount > FILE_BYTES_MAX) return SQLITE_FULL;
    memcpy(opened(file)->bytes + offset, buffer, (size_t)amount);
    if (offset + amount > opened(file)->size) opened(file)->size = offset + amount;
    return SQLITE_OK;
}

static int memory_truncate(sqlite3_file *file, sqlite3_int64 size) {
    if (size > FILE_BYTES_MAX) return SQLITE_FULL;
    resize(opened(file), size);
    return SQLITE_OK;
}

static int memory_size(sqlite3_file *file, sqlite3_int64 *size) {
    *size = opened(file)->size;
    return SQLITE_OK;
}

static int memory_is_locked(sqlite3_file *file, int *result) {
    *result = 0;
    return SQLITE_OK;
}

static int memory_map(sqlite3_file *file, int region, int bytes, int extends, void volatile **memory) {
    *memory = files[WAL_INDEX].bytes;
    return region == 0 && bytes <= FILE_BYTES_MAX ? SQLITE_OK : SQLITE_IOERR_SHMMAP;
}

static int memory_lock_index(sqlite3_file *file, int offset, int count, int flags) { return SQLITE_OK; }
static void memory_barrier(sqlite3_file *file) {}
static int memory_close(sqlite3_file *file) { return SQLITE_OK; }
static int memory_ignore(sqlite3_file *file, int argument) { return SQLITE_OK; }
static int memory_control(sqlite3_file *file, int operation, void *argument) { return SQLITE_NOTFOUND; }
static int memory_sector(sqlite3_file *file) { return 512; }

/* As the unix VFS reports them. 0x8000 is SQLITE_IOCAP_SUBPAGE_READ, which older headers lack. */
static int memory_characteristics(sqlite3_file *file) { return SQLITE_IOCAP_POWERSAFE_OVERWRITE | 0x8000; }

static const sqlite3_io_methods memory_methods = {
    .iVersion = 2,
    .xClose = memory_close,
    .xRead = memory_read,
    .xWrite = memory_write,
    .xTruncate = memory_truncate,
    .xSync = memory_ignore,
    .xFileSize = memory_size,
    .xLock = memory_ignore,
    .xUnlock = memory_ignore,
    .xCheckReservedLock = memory_is_locked,
    .xFileControl = memory_control,
    .xSectorSize = memory_sector,
    .xDeviceCharacteristics = memory_characteristics,
    .xShmMap = memory_map,
    .xShmLock = memory_lock_index,
    .xShmBarrier = memory_barrier,
    .xShmUnmap = memory_ignore,
};

static int memory_open(sqlite3_vfs *vfs, const char *name, sqlite3_file *file, int flags, int *out) {
    file->pMethods = NULL;
    if (name == NULL) return SQLITE_CANTOPEN;
    *(memory_file *)file = (memory_file){{&memory_methods}, named(name)};
    if (out != NULL) *out = flags;
    return SQLITE_OK;
}

static int memory_delete(sqlite3_vfs *vfs, const char *name, int syncs_directory) {
    resize(named(name), 0);
    return SQLITE_OK;
}

static int memory_access(sqlite3_vfs *vfs, const char *name, int flags, int *result) {
    *result = named(name)->size > 0;
    return SQLITE_OK;
}

static int memory_full_path(sqlite3_vfs *vfs, const char *name, int bytes, char *out) {
    sqlite3_snprintf(bytes, out, "%s", name);
    return SQLITE_OK;
}

/* --- The test --- */

static const char plain_name[] = "etclite-test-plain", shim_name[] = "etclite-test";

/* Opens the database through `vfs`, runs `sql` and closes it without a checkpoint. Returns an extended result code. */
static int run(const char *vfs, int seals, const char *sql) {
    sqlite3 *db = NULL;
    int reserved_bytes = 8;
    int result = sqlite3_open_v2("test", &db, SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE, vfs);
    if (result == SQLITE_OK) result = sqlite3_extended_result_codes(db, 1);
    if (result == SQLITE_OK) result = sqlite3_db_config(db, SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1, (int *)NULL);
    /* In exclusive locking mode a WAL needs no shared memory (sqlite.org/wal.html#noshm). */
    if (result == SQLITE_OK) result = sqlite3_exec(db, "PRAGMA locking_mode=EXCLUSIVE; PRAGMA page_size=1024", NULL, NULL, NULL);
    if (result == SQLITE_OK) result = sqlite3_file_control(db, "main", SQLITE_FCNTL_RESERVE_BYTES, &reserved_bytes);
    const char *pragmas = "PRAGMA journal_mode=WAL; PRAGMA synchronous=NORMAL; PRAGMA temp_store=MEMORY; PRAGMA cache_size=10";
    if (result == SQLITE_OK) result = sqlite3_exec(db, pragmas, NULL, NULL, NULL);
    if (result == SQLITE_OK && seals) etclite_page_checksum_seal(db);
    if (result == SQLITE_OK) result = sqlite3_exec(db, sql, NULL, NULL, NULL);
    sqlite3_close(db);
    return result;
}

enum { PAGE_BYTES = 1024 };

static unsigned char *stored_page(uint32_t number) { return files[DATABASE].bytes + (number - 1) * PAGE_BYTES; }

static int stop_at_row(void *context, int count, char **values, char **names) { return 1; }

static int has_changed_value(sqlite3 *db) {
    return sqlite3_exec(db, "SELECT 1 FROM t WHERE instr(value, 'w')", stop_at_row, NULL, NULL) == SQLITE_ABORT;
}

/* Changes a letter of the value with `etclite_wal_commit_pages`, while both connections have the page in their caches. */
static int replaces_page(sqlite3 *writer, sqlite3 *reader, uint32_t number) {
    unsigned char page[PAGE_BYTES];
    uint32_t count = (uint32_t)(files[DATABASE].size / PAGE_BYTES);
    memcpy(page, stored_page(number), sizeof page);
    page[100] = 'w';
    etclite_wal_keep_locks(writer, 1);
    if (sqlite3_exec(writer, "PRAGMA wal_checkpoint(TRUNCATE)", NULL, NULL, NULL) != SQLITE_OK) return 0;
    if (has_changed_value(writer) || has_changed_value(reader)) return 0;
    if (etclite_wal_commit_pages(writer, &number, page, 1, count) != SQLITE_OK) return 0;
    return has_changed_value(writer) && has_changed_value(reader);
}

/* SQLite's own next commit must continue that WAL, so that a recovery finds both transactions. */
static int accepts_committed_page(uint32_t number) {
    sqlite3 *writer = NULL, *reader = NULL;
    int holds = sqlite3_open_v2("test", &writer, SQLITE_OPEN_READWRITE, shim_name) == SQLITE_OK &&
        sqlite3_open_v2("test", &reader, SQLITE_OPEN_READONLY, plain_name) == SQLITE_OK &&
        sqlite3_db_config(writer, SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1, (int *)NULL) == SQLITE_OK &&
        sqlite3_db_config(reader, SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1, (int *)NULL) == SQLITE_OK &&
        replaces_page(writer, reader, number) && sqlite3_exec(writer, "CREATE TABLE later(a)", NULL, NULL, NULL) == SQLITE_OK;
    sqlite3_close(reader);
    sqlite3_close(writer);
    return holds && run(plain_name, 0, "SELECT * FROM later; PRAGMA wal_checkpoint(TRUNCATE)") == SQLITE_OK &&
        stored_page(number)[100] == 'w';
}

static const char *first_failed_assumption(void) {
    /* The transaction outgrows the cache, so the update overwrites frames that are already in the WAL. */
    const char *write = "CREATE TABLE t(value TEXT); BEGIN; INSERT INTO t VALUES (hex(zeroblob(10000)));"
                        "UPDATE t SET value = replace(value, '0', 'v'); CREATE TABLE committed(a); COMMIT";
    const char *read = "SELECT * FROM committed; SELECT value FROM t";
    if (run(shim_name, 1, write) != SQLITE_OK) return "it writes whole pages and frame headers";
    if (run(plain_name, 0, read) != SQLITE_OK) return "it recovers a WAL whose pages have checksums";
    if (run(plain_name, 0, "DELETE FROM t") != SQLITE_READONLY) return "it does not write to a file with a later write version";
    int is_copied = run(plain_name, 0, "PRAGMA wal_checkpoint(TRUNCATE)") == SQLITE_OK && files[WAL].size == 0;
    if (!is_copied || run(shim_name, 0, read) != SQLITE_OK) return "its checkpoint copies pages unchanged";
    /* The middle of the file is an overflow page of the value. */
    uint32_t middle = (uint32_t)(files[DATABASE].size / PAGE_BYTES / 2);
    if (!accepts_committed_page(middle)) return "it rebuilds an invalid WAL index from the WAL, and drops its cached pages";
    stored_page(middle)[100] ^= 1;
    if (run(shim_name, 0, read) != SQLITE_IOERR_DATA) return "it reports a wrong checksum in an overflow page";
    return NULL;
}

const char *etclite_vfs_self_test(void) {
    if (etclite_vfs_register() != SQLITE_OK) return "it has a default VFS";
    files = calloc(FILE_COUNT, sizeof *files);
    if (files == NULL) return "there is memory to test it";
    sqlite3_vfs plain = *etclite_system_vfs;
    plain.pNext = NULL;
    plain.zName = plain_name;
    plain.szOsFile = sizeof(memory_file);
    plain.xOpen = memory_open;
    plain.xDelete = memory_delete;
    plain.xAccess = memory_access;
    plain.xFullPathname = memory_full_path;
    vfs_shim shim;
    etclite_vfs_init(&shim, shim_name, &plain);
    int is_registered = sqlite3_vfs_register(&plain, 0) == SQLITE_OK && sqlite3_vfs_register(&shim.base, 0) == SQLITE_OK;
    const char *failed = is_registered ? first_failed_assumption() : "it registers a VFS";
    sqlite3_vfs_unregister(&shim.base);
    sqlite3_vfs_unregister(&plain);
    free(files);
    files = NULL;
    return failed;
}
