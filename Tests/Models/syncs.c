/* Preloaded by the model checks. Syncs do nothing while the file $SYNCS_IGNORED exists, and wait while $SYNCS_HELD does. */
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static int is_on(const char *variable) { return access(getenv(variable), F_OK) == 0; }

static int intercept(long number, int descriptor) {
    if (is_on("SYNCS_IGNORED")) return 0;
    while (is_on("SYNCS_HELD")) usleep(20000);
    return (int)syscall(number, descriptor);
}

int fsync(int descriptor) { return intercept(SYS_fsync, descriptor); }
int fdatasync(int descriptor) { return intercept(SYS_fdatasync, descriptor); }
