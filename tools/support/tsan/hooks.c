/* Tells ThreadSanitizer about synchronisation in Swift's libraries, which are not instrumented. `tools/test --tsan` redirects the
 * calls to them with the linker's `--wrap`. Compile this file in the repository's root. */
#include <sanitizer/tsan_interface.h>
#include <stdbool.h>
#include <stdint.h>

/* Part of the program, so that they also apply in a chroot and to another user. */
__asm__(".pushsection .rodata\n suppressions: .incbin \"tools/support/tsan/suppressions.txt\"\n .byte 0\n .popsection");
extern const char suppressions[] __attribute__((visibility("hidden")));
const char *__tsan_default_suppressions(void) { return suppressions; }

/* Copy-on-write: one thread reads its copy of an array and releases it, and another, which finds that it has the only reference,
 * changes the storage in place. Only the reference count orders the two. */
#define UNIQUENESS_CHECK(name)                \
    bool __real_##name(void *object);         \
    bool __wrap_##name(void *object) {        \
        bool unique = __real_##name(object);  \
        if (unique) __tsan_acquire(object);   \
        return unique;                        \
    }
UNIQUENESS_CHECK(swift_isUniquelyReferenced_native)
UNIQUENESS_CHECK(swift_isUniquelyReferenced_nonNull_native)

size_t swift_retainCount(void *object);
void __real_swift_release(void *object);
void __real_swift_bridgeObjectRelease(void *object);
void __real_swift_release_n(void *object, uint32_t count);

/* The last release runs the deinitialiser, which comes after all other owners. The runtime ignores negative addresses. */
static void will_release(void *object, uint32_t count) {
    if ((intptr_t)object <= 0) return;
    if (swift_retainCount(object) > count) __tsan_release(object); else __tsan_acquire(object);
}

void __wrap_swift_release(void *object) {
    will_release(object, 1);
    __real_swift_release(object);
}

/* The storage of a dictionary or a set. That of a string has tag bits. */
void __wrap_swift_bridgeObjectRelease(void *object) {
    if (((uintptr_t)object & 0xFF00000000000007) == 0) will_release(object, 1);
    __real_swift_bridgeObjectRelease(object);
}

void __wrap_swift_release_n(void *object, uint32_t count) {
    will_release(object, count);
    __real_swift_release_n(object, count);
}

/* The uncontended paths of `Synchronization.Mutex` are inlined. The others pass the lock on through a futex. */
#define SWIFT __attribute__((swiftcall))
#define SELF __attribute__((swift_context))
#define LOCK "$s15Synchronization12_MutexHandleV9_lockSlowyys6UInt32VF"
#define TRY_LOCK "$s15Synchronization12_MutexHandleV12_tryLockSlowSbyF"
#define UNLOCK "$s15Synchronization12_MutexHandleV11_unlockSlowyyF"

SWIFT void real_lock(uint32_t thread, SELF void *handle) __asm__("__real_" LOCK);
SWIFT bool real_try_lock(SELF void *handle) __asm__("__real_" TRY_LOCK);
SWIFT void real_unlock(SELF void *handle) __asm__("__real_" UNLOCK);
SWIFT void wrap_lock(uint32_t thread, SELF void *handle) __asm__("__wrap_" LOCK);
SWIFT bool wrap_try_lock(SELF void *handle) __asm__("__wrap_" TRY_LOCK);
SWIFT void wrap_unlock(SELF void *handle) __asm__("__wrap_" UNLOCK);

SWIFT void wrap_lock(uint32_t thread, SELF void *handle) {
    real_lock(thread, handle);
    __tsan_acquire(handle);
}

SWIFT bool wrap_try_lock(SELF void *handle) {
    bool is_locked = real_try_lock(handle);
    if (is_locked) __tsan_acquire(handle);
    return is_locked;
}

SWIFT void wrap_unlock(SELF void *handle) {
    __tsan_release(handle);
    real_unlock(handle);
}
