/// Decides when the log's WAL is checkpointed. All sizes are in bytes.
package struct LogCheckpointPolicy {
    /// The WAL is preallocated to this size when the log is created, and is normally checkpointed before it grows: a commit that
    /// extends the file waits for the disk twice.
    static let preallocatedBytes = 8 << 20
    /// Commits wait during a checkpoint; copying this much takes a few milliseconds.
    private static let incrementBytes = 384 << 10

    private let limit: Int

    /// - Parameter limit: The WAL size at which a checkpoint is due on a disk with enough space.
    package init(limit: Int, budget: SpaceBudget) { self.limit = min(limit, budget.walBytes) }

    /// The WAL size from which a checkpoint is due.
    ///
    /// Small commits rewrite the same pages, so their WAL is mostly superseded frames and is cheap to checkpoint incrementally.
    ///
    /// - Parameter entryBytes: The size of the entries written since the last complete checkpoint.
    package func dueBytes(walBytes: Int, entryBytes: Int) -> Int {
        entryBytes >= Self.incrementBytes && entryBytes * 2 < walBytes && walBytes < limit ? 0 : limit
    }

    /// The interval between attempts while a reader blocks the checkpoint.
    package var retryBytes: Int { limit }

    /// A longer WAL is truncated to this size when it restarts.
    package static func maxWALFileBytes(_ budget: SpaceBudget) -> Int { 2 * min(preallocatedBytes, budget.walBytes) }
}
