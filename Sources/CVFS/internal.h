/* What the parts of the VFS know of a file. */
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
    /* Written by SQLite and not yet given to the system; one piece behind the other, from `waiting_offset` on. */
    unsigned char *waiting;
    int waiting_bytes;
    sqlite3_int64 waiting_offset;
    /* They wait for the sync; else for the end of their transaction. */
    int gathers;
    /* What was written last is the header of a frame that does not end its transaction. */
    int is_in_frame;
    /* How long it is at least. */
    sqlite3_int64 file_bytes;
    /* Where it was read last. */
    sqlite3_int64 read_offset;
    /* What was read around that, of a file that nobody else writes; good until the next write. */
    unsigned char *around;
    int has_around;
    sqlite3_int64 around_offset;
    /* By this connection, which makes no index any more. */
    int is_written;
    /* As the WAL's header says; 0: this connection has neither made it nor its index. */
    int page_bytes;
    /* The magic number in the WAL's header, which gives the byte order of frame checksums; 0 until it is needed or written. */
    uint32_t magic;
} wal_writes;

typedef struct vfs_file {
    sqlite3_file base;
    /* Size of a page once it is known that pages have checksums; 0 until then, and for all other files. */
    int page_bytes;
    int is_main_database;
    int is_read_only;
    /* Main database only: see `vfs.h`. */
    int is_sealed;
    /* Of the only writer: the locks for writing and for checkpoints that it has had once stay its own; a bit for each. */
    int keeps_locks;
    unsigned int kept_locks;
    /* During a checkpoint that will copy all: what is written waits for what follows it (`wal.waiting`). */
    int gathers_pages;
    /* Those that wait are pages of an index. */
    int has_index_pages;
    int is_wal;
    /* WAL only: its main database. */
    struct vfs_file *database;
    wal_writes wal;
    /* Bytes after which what was written is synced without being asked; 0: never. And those that were written since the last sync. */
    int synced_every, unsynced;
    sqlite3_file *real; /* behind this struct, in the same allocation */
} vfs_file;

/* This VFS on top of another one. */
typedef struct {
    sqlite3_vfs base;
    sqlite3_vfs *lower;
} vfs_shim;

void etclite_vfs_init(vfs_shim *shim, const char *name, sqlite3_vfs *lower);

/* A file's own `vfs_file`; NULL for one that another VFS has opened. */
vfs_file *etclite_vfs_file(sqlite3 *db, int operation);
extern sqlite3_vfs *etclite_system_vfs;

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
/* Writes now, or together with what comes next; until `etclite_wal_flush` nothing is certain. */
int etclite_write_gathered(vfs_file *file, const void *buffer, int amount, sqlite3_int64 offset);
/* Before anything else is asked of the file. */
int etclite_wal_flush(vfs_file *file);
void etclite_wal_free(vfs_file *file);
int etclite_wal_lock(vfs_file *file, int offset, int count, int flags);
void etclite_wal_give_locks_back(vfs_file *file);

#endif
