import Synchronization

/// Whether a long piece of work is still wanted: said by one thread, asked now and then by the one that works.
package final class Abandonment: Sendable {
    private let flag = Atomic<Bool>(false)
    private let pause = Hook<Void>()

    package init() {}

    package var isAbandoned: Bool { flag.load(ordering: .relaxed) }

    package func abandon() { flag.store(true, ordering: .relaxed) }

    /// The work is not urgent: `pause` is called by the thread that does it, several times a millisecond, where it holds no lock. Nil: it is again.
    package func pace(by pause: (@Sendable () -> Void)?) { self.pause.set { _ in pause?() } }

    /// Asked at such places.
    func isAbandonedAfterPause() -> Bool {
        pause.call(())
        return isAbandoned
    }
}
