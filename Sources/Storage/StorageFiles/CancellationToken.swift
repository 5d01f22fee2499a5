import Synchronization

/// Cancels or throttles a long operation: one thread sets it, and the worker thread polls it.
package final class CancellationToken: Sendable {
    private let flag = Atomic<Bool>(false)
    private let pause = Hook<Void>()
    private let cancelled = Hook<Void>()

    package init() {}

    /// A token that cancels itself when the worker finds `condition` true.
    package convenience init(when condition: @escaping @Sendable () -> Bool) {
        self.init()
        throttle { [weak self] in if condition() { self?.cancel() } }
    }

    package var isCancelled: Bool { flag.load(ordering: .relaxed) }

    package func cancel() {
        flag.store(true, ordering: .relaxed)
        cancelled.call(())
    }

    /// Sets the closure that wakes a blocked worker; `cancel` calls it. The worker must check `isCancelled` afterwards,
    /// because the token may already be cancelled.
    package func onCancel(_ wake: @escaping @Sendable () -> Void) { cancelled.set { _ in wake() } }

    /// Throttles the operation. The worker calls `pause` several times per millisecond, while it holds no lock. Nil
    /// ends the throttling.
    package func throttle(by pause: (@Sendable () -> Void)?) { self.pause.set { _ in pause?() } }

    /// Calls the pause closure, then checks for cancellation. The caller must hold no lock.
    package func isCancelledAfterPause() -> Bool {
        pause.call(())
        return isCancelled
    }
}
