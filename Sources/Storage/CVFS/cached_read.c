/* Reads that fail instead of waiting for the disk; see `etclite_vfs_read_only_cached`. */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <sys/uio.h>
#include <unistd.h>

#include "internal.h"

typedef ssize_t (*pread_function)(int descriptor, void *buffer, size_t count, off_t offset);

/* NULL if SQLite does not read with pread(2). */
static pread_function system_pread;
/* Negative while the thread may wait. */
static _Thread_local int reads_left = -1;
/* Set during a read that must not wait. */
static _Thread_local vfs_file *reading;

static ssize_t limited_pread(int descriptor, void *buffer, size_t count, off_t offset) {
    if (reading == NULL) return system_pread(descriptor, buffer, count, offset);
    /* An update of the access time can wait for the file system's journal. */
    if (!reading->keeps_access_time) reading->keeps_access_time = fcntl(descriptor, F_SETFL, O_NOATIME) == 0;
    const struct iovec target = {buffer, count};
    /* Since Linux 6.12, this starts to fetch a missing page, so the callers stop trying while their reads miss. cachestat(2)
     * could tell beforehand, but systemd's filter @system-service kills a process that calls it. */
    if (reading->keeps_access_time && preadv2(descriptor, &target, 1, offset, RWF_NOWAIT) == (ssize_t)count) {
        return (ssize_t)count;
    }
    /* Also after a short count, which SQLite would take for the end of the file. */
    errno = EAGAIN;
    return -1;
}

/* The lower VFS does not reveal its descriptors, and closing a second one would release its locks. */
void etclite_cached_read_install(sqlite3_vfs *system) {
    if (system == NULL) return;
    const char *name = system->xGetSystemCall(system, "pread") != NULL ? "pread" : "pread64";
    system_pread = (pread_function)system->xGetSystemCall(system, name);
    if (system_pread != NULL) system->xSetSystemCall(system, name, (sqlite3_syscall_ptr)limited_pread);
}

void etclite_vfs_read_only_cached(int max_reads) { reads_left = max_reads; }

int etclite_may_wait(void) { return reads_left < 0; }

int etclite_cached_read(vfs_file *file, void *buffer, int amount, sqlite3_int64 offset) {
    if (system_pread == NULL || reads_left == 0) return ETCLITE_WOULD_WAIT;
    reads_left--;
    reading = file;
    int result = etclite_verified_read(file, buffer, amount, offset);
    reading = NULL;
    return result == SQLITE_OK ? SQLITE_OK : ETCLITE_WOULD_WAIT;
}
