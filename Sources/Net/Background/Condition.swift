import Glibc

/// A condition variable with its mutex.
///
/// The awaited state is either guarded by this mutex (`withLock`, and the closure of `notifyAll`) or synchronized by
/// itself, such as an atomic. In the second case, change the state first and then call `notifyAll`. No wake-up is lost,
/// because a waiter holds the mutex from its check until it sleeps, and `notifyAll` takes the mutex.
///
/// `@unchecked Sendable`: the pointers never change, and pthread synchronizes what they point to.
package final class Condition: @unchecked Sendable {
    private let mutex = UnsafeMutablePointer<pthread_mutex_t>.allocate(capacity: 1)
    private let condition = UnsafeMutablePointer<pthread_cond_t>.allocate(capacity: 1)

    package init() {
        pthread_mutex_init(mutex, nil)
        var attributes = pthread_condattr_t()
        pthread_condattr_init(&attributes)
        // A deadline must not depend on changes of the wall clock.
        pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC)
        pthread_cond_init(condition, &attributes)
        pthread_condattr_destroy(&attributes)
    }

    deinit {
        pthread_cond_destroy(condition)
        pthread_mutex_destroy(mutex)
        condition.deallocate()
        mutex.deallocate()
    }

    /// The time on the clock of deadlines.
    static var now: Int64 {
        var time = timespec()
        clock_gettime(CLOCK_MONOTONIC, &time)
        return Int64(time.tv_sec) * 1_000_000_000 + Int64(time.tv_nsec)
    }

    package func withLock<Value>(_ body: () -> Value) -> Value {
        pthread_mutex_lock(mutex)
        defer { pthread_mutex_unlock(mutex) }
        return body()
    }

    /// Runs `change` with the mutex held, then makes all waiters check again. The caller must not hold a lock that a
    /// waiter's check takes.
    package func notifyAll(after change: () -> Void = {}) {
        withLock(change)
        pthread_cond_broadcast(condition)
    }

    /// Blocks until `isMet`, which runs with the mutex held, returns true, or until the deadline.
    ///
    /// - Parameter deadline: Monotonic nanoseconds; nil for none.
    package func wait(deadline: Int64? = nil, until isMet: () -> Bool) {
        pthread_mutex_lock(mutex)
        defer { pthread_mutex_unlock(mutex) }
        if let deadline {
            var time = timespec(tv_sec: Int(deadline / 1_000_000_000), tv_nsec: Int(deadline % 1_000_000_000))
            while !isMet(), pthread_cond_timedwait(condition, mutex, &time) == 0 {}
        } else {
            while !isMet() { pthread_cond_wait(condition, mutex) }
        }
    }
}
