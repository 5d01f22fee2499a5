import Synchronization

/// The write buffers of one `StateMachine` as it has last published them. Readers on other threads take their snapshots here, and so
/// never wait for an entry that is being applied.
package final class PublishedBuffers: Sendable {
    private let latest: Mutex<BufferSnapshot.Unsorted>

    init(_ first: BufferSnapshot.Unsorted) { latest = Mutex(first) }

    func publish(_ new: consuming BufferSnapshot.Unsorted) { latest.withLock { swap(&$0, &new) } }

    func snapshot() -> BufferSnapshot { BufferSnapshot(latest.withLock { $0 }) }
}
