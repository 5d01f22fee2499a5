import Synchronization

/// A closure that one thread sets and another calls.
///
/// Not a `Mutex` of the closure itself: Swift 6.2 wraps that in two more thunks with each access, until a call overflows the stack. In a struct it stays as it is.
package final class Hook<Argument>: Sendable {
    private struct Held {
        var body: (@Sendable (Argument) -> Void)?
    }

    private let held = Mutex(Held())

    package init() {}

    /// Before that, calls do nothing.
    package func set(_ body: @escaping @Sendable (Argument) -> Void) { held.withLock { $0.body = body } }

    /// Outside of the lock.
    package func call(_ argument: Argument) { held.withLock { $0.body }?(argument) }
}
