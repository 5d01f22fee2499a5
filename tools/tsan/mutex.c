/* Tells ThreadSanitizer about the contended paths of Swift's `Synchronization.Mutex`.
 *
 * The uncontended paths are inlined, so it sees their atomic operations. The others are in a library that is not instrumented, and
 * pass the lock on through a futex. `tools/test --tsan` redirects the calls to them with the linker's `--wrap`. */
#include <sanitizer/tsan_interface.h>
#include <stdint.h>

#define SWIFT __attribute__((swiftcall))
#define SELF __attribute__((swift_context))
#define LOCK "$s15Synchronization12_MutexHandleV9_lockSlowyys6UInt32VF"
#define UNLOCK "$s15Synchronization12_MutexHandleV11_unlockSlowyyF"

SWIFT void real_lock(uint32_t thread, SELF void *handle) __asm__("__real_" LOCK);
SWIFT void real_unlock(SELF void *handle) __asm__("__real_" UNLOCK);
SWIFT void wrap_lock(uint32_t thread, SELF void *handle) __asm__("__wrap_" LOCK);
SWIFT void wrap_unlock(SELF void *handle) __asm__("__wrap_" UNLOCK);

SWIFT void wrap_lock(uint32_t thread, SELF void *handle) {
    real_lock(thread, handle);
    __tsan_acquire(handle);
}

SWIFT void wrap_unlock(SELF void *handle) {
    __tsan_release(handle);
    real_unlock(handle);
}
