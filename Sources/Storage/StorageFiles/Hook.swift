import Synchronization

/// A closure that one thread sets and another calls.
///
/// The closure is wrapped in a struct. With a `Mutex` of the bare closure, Swift 6.2 adds two thunks at each access,
/// until a call overflows the stack.
package final class Hook<Argument>: Sendable {
    private struct Box {
        var body: (@Sendable (Argument) -> Void)?
    }

    private let box = Mutex(Box())

    package init() {}

    /// Sets the closure. Until then, calls do nothing.
    package func set(_ body: @escaping @Sendable (Argument) -> Void) { box.withLock { $0.body = body } }

    /// Calls the closure without holding the lock.
    package func call(_ argument: Argument) { box.withLock { $0.body }?(argument) }
}
