#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <sys/vfs.h>

#include "vfs.h"

int etclite_inode(const char *path, unsigned long long *inode) {
#ifdef STATX_INO
    struct statx extended;
    if (statx(AT_FDCWD, path, 0, STATX_INO, &extended) == 0) {
        *inode = extended.stx_ino;
        return 0;
    }
#endif
    /* Also where a sandbox denies statx. */
    struct stat status;
    if (stat(path, &status) != 0) return errno;
    *inode = status.st_ino;
    return 0;
}

int etclite_is_on_ext4(const char *path) {
    struct statfs status;
    /* EXT4_SUPER_MAGIC in statfs(2). */
    return statfs(path, &status) == 0 && status.f_type == 0xef53;
}
