/* The per-file state that the parts of the VFS share. */
#ifndef ETCLITE_VFS_INTERNAL_H
#define ETCLITE_VFS_INTERNAL_H

#include <sqlite3.h>
#include <stdint.h>

#include "vfs.h"

enum { PAGE_BYTES_MAX = 65536, WAL_HEADER_BYTES = 32, FRAME_HEADER_BYTES = 24 };

static inline uint32_t big_endian_32(const unsigned char *bytes) {
    return (uint32_t)bytes[0] << 24 | (uint32_t)bytes[1] << 16 | (uint32_t)bytes[2] << 8 | bytes[3];
}

typedef struct {
    /* The write buffer: contiguous bytes from `waiting_offset` that SQLite has written but the lower VFS has not received. */
    unsigned char *waiting;
    int waiting_bytes;
    sqlite3_int64 waiting_offset;
    /* Whether the buffer is flushed at the sync; otherwise at the end of the transaction. */
    int coalesces;
    /* Whether the last write was the header of a non-commit frame. */
    int is_in_frame;
    /* A lower bound of the file size. */
    sqlite3_int64 file_bytes;
    /* The offset of the last read. */
    sqlite3_int64 read_offset;
    /* The magic number in the WAL's header, which gives the byte order of frame checksums; 0 until it is needed or written. */
    uint32_t magic;
} wal_writes;

typedef struct vfs_file {
    sqlite3_file base;
    /* The page size, once pages are known to have checksums; 0 until then, and for all other files. */
    int page_bytes;
    int is_main_database;
    int is_read_only;
    /* Whether the descriptor has O_NOATIME. */
    int keeps_access_time;
    /* Main database only: see `vfs.h`. */
    int is_sealed;
    /* For the only writer: the write and checkpoint locks are kept once acquired. `kept_locks` has one bit for each. */
    int keeps_locks;
    unsigned int kept_locks;
    int is_wal;
    /* WAL only: its main database. */
    struct vfs_file *database;
    wal_writes wal;
    /* The end of the last paced write, and the requests of the current slice. */
    sqlite3_int64 written_end;
    int requests;
    /* Main database only: see `etclite_vfs_observe_overwrites`. */
    etclite_overwrite_observer observer;
    void *observer_context;
    /* Main database only: see `etclite_vfs_observe_reads`. */
    etclite_read_observer read_observer;
    void *read_observer_context;
    sqlite3_file *real; /* follows this struct, in the same allocation */
} vfs_file;

/* This VFS on top of another one. */
typedef struct {
    sqlite3_vfs base;
    sqlite3_vfs *lower;
} vfs_shim;

void etclite_vfs_init(vfs_shim *shim, const char *name, sqlite3_vfs *lower);

/* The `vfs_file` of a connection's database or WAL; NULL if another VFS opened it. */
vfs_file *etclite_vfs_file(sqlite3 *db, int operation);
extern sqlite3_vfs *etclite_system_vfs;

/* vfs.c: reads any file, and verifies its pages if it has checksums. */
int etclite_verified_read(vfs_file *file, void *buffer, int amount, sqlite3_int64 offset);

/* After an I/O error SQLite would end the transaction, and releasing its lock can wait. This code only ends the query. */
enum { ETCLITE_WOULD_WAIT = SQLITE_INTERRUPT };

/* cached_read.c: see `etclite_vfs_read_only_cached`. Install it once, before any file is opened. */
void etclite_cached_read_install(sqlite3_vfs *system);
int etclite_may_wait(void);
int etclite_cached_read(vfs_file *file, void *buffer, int amount, sqlite3_int64 offset);

/* overlay.c: registers "etclite-overlay". Call it once, when `etclite_system_vfs` is set. */
int etclite_overlay_register(void);

/* page_checksum.c: reading and writing a database file. */
int etclite_page_read(vfs_file *file, void *buffer, int amount, sqlite3_int64 offset);
int etclite_page_write(vfs_file *file, const void *buffer, int amount, sqlite3_int64 offset);
/* Turns a page from the form that SQLite sees into the stored form. `number` counts from 1. */
void etclite_page_encode(const vfs_file *database, unsigned char *page, uint32_t number);
/* Verifies a stored page and turns it into the form that SQLite sees. */
int etclite_page_decode(vfs_file *database, unsigned char *page, uint32_t number);
/* Called with each page from a WAL that is not known to be sealed: page 1 tells whether it is. */
int etclite_page_inspect(vfs_file *database, unsigned char *page, int bytes);

/* wal_checksum.c: reading and writing a WAL, with page checksums if its database is sealed. */
int etclite_wal_checksum_read(vfs_file *file, void *buffer, int amount, sqlite3_int64 offset);
int etclite_wal_checksum_write(vfs_file *file, const void *buffer, int amount, sqlite3_int64 offset);

/* wal.c: buffered reading and writing of a WAL. */
int etclite_wal_read(vfs_file *file, void *buffer, int amount, sqlite3_int64 offset);
int etclite_wal_write(vfs_file *file, const void *buffer, int amount, sqlite3_int64 offset);
/* Read and overwrite bytes that SQLite has written, which may still be in the write buffer. */
int etclite_wal_peek(vfs_file *file, void *buffer, int amount, sqlite3_int64 offset);
int etclite_wal_patch(vfs_file *file, const void *buffer, int amount, sqlite3_int64 offset);
/* Writes out the buffer. Must precede any other operation on the file. */
int etclite_wal_flush(vfs_file *file);
void etclite_wal_free(vfs_file *file);
int etclite_wal_lock(vfs_file *file, int offset, int count, int flags);
void etclite_wal_give_locks_back(vfs_file *file);

#endif
