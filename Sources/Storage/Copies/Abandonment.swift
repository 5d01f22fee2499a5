import Synchronization

/// Whether a long piece of work is still wanted: said by one thread, asked now and then by the one that works.
package final class Abandonment: Sendable {
    private let flag = Atomic<Bool>(false)
    private let pause = Mutex<(@Sendable () -> Void)?>(nil)

    package init() {}

    package var isAbandoned: Bool { flag.load(ordering: .relaxed) }

    package func abandon() { flag.store(true, ordering: .relaxed) }

    /// The work is not urgent: `pause` is called by the thread that does it, several times a millisecond, where it holds no lock. Nil: it is again.
    package func pace(by pause: (@Sendable () -> Void)?) { self.pause.withLock { $0 = pause } }

    /// Asked at such places.
    func isAbandonedAfterPause() -> Bool {
        pause.withLock { $0 }?()
        return isAbandoned
    }
}
