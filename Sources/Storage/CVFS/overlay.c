/* A VFS that reads one database file and keeps all writes in memory (see `vfs.h`). It lies below the page checksums. */
#include <stdlib.h>
#include <string.h>

#include "internal.h"

/* Bounds the memory of one connection. */
enum { WRITTEN_BYTES_MAX = 64 << 20 };

typedef struct change {
    struct change *later;
    sqlite3_int64 offset;
    int amount;
    unsigned char bytes[];
} change;

typedef struct {
    sqlite3_file base;
    /* All writes, in their order. */
    change *first, *last;
    int written_bytes;
    /* With and without those writes. */
    sqlite3_int64 size, stored_size;
    /* NULL while SQLite opens the file. It then reads only those fields of the header that never change. */
    etclite_overlay_restorer restorer;
    void *restorer_context;
    sqlite3_file *real; /* follows this struct, in the same allocation */
} overlay_file;

static int overlay_close(sqlite3_file *base) {
    overlay_file *file = (overlay_file *)base;
    for (change *next; file->first != NULL; file->first = next) {
        next = file->first->later;
        free(file->first);
    }
    return file->real->pMethods == NULL ? SQLITE_OK : file->real->pMethods->xClose(file->real);
}

static int overlay_read(sqlite3_file *base, void *buffer, int amount, sqlite3_int64 offset) {
    overlay_file *file = (overlay_file *)base;
    unsigned char *bytes = buffer;
    /* SQLite itself never reads more than a page, so its VFS need not support that. A short read fills the rest with zeros. */
    for (int done = 0; done < amount; done += PAGE_BYTES_MAX) {
        int part = amount - done < PAGE_BYTES_MAX ? amount - done : PAGE_BYTES_MAX;
        int result = file->real->pMethods->xRead(file->real, bytes + done, part, offset + done);
        if (result != SQLITE_OK && result != SQLITE_IOERR_SHORT_READ) return result;
    }
    if (file->restorer != NULL && !file->restorer(file->restorer_context, buffer, amount, offset)) return SQLITE_IOERR_READ;
    /* The file may have grown since. */
    sqlite3_int64 inside = file->stored_size < offset ? 0 : file->stored_size - offset;
    if (file->restorer != NULL && inside < amount) memset(bytes + inside, 0, (size_t)(amount - inside));
    for (change *each = file->first; each != NULL; each = each->later) {
        sqlite3_int64 start = each->offset > offset ? each->offset : offset;
        sqlite3_int64 end = each->offset + each->amount < offset + amount ? each->offset + each->amount : offset + amount;
        if (start < end) memcpy(bytes + (start - offset), each->bytes + (start - each->offset), (size_t)(end - start));
    }
    return offset + amount > file->size ? SQLITE_IOERR_SHORT_READ : SQLITE_OK;
}

static int overlay_write(sqlite3_file *base, const void *buffer, int amount, sqlite3_int64 offset) {
    overlay_file *file = (overlay_file *)base;
    change *added = amount > WRITTEN_BYTES_MAX - file->written_bytes ? NULL : malloc(sizeof *added + (size_t)amount);
    if (added == NULL) return SQLITE_IOERR_NOMEM;
    *added = (change){.offset = offset, .amount = amount};
    memcpy(added->bytes, buffer, (size_t)amount);
    *(file->last == NULL ? &file->first : &file->last->later) = added;
    file->last = added;
    file->written_bytes += amount;
    if (offset + amount > file->size) file->size = offset + amount;
    return SQLITE_OK;
}

static int overlay_truncate(sqlite3_file *base, sqlite3_int64 size) {
    ((overlay_file *)base)->size = size;
    return SQLITE_OK;
}
static int overlay_size(sqlite3_file *base, sqlite3_int64 *size) {
    *size = ((overlay_file *)base)->size;
    return SQLITE_OK;
}
static int do_nothing(sqlite3_file *base, int argument) { return SQLITE_OK; }
static int overlay_is_locked(sqlite3_file *base, int *result) {
    *result = 0;
    return SQLITE_OK;
}
static int overlay_control(sqlite3_file *base, int operation, void *argument) { return SQLITE_NOTFOUND; }
static int overlay_sector(sqlite3_file *base) { return 512; }
static int overlay_characteristics(sqlite3_file *base) { return 0; }

static const sqlite3_io_methods methods = {
    .iVersion = 1,
    .xClose = overlay_close,
    .xRead = overlay_read,
    .xWrite = overlay_write,
    .xTruncate = overlay_truncate,
    .xSync = do_nothing,
    .xFileSize = overlay_size,
    .xLock = do_nothing,
    .xUnlock = do_nothing,
    .xCheckReservedLock = overlay_is_locked,
    .xFileControl = overlay_control,
    .xSectorSize = overlay_sector,
    .xDeviceCharacteristics = overlay_characteristics,
};

/* Sets the write and read versions to those of a rollback journal, which also removes the seal
 * (sqlite.org/fileformat2.html#file_format_version_numbers). */
static int leave_wal_mode(sqlite3_file *base) {
    unsigned char page[PAGE_BYTES_MAX];
    int result = overlay_read(base, page, sizeof page, 0);
    if (result != SQLITE_OK && result != SQLITE_IOERR_SHORT_READ) return result;
    int bytes = page[16] << 8 | page[17];
    if (bytes == 1) bytes = PAGE_BYTES_MAX;
    if (!etclite_page_checksum_is_valid(page, bytes, 1)) return SQLITE_CORRUPT;
    page[18] = page[19] = 1;
    etclite_page_checksum_set(page, bytes, 1);
    return overlay_write(base, page, bytes, 0);
}

/* The file is opened through SQLite's own VFS, because closing any other descriptor of it would release the process's locks. */
static int overlay_open(sqlite3_vfs *vfs, const char *name, sqlite3_file *base, int flags, int *out) {
    overlay_file *file = (overlay_file *)base;
    memset(file, 0, sizeof *file);
    if ((flags & SQLITE_OPEN_MAIN_DB) == 0) return SQLITE_CANTOPEN;
    file->real = (sqlite3_file *)(file + 1);
    file->real->pMethods = NULL;
    base->pMethods = &methods;
    if (out != NULL) *out = flags;
    int granted = 0;
    int result = etclite_system_vfs->xOpen(etclite_system_vfs, name, file->real, SQLITE_OPEN_READONLY | SQLITE_OPEN_MAIN_DB, &granted);
    return result == SQLITE_OK ? file->real->pMethods->xFileSize(file->real, &file->size) : result;
}

/* No other file exists for this VFS. Above all, SQLite must not find the WAL of the real database. */
static int overlay_access(sqlite3_vfs *vfs, const char *name, int flags, int *result) {
    *result = 0;
    return SQLITE_OK;
}
static int overlay_delete(sqlite3_vfs *vfs, const char *name, int syncs_directory) { return SQLITE_OK; }

int etclite_overlay_register(void) {
    static sqlite3_vfs overlay;
    static vfs_shim checksummed;
    overlay = *etclite_system_vfs;
    overlay.szOsFile += (int)sizeof(overlay_file);
    overlay.xOpen = overlay_open;
    overlay.xAccess = overlay_access;
    overlay.xDelete = overlay_delete;
    etclite_vfs_init(&checksummed, "etclite-overlay", &overlay);
    return sqlite3_vfs_register(&checksummed.base, 0);
}

static overlay_file *overlay_of(sqlite3 *db) {
    vfs_file *file = etclite_vfs_file(db, SQLITE_FCNTL_FILE_POINTER);
    return file == NULL || file->real->pMethods != &methods ? NULL : (overlay_file *)file->real;
}

int etclite_overlay_show(sqlite3 *db, long long size, etclite_overlay_restorer restorer, void *context) {
    overlay_file *file = overlay_of(db);
    if (file == NULL) return SQLITE_MISUSE;
    file->size = file->stored_size = size;
    file->restorer = restorer;
    file->restorer_context = context;
    return leave_wal_mode(&file->base);
}

int etclite_overlay_read(sqlite3 *db, void *buffer, int amount, long long offset) {
    overlay_file *file = overlay_of(db);
    if (file == NULL) return SQLITE_MISUSE;
    int result = overlay_read(&file->base, buffer, amount, offset);
    return result == SQLITE_IOERR_SHORT_READ ? SQLITE_OK : result;
}
