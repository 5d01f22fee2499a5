// Sets the system clock of a process back by DAYS_BACK days. remote_archive.py preloads it.
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = (int)syscall(SYS_clock_gettime, clock, time);
    if (clock == CLOCK_REALTIME) time->tv_sec -= 86400 * atol(getenv("DAYS_BACK"));
    return result;
}
