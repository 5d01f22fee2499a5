import Codec
import ReplicaCore
import Synchronization

/// Counts and logs the progress of the compactions of the v3 history.
package final class CompactionReport: Sendable {
    private struct State {
        /// The last compaction revision that needs no log line.
        var finished: Int64
        /// The start of the compaction in progress.
        var start: MonotonicTime?
        /// The compaction revision at that start and now.
        var revisions: (first: Int64, last: Int64) = (0, 0)
        var deletedRows: UInt64 = 0
    }

    private let state: Mutex<State>

    init(compacted revision: Int64) { state = Mutex(State(finished: revision)) }

    package var deletedRows: UInt64 { state.withLock(\.deletedRows) }
    /// Whether another compaction has arrived before the rows of the last one were deleted.
    var isOvertaken: Bool { state.withLock { $0.revisions.first != $0.revisions.last } }

    /// Records one step of the compaction at `revision`, which began at `start`.
    func recordStep(
        of revision: Int64, since start: MonotonicTime, deletedRows: Int, isLast: Bool, host: any WorkerHost
    ) {
        state.withLock { state in
            state.deletedRows += UInt64(deletedRows)
            guard revision > state.finished else { return }
            state.revisions = (state.start == nil ? revision : state.revisions.first, revision)
            let start = state.start ?? start
            state.start = isLast ? nil : start
            guard isLast else { return }
            state.finished = revision
            host.logEvent(.storeCompacted(revision: revision, nanoseconds: host.monotonic - start))
        }
    }
}
