import Raft

/// Holds a frozen write buffer back until the local log has all its entries durably.
///
/// The state database, the history and every copy are made from flushed buffers, so none of them can get ahead of the log.
package struct FlushGate: Sendable {
    private var limit: Index = 0
    private var held: WriteBuffer?

    package init() {}

    package mutating func add(_ buffer: WriteBuffer) {
        assert(held == nil, "only one write buffer is frozen at a time")
        held = buffer
    }

    /// - Parameter index: An entry that is committed, and durable in the local log.
    package mutating func open(upTo index: Index) {
        assert(index >= limit, "a durable, committed entry stays so")
        limit = index
    }

    /// Returns the buffer once, when it may be flushed.
    package mutating func take() -> WriteBuffer? { held?.state.applied.index ?? 0 <= limit ? held.take() : nil }

    /// Drops the buffer, because a snapshot replaces the state.
    package mutating func discard() { held = nil }
}
