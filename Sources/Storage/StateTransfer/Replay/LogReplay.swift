import Codec
import Raft
import RaftLog
import StateStore
import StorageFiles

/// Applies log entries offline, with the same state machine as the server.
package enum LogReplay {
    /// The write buffer is flushed at either limit, which bounds memory.
    private static let maxBufferedChanges = 20_000
    private static let maxBufferedBytes = 16 << 20

    /// Applies the entries after the applied position, up to and including `target` or the end of the log.
    ///
    /// - Parameter store: Receives the changes periodically and at the end; nil keeps them all in memory.
    package static func run(
        _ log: LogContents, _ stateMachine: StateMachine, into store: StateWriter? = nil, upTo target: Index,
        progress: ProgressReport? = nil
    ) throws(StorageError) {
        let start = stateMachine.applied.index.value
        guard start < target.value else { return }
        try log.visit(from: log.link(at: stateMachine.applied.index)) {
            (entry: LogEntry, _: UInt32) throws(StorageError) in
            _ = try stateMachine.apply(entry)
            if let store,
                stateMachine.bufferedChanges >= maxBufferedChanges || stateMachine.bufferedBytes >= maxBufferedBytes
            {
                try stateMachine.flush(to: store)
            }
            progress?("applying the log", entry.index.value - start, target.value - start)
            return entry.index < target
        }
        precondition(stateMachine.applied.index <= target, "replay: no entry after the target is applied")
        if let store { try stateMachine.flush(to: store) }
    }
}
