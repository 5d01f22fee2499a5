#ifndef ETCLITE_VFS_H
#define ETCLITE_VFS_H

/* A SQLite VFS named "etclite", layered on the default VFS (the system's, or a simulated one that was made the default earlier).
 * Programs without this VFS can read the files as usual. */

#include <stdint.h>

struct sqlite3;

/* Reads a file's inode number without its timestamps. Returns 0 or an errno. Since Linux 6.13 a query of the timestamps makes the
 * next write update the inode (docs.kernel.org/filesystems/multigrain-ts.html), which slows a small commit. */
int etclite_inode(const char *path, unsigned long long *inode);

/* Returns 1 if the path is on ext2, ext3 or ext4, and otherwise 0. Swift's Glibc module lacks statfs. */
int etclite_is_on_ext4(const char *path);

/* Registers the VFS; more than once does no harm. Returns a SQLite result code. */
int etclite_vfs_register(void);

/* Tests, on a database in memory, that the SQLite library behaves as this VFS assumes (self_test.c). Returns NULL, or the
 * assumption that does not hold. Not thread-safe. */
const char *etclite_vfs_self_test(void);

/* --- Pacing (vfs.c). --- */

/* A slice of background writing is this many requests to the disk. A request is a run of adjacent bytes, up to the given size. */
enum { ETCLITE_SLICE_REQUESTS = 24, ETCLITE_REQUEST_BYTES = 32 * 1024, ETCLITE_SLICES_WHEN_BEHIND = 32 };

struct etclite_pacer {
    void (*pause)(void *context);
    /* While this returns true, a slice is ETCLITE_SLICES_WHEN_BEHIND times as large. */
    int (*is_behind)(void *context);
    void *context;
};

/* The calling thread's pacer. While `pause` is set, each slice that the thread writes to a file is synced and followed by a call. */
struct etclite_pacer *etclite_thread_pacer(void);

/* --- Progress (vfs.c). --- */

struct etclite_progress {
    /* `sync_nanoseconds` is the duration of a sync, and -1 for any other call. */
    void (*report)(void *context, long long sync_nanoseconds);
    void *context;
};

/* The calling thread's observer. While `report` is set, it is called for each read, write and sync of the thread. */
struct etclite_progress *etclite_thread_progress(void);

/* --- Reading without waiting (cached_read.c). --- */

/* From now on the calling thread may make `max_reads` reads, and only of what the kernel has cached. Any other read, and one that
 * fails, ends its query with SQLITE_INTERRUPT. A negative number lifts the limit. No transaction may begin or end meanwhile. */
void etclite_vfs_read_only_cached(int max_reads);

/* --- Observing the main file (vfs.c). --- */

struct etclite_stored_file;

/* Called before the bytes from `start` up to `end` are overwritten or truncated. `file` is valid during the call. */
typedef void (*etclite_overwrite_observer)(void *context, struct etclite_stored_file *file, long long start, long long end);

/* Sets the observer of the connection's main file; NULL removes it. Returns 0 if another VFS has opened the file. */
int etclite_vfs_observe_overwrites(struct sqlite3 *db, etclite_overwrite_observer observer, void *context);

/* Called with the 1-based number of each page that is read from a main file with page checksums. */
typedef void (*etclite_read_observer)(void *context, unsigned int number);

/* Sets that observer; NULL removes it. Does nothing if another VFS has opened the file. */
void etclite_vfs_observe_reads(struct sqlite3 *db, etclite_read_observer observer, void *context);

/* The connection's main file; NULL if another VFS has opened it. */
struct etclite_stored_file *etclite_vfs_stored_file(struct sqlite3 *db);

/* Reads at most a page of that file as it is stored. Returns a SQLite result code. */
int etclite_vfs_read_stored(struct etclite_stored_file *file, void *buffer, int amount, long long offset);

/* --- Checksums in the last 8 bytes of every page of a database file (page_checksum.c).
 *
 * SQLite checks the structure of a page but not its contents, so a bit flip in a value or a B-tree key would be served as is.
 * In a database created with 8 reserved bytes per page (SQLITE_FCNTL_RESERVE_BYTES), each page gets a checksum when it is
 * written to the main file. Each read verifies it, even a read of part of a page, and returns SQLITE_IOERR_DATA on a mismatch.
 *
 * A database can also be sealed, so that no program without this VFS can leave a page without a valid checksum:
 *  - Pages already carry their checksums in the WAL (wal_checksum.c), so a checkpoint by any program copies valid pages.
 *  - The header's write version is stored as 3, so any other program opens the database read-only
 *    (sqlite.org/fileformat2.html#file_format_version_numbers). This VFS shows SQLite a 2; the read version alone selects WAL mode.
 * The seal is part of the file, and `VACUUM INTO` does not copy it. A rollback journal gets page 1 as SQLite sees it, so another
 * program that rolls one back leaves a valid file without the seal. */

/* True when the database has page checksums and is not sealed. The connection must have read from it. */
int etclite_page_checksum_needs_seal(struct sqlite3 *db);

/* Seals the database with the next commit that writes page 1. The WAL must be empty: its frames would fail verification. */
void etclite_page_checksum_seal(struct sqlite3 *db);

/* This VFS learns from page 1 that a file has checksums, but VACUUM INTO writes that page last. Its target therefore needs this URI
 * parameter, with the page size as the value. */
#define ETCLITE_CHECKSUMMED_PAGE_SIZE "checksummed_page_size"

/* True when a page, as stored in the file, has the checksum that belongs to its 1-based number. */
int etclite_page_checksum_is_valid(const unsigned char *page, int bytes, unsigned int number);

/* Gives a page the checksum that belongs to its 1-based number. */
void etclite_page_checksum_set(unsigned char *page, int bytes, unsigned int number);

/* True when the database has page checksums. The connection must have read from it. */
int etclite_page_checksum_is_present(struct sqlite3 *db);

/* The 1-based number of the last page that failed its checksum on this thread; 0 if none has. */
unsigned int etclite_page_checksum_corrupt_page(void);
/* Resets that number to 0. */
void etclite_page_checksum_forget_corrupt_page(void);

/* --- A second VFS, "etclite-overlay" (overlay.c).
 *
 * It shows an earlier state of the main file of a database with page checksums, as a private database without a WAL or a seal. It
 * takes no locks, and keeps writes in memory. The journal mode must be MEMORY. */

/* Called after each read of the file, to replace the bytes that have changed since that state. Returns 0 after an error. */
typedef int (*etclite_overlay_restorer)(void *context, void *buffer, int amount, long long offset);

/* Call it right after opening. `size` is the file's size in that state. Returns a SQLite result code. */
int etclite_overlay_show(struct sqlite3 *db, long long size, etclite_overlay_restorer restorer, void *context);

/* Reads that database's bytes, with its committed changes and without verifying checksums. Returns a SQLite result code. */
int etclite_overlay_read(struct sqlite3 *db, void *buffer, int amount, long long offset);

/* --- For the only connection that writes to a database in WAL mode (wal.c). --- */

/* While on, the connection keeps the write and checkpoint locks from its first write, and other connections get SQLITE_BUSY.
 * Otherwise a forgotten shell could block the server, and a shell's checkpoint could write pages without checksums. */
void etclite_wal_keep_locks(struct sqlite3 *db, int on);

/* Buffers all frames of a transaction and writes them at once, at the following sync. For a connection that syncs at each
 * commit. A write error is then reported by the sync. */
void etclite_wal_coalesce(struct sqlite3 *db);

/* Fields of the WAL index header (sqlite.org/walformat.html#the_wal_index_header). */
struct etclite_wal_index {
    /* The eight bytes of the WAL's two salts, as a big-endian number. */
    uint64_t salts;
    /* The committed frames, and how many of them a checkpoint has copied. */
    uint32_t frames, copied;
};

/* Returns 0 if the database has no open WAL or no valid index. */
int etclite_wal_read_index(struct sqlite3 *db, struct etclite_wal_index *index);

/* Copies the page numbers of `count` committed frames from the WAL index; `first` counts from 0. Returns how many it copied. */
unsigned int etclite_wal_read_page_numbers(struct sqlite3 *db, unsigned int first, unsigned int count, uint32_t *pages);

/* Writes whole pages to the empty WAL of a sealed database as one transaction, and invalidates the WAL index, as a writer does that
 * dies while it commits. The connection's next read rebuilds the index (sqlite.org/walformat.html#recovery); other readers wait for
 * that. SQLite's own way to write a page, sqlite_dbpage, is missing from many builds. Returns a SQLite result code. */
int etclite_wal_commit_pages(struct sqlite3 *db, const uint32_t *numbers, const unsigned char *pages, int count, uint32_t page_count);

/* Syncs the WAL, if it is open. Returns a SQLite result code. */
int etclite_wal_sync(struct sqlite3 *db);

#endif
