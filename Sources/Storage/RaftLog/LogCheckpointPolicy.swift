import StorageFiles

/// The size limits of the log's WAL, in bytes.
package enum LogCheckpointPolicy {
    /// The WAL is preallocated to this size when the log is created, and is normally checkpointed before it grows: a commit that
    /// extends the file waits for the disk twice.
    static let preallocatedBytes = 8 << 20

    /// The WAL size at which a checkpoint is due, and the interval between attempts while a reader blocks it.
    ///
    /// - Parameter limit: That size on a disk with enough space.
    package static func dueBytes(limit: Int, budget: SpaceBudget) -> Int { min(limit, budget.walBytes) }

    /// A longer WAL is truncated to this size when it restarts.
    package static func maxWALFileBytes(_ budget: SpaceBudget) -> Int { 2 * min(preallocatedBytes, budget.walBytes) }
}
