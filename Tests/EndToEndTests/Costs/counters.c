/* Counts the work of a process. Load it with LD_PRELOAD; COUNTERS_FILE names a file of four 64-bit counters, which it updates in place. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <sys/mman.h>
#include <unistd.h>

enum { ALLOCATIONS, WAKE_UPS, SYNCS, STEPS, COUNTERS };

static int64_t *counters;

__attribute__((constructor)) static void map_counters(void) {
    void *file = mmap(NULL, COUNTERS * sizeof *counters, PROT_WRITE, MAP_SHARED, open(getenv("COUNTERS_FILE"), O_RDWR), 0);
    if (file == MAP_FAILED) abort();
    counters = file;
}

static void count(int counter) {
    if (counters != NULL) __atomic_fetch_add(&counters[counter], 1, __ATOMIC_RELAXED);
}

/* dlsym may allocate, so the allocator is called by the second names that glibc exports. */
void *__libc_malloc(size_t), *__libc_calloc(size_t, size_t), *__libc_realloc(void *, size_t);

void *malloc(size_t bytes) { return count(ALLOCATIONS), __libc_malloc(bytes); }
void *calloc(size_t items, size_t bytes) { return count(ALLOCATIONS), __libc_calloc(items, bytes); }
void *realloc(void *old, size_t bytes) { return count(ALLOCATIONS), __libc_realloc(old, bytes); }

/* Defines a function that counts its calls while `condition` holds. */
#define COUNTED(counter, condition, type, name, parameters, arguments) \
    type name parameters {                                             \
        static type(*real) parameters;                                 \
        if (real == NULL) real = dlsym(RTLD_NEXT, #name);              \
        if (condition) count(counter);                                 \
        return real arguments;                                         \
    }

COUNTED(ALLOCATIONS, 1, int, posix_memalign, (void **result, size_t alignment, size_t bytes), (result, alignment, bytes))
/* A worker thread is woken by a condition variable, and an event loop by one byte in a pipe or by its eventfd. */
COUNTED(WAKE_UPS, 1, int, pthread_cond_broadcast, (pthread_cond_t * condition), (condition))
COUNTED(WAKE_UPS, 1, int, pthread_cond_signal, (pthread_cond_t * condition), (condition))
COUNTED(WAKE_UPS, bytes == 1, ssize_t, write, (int file, const void *buffer, size_t bytes), (file, buffer, bytes))
COUNTED(WAKE_UPS, 1, int, eventfd_write, (int file, eventfd_t value), (file, value))
COUNTED(SYNCS, 1, int, fsync, (int file), (file))
COUNTED(SYNCS, 1, int, fdatasync, (int file), (file))
COUNTED(STEPS, 1, int, sqlite3_step, (void *statement), (statement))
