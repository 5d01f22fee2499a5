import Raft
import RaftLog
import SQLite
import StateStore
import StorageFiles

/// The invariants between the Raft log and the state database, checked at every start in time independent of their
/// size. `FullVerification` is the complete check.
package enum Verification {
    /// Checks that the log covers the applied position and has the same term there. Later entries may be uncommitted;
    /// entries up to that position must never be truncated.
    package static func quickCheck(log: LogStore, stateWriter: StateWriter) throws(StorageError) {
        try log.startMarkingEnd()
        try compare(
            applied: stateWriter.state.applied, compactionPoint: log.compactionPoint.position, tail: log.tail.position,
            file: stateWriter.connection.path, log: LogContents(log.connection))
        // Every applied entry is committed, even if the stored commit index is lower.
        log.advanceCommitIndex(stateWriter.state.applied.index)
    }

    package static func compare(
        applied: LogPosition, compactionPoint: LogPosition, tail: LogPosition, file: String, log: LogContents
    ) throws(StorageError) {
        guard applied.index <= tail.index else {
            throw .corrupted(
                file: file, location: "table state, applied_index",
                reason:
                    "the state database has applied entry \(applied.index), but the log ends at \(tail.index): the log has lost entries; \(StorageError.corruptLogRemedy)"
            )
        }
        guard applied.index >= compactionPoint.index else {
            throw .corrupted(
                file: file, location: "table state, applied_index",
                reason:
                    "the state database ends at entry \(applied.index), but the log is compacted up to \(compactionPoint.index)"
            )
        }
        let term = try log.link(at: applied.index).position.term
        guard term == applied.term || applied.index == 0 else {
            throw .corrupted(
                file: file, location: "table state, applied_term",
                reason: "entry \(applied.index) has term \(term) in the log but term \(applied.term) here")
        }
    }
}
