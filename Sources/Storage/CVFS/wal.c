/* Buffered WAL I/O, checkpoint writes and locking for a database's only writer
 * (sqlite.org/fileformat2.html#the_write_ahead_log). */
#include <stdlib.h>
#include <string.h>

#include "internal.h"

/* The size of the write buffer. SQLite's unix VFS writes at most 131,071 bytes per call, and reports a longer write as a full
 * disk. */
enum { COALESCED_BYTES_MAX = 120 * 1024 };

enum { PIECE_BYTES = 64 * 1024 };

enum { SMALL_COMMIT_BYTES = 2 * 1024, CACHE_PAGE_BYTES = 4096, GROWN_PAGES = 64 };

/* The shared-memory locks that exclude other writers and checkpoints (sqlite.org/walformat.html#wal_locks). */
enum { WRITE_LOCK = 0, CHECKPOINT_LOCK = 1 };

/* --- Writing --- */

/* True when the file is known to end before `end`; `file_bytes` is its size then. */
static int ends_before(vfs_file *file, sqlite3_int64 end) {
    if (end <= file->wal.file_bytes) return 0;
    sqlite3_int64 size = 0;
    if (file->real->pMethods->xFileSize(file->real, &size) != SQLITE_OK) return 0;
    file->wal.file_bytes = size;
    return size < end;
}

/* Extends the file one kernel page at a time. The kernel caches the first write to a region as one unit, and dirties all of it
 * when any part changes. Each commit starts in the unit where the previous one ended, in every later WAL generation too. */
static int write_new_part(vfs_file *file, const unsigned char *buffer, int bytes, sqlite3_int64 offset) {
    while (bytes > 0) {
        int amount = CACHE_PAGE_BYTES - (int)(offset % CACHE_PAGE_BYTES);
        if (amount > bytes) amount = bytes;
        int result = file->real->pMethods->xWrite(file->real, buffer, amount, offset);
        if (result != SQLITE_OK) return result;
        buffer += amount;
        bytes -= amount;
        offset += amount;
    }
    return SQLITE_OK;
}

/* A commit that extends the file must also sync its size, which makes a small commit a third slower. So the file is extended
 * with zeros, which later commits overwrite. Errors are ignored: the commit that runs out of space reports a full disk. */
static void grow_behind_commit(vfs_file *file, sqlite3_int64 end) {
    static const unsigned char zeros[CACHE_PAGE_BYTES];
    wal_writes *wal = &file->wal;
    if (!ends_before(file, end + 1)) return;
    sqlite3_int64 next = (wal->file_bytes + CACHE_PAGE_BYTES - 1) / CACHE_PAGE_BYTES * CACHE_PAGE_BYTES;
    for (int count = 0; count < GROWN_PAGES; count++, next += CACHE_PAGE_BYTES) {
        if (file->real->pMethods->xWrite(file->real, zeros, CACHE_PAGE_BYTES, next) != SQLITE_OK) return;
        wal->file_bytes = next + CACHE_PAGE_BYTES;
    }
}

int etclite_wal_flush(vfs_file *file) {
    wal_writes *wal = &file->wal;
    if (wal->waiting_bytes == 0) return SQLITE_OK;
    int bytes = wal->waiting_bytes;
    wal->waiting_bytes = 0;
    /* The log is the database without page checksums. `coalesces` is not set yet while it is being created. */
    int is_synced_at_commits = file->database->page_bytes == 0;
    int result = is_synced_at_commits && ends_before(file, wal->waiting_offset + bytes)
        ? write_new_part(file, wal->waiting, bytes, wal->waiting_offset)
        : file->real->pMethods->xWrite(file->real, wal->waiting, bytes, wal->waiting_offset);
    if (result == SQLITE_OK && wal->coalesces && bytes <= SMALL_COMMIT_BYTES) grow_behind_commit(file, wal->waiting_offset + bytes);
    return result;
}

static int is_buffered(const wal_writes *wal, int amount, sqlite3_int64 offset) {
    return offset >= wal->waiting_offset && offset + amount <= wal->waiting_offset + wal->waiting_bytes;
}

static int flush_if_overlapping(vfs_file *file, int amount, sqlite3_int64 offset) {
    const wal_writes *wal = &file->wal;
    int overlaps = offset < wal->waiting_offset + wal->waiting_bytes && offset + amount > wal->waiting_offset;
    return overlaps ? etclite_wal_flush(file) : SQLITE_OK;
}

int etclite_wal_peek(vfs_file *file, void *buffer, int amount, sqlite3_int64 offset) {
    if (is_buffered(&file->wal, amount, offset)) {
        memcpy(buffer, file->wal.waiting + (offset - file->wal.waiting_offset), (size_t)amount);
        return SQLITE_OK;
    }
    int result = flush_if_overlapping(file, amount, offset);
    return result != SQLITE_OK ? result : file->real->pMethods->xRead(file->real, buffer, amount, offset);
}

int etclite_wal_patch(vfs_file *file, const void *buffer, int amount, sqlite3_int64 offset) {
    if (is_buffered(&file->wal, amount, offset)) {
        memcpy(file->wal.waiting + (offset - file->wal.waiting_offset), buffer, (size_t)amount);
        return SQLITE_OK;
    }
    int result = flush_if_overlapping(file, amount, offset);
    return result != SQLITE_OK ? result : file->real->pMethods->xWrite(file->real, buffer, amount, offset);
}

/* Buffers a write with the adjacent ones. It may not reach the file until `etclite_wal_flush`. */
static int write_coalesced(vfs_file *file, const void *buffer, int amount, sqlite3_int64 offset) {
    wal_writes *wal = &file->wal;
    if (wal->waiting == NULL) {
        wal->waiting = malloc(COALESCED_BYTES_MAX);
        if (wal->waiting == NULL) return SQLITE_IOERR_NOMEM;
    }
    if (offset != wal->waiting_offset + wal->waiting_bytes || wal->waiting_bytes + amount > COALESCED_BYTES_MAX) {
        int result = etclite_wal_flush(file);
        if (result != SQLITE_OK) return result;
    }
    if (wal->waiting_bytes == 0) wal->waiting_offset = offset;
    memcpy(wal->waiting + wal->waiting_bytes, buffer, (size_t)amount);
    wal->waiting_bytes += amount;
    return SQLITE_OK;
}

/* Flushes at boundaries aligned with the kernel's cache units, so that a sync during a long transaction leaves no unit to be
 * written twice. */
static int write_in_pieces(vfs_file *file, const unsigned char *buffer, int amount, sqlite3_int64 offset) {
    int first = PIECE_BYTES - (int)(offset % PIECE_BYTES);
    if (amount < first) return write_coalesced(file, buffer, amount, offset);
    int result = write_coalesced(file, buffer, first, offset);
    if (result == SQLITE_OK) result = etclite_wal_flush(file);
    return result != SQLITE_OK || amount == first ? result : write_coalesced(file, buffer + first, amount - first, offset + first);
}

/* SQLite writes each frame as a header and a page, and the system call costs more than the bytes. No reader sees a frame before
 * its transaction's commit frame is written, and any write error aborts the transaction, so frames can be buffered until then. */
int etclite_wal_write(vfs_file *file, const void *buffer, int amount, sqlite3_int64 offset) {
    wal_writes *wal = &file->wal;
    /* A header whose checksum is rewritten at commit has just been read, and no page follows it. */
    int is_frame_header = amount == FRAME_HEADER_BYTES && offset >= WAL_HEADER_BYTES && offset != wal->read_offset;
    int more_follows = is_frame_header || wal->is_in_frame;
    wal->is_in_frame = 0;
    int result = wal->coalesces ? write_coalesced(file, buffer, amount, offset) : write_in_pieces(file, buffer, amount, offset);
    if (result != SQLITE_OK) return result;
    wal->is_in_frame = is_frame_header && big_endian_32((const unsigned char *)buffer + 4) == 0;
    return more_follows || wal->coalesces ? SQLITE_OK : etclite_wal_flush(file);
}

void etclite_wal_coalesce(sqlite3 *db) {
    vfs_file *file = etclite_vfs_file(db, SQLITE_FCNTL_JOURNAL_POINTER);
    if (file != NULL && file->is_wal) file->wal.coalesces = 1;
}

/* --- Reading --- */

int etclite_wal_read(vfs_file *file, void *buffer, int amount, sqlite3_int64 offset) {
    wal_writes *wal = &file->wal;
    wal->read_offset = offset;
    /* Flush only on overlap: other buffered data may be left from a rolled-back transaction. */
    int flushed = flush_if_overlapping(file, amount, offset);
    if (flushed != SQLITE_OK) return flushed;
    return file->real->pMethods->xRead(file->real, buffer, amount, offset);
}

void etclite_wal_free(vfs_file *file) {
    free(file->wal.waiting);
    file->wal = (wal_writes){0};
}

/* --- Checkpoints --- */

enum { INDEX_REGION_BYTES = 32768, INDEX_HEADER_BYTES = 48, INDEX_IS_INIT = 12, INDEX_FRAMES = 16, INDEX_SALTS = 32, INDEX_COPIED = 96 };

static vfs_file *open_wal(sqlite3 *db) {
    vfs_file *wal = etclite_vfs_file(db, SQLITE_FCNTL_JOURNAL_POINTER);
    return wal != NULL && wal->is_wal ? wal : NULL;
}

/* Uses the connection's own mapping: closing another descriptor of the index would release this process's locks on it. */
int etclite_wal_read_index(sqlite3 *db, struct etclite_wal_index *index) {
    vfs_file *database = etclite_vfs_file(db, SQLITE_FCNTL_FILE_POINTER);
    void volatile *region = NULL;
    if (database == NULL || open_wal(db) == NULL) return 0;
    if (database->real->pMethods->xShmMap(database->real, 0, INDEX_REGION_BYTES, 0, &region) != SQLITE_OK || region == NULL) return 0;
    unsigned char header[INDEX_COPIED + 4];
    memcpy(header, (const void *)region, sizeof header);
    if (!header[INDEX_IS_INIT] || memcmp(header, header + INDEX_HEADER_BYTES, INDEX_HEADER_BYTES) != 0) return 0;
    index->salts = (uint64_t)big_endian_32(header + INDEX_SALTS) << 32 | big_endian_32(header + INDEX_SALTS + 4);
    memcpy(&index->frames, header + INDEX_FRAMES, 4);
    memcpy(&index->copied, header + INDEX_COPIED, 4);
    return 1;
}

/* Each region begins with an array of page numbers, of which the index header displaces the first few
 * (sqlite.org/walformat.html#wal_index_hash_tables). */
unsigned int etclite_wal_read_page_numbers(sqlite3 *db, unsigned int first, unsigned int count, uint32_t *pages) {
    enum { SLOTS_PER_REGION = 4096, HEADER_SLOTS = 34 };
    vfs_file *database = etclite_vfs_file(db, SQLITE_FCNTL_FILE_POINTER);
    if (database == NULL || open_wal(db) == NULL) return 0;
    void volatile *region = NULL;
    for (unsigned int done = 0; done < count; done++) {
        uint64_t slot = (uint64_t)HEADER_SLOTS + first + done;
        if (done == 0 || slot % SLOTS_PER_REGION == 0) {
            int result = database->real->pMethods->xShmMap(database->real, (int)(slot / SLOTS_PER_REGION), INDEX_REGION_BYTES, 0, &region);
            if (result != SQLITE_OK || region == NULL) return done;
        }
        pages[done] = ((const volatile uint32_t *)region)[slot % SLOTS_PER_REGION];
    }
    return count;
}

int etclite_wal_sync(sqlite3 *db) {
    sqlite3_file *wal = (sqlite3_file *)open_wal(db);
    return wal == NULL ? SQLITE_OK : wal->pMethods->xSync(wal, SQLITE_SYNC_NORMAL);
}

/* --- Locks --- */

int etclite_wal_lock(vfs_file *file, int offset, int count, int flags) {
    const sqlite3_io_methods *real = file->real->pMethods;
    if (!file->keeps_locks || !(flags & SQLITE_SHM_EXCLUSIVE)) return real->xShmLock(file->real, offset, count, flags);
    /* Kept locks are already held, and are not released. */
    while (count > 0 && file->kept_locks >> offset & 1) offset++, count--;
    if (count == 0) return SQLITE_OK;
    int result = real->xShmLock(file->real, offset, count, flags);
    if (result != SQLITE_OK || !(flags & SQLITE_SHM_LOCK)) return result;
    if (offset <= CHECKPOINT_LOCK) file->kept_locks |= 1u << offset;
    /* A connection that cannot write must not checkpoint either. */
    if (offset == WRITE_LOCK && !(file->kept_locks >> CHECKPOINT_LOCK & 1) &&
        real->xShmLock(file->real, CHECKPOINT_LOCK, 1, SQLITE_SHM_LOCK | SQLITE_SHM_EXCLUSIVE) == SQLITE_OK)
        file->kept_locks |= 1u << CHECKPOINT_LOCK;
    return SQLITE_OK;
}

void etclite_wal_give_locks_back(vfs_file *file) {
    for (int offset = WRITE_LOCK; offset <= CHECKPOINT_LOCK; offset++)
        if (file->kept_locks >> offset & 1) file->real->pMethods->xShmLock(file->real, offset, 1, SQLITE_SHM_UNLOCK | SQLITE_SHM_EXCLUSIVE);
    file->kept_locks = 0;
}

void etclite_wal_keep_locks(sqlite3 *db, int on) {
    vfs_file *file = etclite_vfs_file(db, SQLITE_FCNTL_FILE_POINTER);
    if (file == NULL) return;
    file->keeps_locks = on;
    if (on) return;
    etclite_wal_give_locks_back(file);
    /* From here on, other connections may write to the WAL. */
    vfs_file *wal = etclite_vfs_file(db, SQLITE_FCNTL_JOURNAL_POINTER);
    if (wal != NULL) wal->wal.coalesces = 0;
}
