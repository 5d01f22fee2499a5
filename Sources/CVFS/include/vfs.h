#ifndef ETCLITE_VFS_H
#define ETCLITE_VFS_H

/* A SQLite VFS named "etclite": what stands between SQLite and its files, above the default VFS (the system's own, or a simulated one that
 * was made the default before). Programs that do not know it read the files as usual. */

struct sqlite3;

/* Reads a file's inode number without its timestamps. Returns 0 or an errno. Since Linux 6.13 a query of the timestamps makes the
 * next write update the inode (docs.kernel.org/filesystems/multigrain-ts.html), which slows a small commit. */
int etclite_inode(const char *path, unsigned long long *inode);

/* Registers the VFS; more than once does no harm. Returns a SQLite result code. */
int etclite_vfs_register(void);

/* Tests, on a database in memory, that the SQLite library behaves as this VFS assumes (self_test.c). Returns NULL, or the
 * assumption that does not hold. Not thread-safe. */
const char *etclite_vfs_self_test(void);

/* From now on the database and its WAL are synced whenever so many bytes were written to them, not only when SQLite wants it: for a connection
 * that writes much and syncs seldom. Else the disk is given all of it at once, and whoever else syncs a small write waits behind it. */
void etclite_vfs_sync_every(struct sqlite3 *db, int bytes);

/* --- Checksums in the last 8 bytes of every page of a database file (page_checksum.c).
 *
 * SQLite checks the structure of a page, not what is in it; a bit that flipped on the disk in a value, or in a key by which
 * the tree is searched, would be served as it is. A database that was made with 8 reserved bytes a page
 * (SQLITE_FCNTL_RESERVE_BYTES) gets a checksum whenever a page is written to its main file, and each page that is read from there is
 * compared, also when SQLite asks for only a part of it: SQLITE_IOERR_DATA when it differs.
 *
 * A database in WAL mode can also be sealed, so that no program without this VFS can leave a page without a valid checksum:
 *  - Pages already carry their checksums in the WAL (wal_checksum.c), so a checkpoint by any program copies valid pages.
 *  - The header's write version is stored as 3, so any other program opens the database read-only
 *    (sqlite.org/fileformat2.html#file_format_version_numbers). This VFS shows SQLite the usual 2.
 * The seal is part of the file. It ends when the database leaves WAL mode, and `VACUUM INTO` does not copy it. */

/* True when the database has page checksums and is not sealed. The connection must have read from it. */
int etclite_page_checksum_needs_seal(struct sqlite3 *db);

/* Seals the database with the next commit that writes page 1. The WAL must be empty: its frames would fail verification. */
void etclite_page_checksum_seal(struct sqlite3 *db);

/* Writes the checksums of a file that nobody has open: VACUUM INTO may write other pages before the first one, from which this VFS
 * learns that there are checksums. Returns 0, or -1 with errno set. */
int etclite_page_checksum_stamp(const char *path);

/* The page, counted from 1, whose checksum was wrong in the last read that failed on this thread; 0 when there was none. */
unsigned int etclite_page_checksum_damaged_page(void);

/* --- For the connection that is the only one to write to its file in WAL mode (wal.c). --- */

/* While on, from its first change, nobody else can begin one, or copy the WAL into the file: they are told at once that the database is
 * locked. Otherwise a forgotten shell holds up the server, and one that checkpoints writes pages without checksums. */
void etclite_wal_keep_locks(struct sqlite3 *db, int on);

/* All frames of a transaction go out in one write, with the sync that follows: for a connection that syncs at each commit. A frame that could
 * not be written is an error of the sync then. */
void etclite_wal_gather(struct sqlite3 *db);

/* The next checkpoint writes pages that follow each other at once, unless a reader is in its way. */
void etclite_wal_gather_pages(struct sqlite3 *db);

/* After it: bytes of pages that were not written. A checkpoint that has failed may leave some, and the next one copies them again; one that says that it has
 * copied them must not. */
int etclite_wal_pages_left(struct sqlite3 *db);

#endif
