/* The SQLite file methods. Database and WAL I/O goes to the checksum and buffering code, everything else to the lower VFS. */
#include <fcntl.h>
#include <pthread.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "internal.h"

sqlite3_vfs *etclite_system_vfs;
static vfs_shim vfs;
static pthread_once_t registered = PTHREAD_ONCE_INIT;
static int registration_result;
static _Thread_local struct etclite_pacer pacer;
static _Thread_local struct etclite_progress progress;

#define FILE_OF(base) ((vfs_file *)(base))
#define REAL(base) (FILE_OF(base)->real)

static void report_progress(long long sync_nanoseconds) {
    if (progress.report != NULL) progress.report(progress.context, sync_nanoseconds);
}
static int timed_sync(sqlite3_file *real, int flags) {
    struct timespec start, end;
    clock_gettime(CLOCK_MONOTONIC, &start);
    int result = real->pMethods->xSync(real, flags);
    clock_gettime(CLOCK_MONOTONIC, &end);
    report_progress((end.tv_sec - start.tv_sec) * 1000000000LL + end.tv_nsec - start.tv_nsec);
    return result;
}

/* Data still buffered when a WAL is closed belongs to an uncommitted transaction, and is discarded. */
static int file_close(sqlite3_file *base) {
    etclite_wal_free(FILE_OF(base));
    return REAL(base)->pMethods->xClose(REAL(base));
}
int etclite_verified_read(vfs_file *file, void *buffer, int amount, sqlite3_int64 offset) {
    if (file->is_wal) return etclite_wal_checksum_read(file, buffer, amount, offset);
    return file->is_main_database ? etclite_page_read(file, buffer, amount, offset) : file->real->pMethods->xRead(file->real, buffer, amount, offset);
}
static int file_read(sqlite3_file *base, void *buffer, int amount, sqlite3_int64 offset) {
    report_progress(-1);
    return (etclite_may_wait() ? etclite_verified_read : etclite_cached_read)(FILE_OF(base), buffer, amount, offset);
}
static int file_sync(sqlite3_file *base, int flags) {
    int result = etclite_wal_flush(FILE_OF(base));
    return result != SQLITE_OK ? result : timed_sync(REAL(base), flags);
}
static int write_any(vfs_file *file, const void *buffer, int amount, sqlite3_int64 offset) {
    if (file->is_wal) return etclite_wal_checksum_write(file, buffer, amount, offset);
    return file->is_main_database ? etclite_page_write(file, buffer, amount, offset) : file->real->pMethods->xWrite(file->real, buffer, amount, offset);
}
static void will_overwrite(vfs_file *file, sqlite3_int64 start, sqlite3_int64 end) {
    if (file->observer != NULL) file->observer(file->observer_context, (struct etclite_stored_file *)file->real, start, end);
}
static int file_write(sqlite3_file *base, const void *buffer, int amount, sqlite3_int64 offset) {
    vfs_file *file = FILE_OF(base);
    report_progress(-1);
    will_overwrite(file, offset, offset + amount);
    int result = write_any(file, buffer, amount, offset);
    if (result != SQLITE_OK || pacer.pause == NULL) return result;
    /* A WAL's frames are rewritten in part, and the kernel joins writes to neighbouring pages. */
    int is_adjacent = offset >= file->written_end && offset / 4096 <= (file->written_end + 4095) / 4096 + file->is_wal;
    sqlite3_int64 start = is_adjacent ? file->written_end : offset;
    file->written_end = offset + amount;
    file->requests += !is_adjacent + (int)(file->written_end / ETCLITE_REQUEST_BYTES - start / ETCLITE_REQUEST_BYTES);
    if (file->requests < ETCLITE_SLICE_REQUESTS) return SQLITE_OK;
    /* On a slow disk the syncs alone would keep the writer behind. Without any, the last one would look like a disk that hangs. */
    if (file->requests < ETCLITE_SLICE_REQUESTS * ETCLITE_SLICES_WHEN_BEHIND && pacer.is_behind(pacer.context)) return SQLITE_OK;
    /* This sync guarantees nothing, so buffered data stays buffered. */
    file->requests = 0;
    result = timed_sync(file->real, SQLITE_SYNC_NORMAL | SQLITE_SYNC_DATAONLY);
    if (result == SQLITE_OK) pacer.pause(pacer.context);
    return result;
}
static int file_truncate(sqlite3_file *base, sqlite3_int64 size) {
    will_overwrite(FILE_OF(base), size, INT64_MAX);
    int result = etclite_wal_flush(FILE_OF(base));
    FILE_OF(base)->wal.file_bytes = 0;
    return result != SQLITE_OK ? result : REAL(base)->pMethods->xTruncate(REAL(base), size);
}
static int file_size(sqlite3_file *base, sqlite3_int64 *size) {
    int result = etclite_wal_flush(FILE_OF(base));
    return result != SQLITE_OK ? result : REAL(base)->pMethods->xFileSize(REAL(base), size);
}
static int file_lock(sqlite3_file *base, int level) { return REAL(base)->pMethods->xLock(REAL(base), level); }
static int file_unlock(sqlite3_file *base, int level) { return REAL(base)->pMethods->xUnlock(REAL(base), level); }
static int file_is_locked(sqlite3_file *base, int *result) { return REAL(base)->pMethods->xCheckReservedLock(REAL(base), result); }
/* A checkpoint announces the new file size and then copies pages in order, starting with page 1, which holds the page count. A
 * crash in between would leave a file that SQLite considers corrupt, so the file is extended first. Errors are ignored: a full
 * disk is reported when the pages are copied. */
static void grow(vfs_file *file, sqlite3_int64 size) {
    static const unsigned char zeros[4096];
    sqlite3_int64 now = 0;
    const sqlite3_io_methods *real = file->real->pMethods;
    if (real->xFileSize(file->real, &now) != SQLITE_OK || now >= size) return;
    /* With smaller pages, the file may grow by less than the zeros. */
    int amount = size - now < (sqlite3_int64)sizeof zeros ? (int)(size - now) : (int)sizeof zeros;
    (void)real->xWrite(file->real, zeros, amount, size - amount);
}
static int file_control(sqlite3_file *base, int operation, void *argument) {
    if (operation == SQLITE_FCNTL_SIZE_HINT && FILE_OF(base)->page_bytes != 0) grow(FILE_OF(base), *(sqlite3_int64 *)argument);
    return REAL(base)->pMethods->xFileControl(REAL(base), operation, argument);
}
static int file_sector(sqlite3_file *base) { return REAL(base)->pMethods->xSectorSize(REAL(base)); }
static int file_characteristics(sqlite3_file *base) { return REAL(base)->pMethods->xDeviceCharacteristics(REAL(base)); }
static int file_shm_map(sqlite3_file *base, int region, int size, int extend, void volatile **memory) {
    /* The writer holds the same mutex while it extends the file. */
    if (!etclite_may_wait()) return ETCLITE_WOULD_WAIT;
    return REAL(base)->pMethods->xShmMap(REAL(base), region, size, extend, memory);
}
static int file_shm_lock(sqlite3_file *base, int offset, int count, int flags) { return etclite_wal_lock(FILE_OF(base), offset, count, flags); }
static void file_shm_barrier(sqlite3_file *base) { REAL(base)->pMethods->xShmBarrier(REAL(base)); }
static int file_shm_unmap(sqlite3_file *base, int remove) {
    etclite_wal_give_locks_back(FILE_OF(base));
    return REAL(base)->pMethods->xShmUnmap(REAL(base), remove);
}

/* Version 2 has shared memory for the WAL but no memory mapping, which would bypass the checksums. */
static const sqlite3_io_methods methods = {
    .iVersion = 2,
    .xClose = file_close,
    .xRead = file_read,
    .xWrite = file_write,
    .xTruncate = file_truncate,
    .xSync = file_sync,
    .xFileSize = file_size,
    .xLock = file_lock,
    .xUnlock = file_unlock,
    .xCheckReservedLock = file_is_locked,
    .xFileControl = file_control,
    .xSectorSize = file_sector,
    .xDeviceCharacteristics = file_characteristics,
    .xShmMap = file_shm_map,
    .xShmLock = file_shm_lock,
    .xShmBarrier = file_shm_barrier,
    .xShmUnmap = file_shm_unmap,
};

/* SQLite would create a database with mode 0644. Its WAL, journal and shared memory take the mode of the database. An existing
   file is not opened, because closing it would release the process's locks. SQLite's own open reports any error. */
static void create_private(const char *name) {
    int descriptor = open(name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (descriptor >= 0) close(descriptor);
}

static int vfs_open(sqlite3_vfs *vfs, const char *name, sqlite3_file *base, int flags, int *out) {
    sqlite3_vfs *lower = ((vfs_shim *)vfs)->lower;
    vfs_file *file = FILE_OF(base);
    memset(file, 0, sizeof *file);
    /* A hot journal may name any file as its super-journal, which SQLite reads and then deletes. No journal of ours has one. */
    if ((flags & SQLITE_OPEN_SUPER_JOURNAL) != 0 && (flags & SQLITE_OPEN_CREATE) == 0) return SQLITE_CANTOPEN;
    file->real = (sqlite3_file *)(file + 1);
    file->is_main_database = (flags & SQLITE_OPEN_MAIN_DB) != 0;
    file->is_read_only = (flags & SQLITE_OPEN_READONLY) != 0;
    file->is_wal = (flags & SQLITE_OPEN_WAL) != 0;
    if (file->is_wal) file->database = FILE_OF(sqlite3_database_file_object(name));
    if (file->is_main_database && name != NULL) file->page_bytes = (int)sqlite3_uri_int64(name, ETCLITE_CHECKSUMMED_PAGE_SIZE, 0);
    int is_on_disk = name != NULL && strcmp(lower->zName, "unix") == 0;
    if (is_on_disk && file->is_main_database && (flags & SQLITE_OPEN_CREATE) != 0) create_private(name);
    int result = lower->xOpen(lower, name, file->real, flags, out);
    /* SQLite closes a file that has methods, even after a failed open. */
    if (file->real->pMethods != NULL) base->pMethods = &methods;
    return result;
}

vfs_file *etclite_vfs_file(sqlite3 *db, int operation) {
    sqlite3_file *base = NULL;
    int result = sqlite3_file_control(db, "main", operation, &base);
    return result == SQLITE_OK && base != NULL && base->pMethods == &methods ? FILE_OF(base) : NULL;
}

struct etclite_pacer *etclite_thread_pacer(void) { return &pacer; }

struct etclite_progress *etclite_thread_progress(void) { return &progress; }

int etclite_vfs_observe_overwrites(sqlite3 *db, etclite_overwrite_observer observer, void *context) {
    vfs_file *file = etclite_vfs_file(db, SQLITE_FCNTL_FILE_POINTER);
    if (file == NULL) return 0;
    file->observer = observer;
    file->observer_context = context;
    return 1;
}

void etclite_vfs_observe_reads(sqlite3 *db, etclite_read_observer observer, void *context) {
    vfs_file *file = etclite_vfs_file(db, SQLITE_FCNTL_FILE_POINTER);
    if (file == NULL) return;
    file->read_observer = observer;
    file->read_observer_context = context;
}

struct etclite_stored_file *etclite_vfs_stored_file(sqlite3 *db) {
    vfs_file *file = etclite_vfs_file(db, SQLITE_FCNTL_FILE_POINTER);
    return file == NULL ? NULL : (struct etclite_stored_file *)file->real;
}

int etclite_vfs_read_stored(struct etclite_stored_file *file, void *buffer, int amount, long long offset) {
    return ((sqlite3_file *)file)->pMethods->xRead((sqlite3_file *)file, buffer, amount, offset);
}

void etclite_vfs_init(vfs_shim *shim, const char *name, sqlite3_vfs *lower) {
    shim->lower = lower;
    shim->base = *lower;
    shim->base.pNext = NULL;
    shim->base.zName = name;
    shim->base.szOsFile = (int)sizeof(vfs_file) + lower->szOsFile;
    shim->base.xOpen = vfs_open;
}

static void register_once(void) {
    /* Memory statistics are unused, and take a global lock. */
    sqlite3_config(SQLITE_CONFIG_MEMSTATUS, 0);
    etclite_system_vfs = sqlite3_vfs_find(NULL);
    if (etclite_system_vfs == NULL) {
        registration_result = SQLITE_ERROR;
        return;
    }
    etclite_cached_read_install(sqlite3_vfs_find("unix"));
    etclite_vfs_init(&vfs, "etclite", etclite_system_vfs);
    registration_result = sqlite3_vfs_register(&vfs.base, 0);
    if (registration_result == SQLITE_OK) registration_result = etclite_overlay_register();
}

int etclite_vfs_register(void) {
    pthread_once(&registered, register_once);
    return registration_result;
}
