#ifndef ETCLITE_SIMULATED_DISK_H
#define ETCLITE_SIMULATED_DISK_H

#include <stdint.h>

/* An in-memory disk that can lose unsynced writes. For the simulator and tests only.
 *
 * Paths below "/sim/" belong to it; all others go to the system. "/sim/<volume>/..." is the disk of one machine, which crashes,
 * fills up and is corrupted independently. Each file has visible contents, durable contents, and the list of writes since the
 * last sync. Name changes (create, rename, remove) have such a list too, kept in order as in a journalling file system.
 *
 * Each thread uses one disk at a time. The disk is deterministic: it reads no clock and no system randomness. */

typedef struct etclite_disk etclite_disk;

/* Registers the VFS as SQLite's default. Call before any other VFS is stacked on the default one. Returns a SQLite code. */
int etclite_disk_register(void);

etclite_disk *etclite_disk_make(uint64_t seed);
/* All connections to the disk must be closed first. */
void etclite_disk_free(etclite_disk *disk);
/* Maps "/sim/" to this disk (NULL: none) for the calling thread, and reseeds SQLite's randomness from the disk's seed. */
void etclite_disk_use(etclite_disk *disk);
/* Sets SQLite's 'now', in milliseconds since 1970. */
void etclite_disk_set_time(int64_t milliseconds);

/* --- Machines: `volume` is "/sim/<name>" without a trailing slash. --- */

enum etclite_disk_keep {
    ETCLITE_DISK_KEEP_NOTHING = 0,
    ETCLITE_DISK_KEEP_PREFIX = 1,
    ETCLITE_DISK_KEEP_SUBSET = 2,
    ETCLITE_DISK_KEEP_ALL = 3,
    /* Only the process dies: all writes stay visible, but unsynced ones are still not durable. */
    ETCLITE_DISK_KEEP_UNSYNCED = 4,
};

/* Kills the process: its open files become unusable, and their locks and shared memory are released. No data is lost. */
void etclite_disk_kill(const char *volume);
/* Simulates a power loss: kills the process and keeps only some unsynced writes of each file. The last one may be torn at a
 * 512-byte boundary. `keep` selects which survive; if negative, it is chosen at random for each file. */
void etclite_disk_crash(const char *volume, uint64_t seed, int keep);
/* Schedules a power loss during the `count`-th write, sync or truncation from now; 0 cancels it. */
void etclite_disk_crash_after(const char *volume, uint64_t count, uint64_t seed, int keep);
/* Returns whether the scheduled power loss has happened, and clears the flag. */
int etclite_disk_has_crashed(const char *volume);

enum etclite_disk_call { ETCLITE_DISK_READ = 1, ETCLITE_DISK_WRITE = 2, ETCLITE_DISK_SYNC = 4 };

/* Makes the `count`-th call of the kinds in the mask `calls` fail with a SQLite code such as SQLITE_IOERR_WRITE; 0 cancels it. */
void etclite_disk_fail_after(const char *volume, int calls, uint64_t count, int code);
/* Returns whether the scheduled failure has happened, and clears the flag. */
int etclite_disk_has_failed(const char *volume);
/* Returns whether either of the two flags is set, and clears neither. */
int etclite_disk_has_fault(const char *volume);
/* While set, growing a file fails with SQLITE_FULL. Existing contents can still be overwritten. */
void etclite_disk_set_full(const char *volume, int is_full);

/* An image of a volume as it would be after a crash that keeps all writes. It can be restored later. */
typedef struct etclite_disk_image etclite_disk_image;
etclite_disk_image *etclite_disk_save(const char *volume);
void etclite_disk_restore(const char *volume, const etclite_disk_image *image);
void etclite_disk_image_free(etclite_disk_image *image);
/* Erases the volume. */
void etclite_disk_wipe(const char *volume);

/* The number of writes, syncs and truncations so far. */
uint64_t etclite_disk_calls(const char *volume);

/* --- Files. --- */

/* Returns 0 if the path does not exist, 1 for a file, 2 for a directory. */
int etclite_disk_kind(const char *path);
/* Returns -1 if the file does not exist. */
int64_t etclite_disk_size(const char *path);
/* Returns the number of bytes read, which is short at the end of the file, or -1 if the file does not exist. */
int64_t etclite_disk_read(const char *path, int64_t offset, void *buffer, int64_t count);
/* Appends, creating the file if necessary. Returns 0 or a SQLite code. */
int etclite_disk_append(const char *path, const void *bytes, int64_t count);
/* Writes at offset 0, creating the file if necessary. Returns 0 or an errno. */
int etclite_disk_overwrite(const char *path, const void *bytes, int64_t count);
/* True while the volume of `path` is full. */
int etclite_disk_is_full(const char *path);
/* Both take a file, or a directory with its contents, and return 0, or -1 if it does not exist. */
int etclite_disk_remove(const char *path);
int etclite_disk_rename(const char *old_path, const char *new_path);
/* Syncs a file, or the entries of a directory. Returns 0 or a SQLite code. */
int etclite_disk_sync(const char *path);
void etclite_disk_make_directory(const char *path);
/* The base name of the `number`-th file in the directory, in sorted order; NULL past the last. Valid until the next call. */
const char *etclite_disk_name_in(const char *directory, int number);
/* Flips a bit of the durable contents. Returns 0, or -1 if the file is too short. */
int etclite_disk_flip(const char *path, int64_t offset, int bit);

#endif
