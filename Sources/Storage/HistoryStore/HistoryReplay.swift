import History
import Raft
import RaftLog
import SQLite
import StateStore
import StateTransfer
import StorageFiles

/// Builds a state database by applying recorded entries to a base snapshot, with the server's state machine.
///
/// The entries come from the segments, and then from the Raft log as far as it is known to be committed. The result is compared with
/// the counters of each recorded entry and with every recorded state on the way, and its hash is recomputed from its keys.
package struct HistoryReplay {
    /// The state from which a replay starts.
    package enum Start: Equatable, Sendable {
        case empty
        case base(BaseSnapshot)
        /// The member's state database, which has this applied index.
        case storedState(Index)

        package var index: UInt64 {
            switch self {
            case .empty: 0
            case .base(let base): base.mark.index
            case .storedState(let index): index.value
            }
        }
    }

    /// The records that a replay was compared with. Any difference is an error.
    package struct Comparisons: Equatable, Sendable {
        /// The number of entries that gave their recorded revision and v2 index.
        package var entries: UInt64 = 0
        /// The number of recorded state hashes that were reproduced.
        package var hashes = 0
        /// The index of the last of those. If the result lies between two, the replay continues in memory up to the later one.
        package var lastHashIndex: UInt64?
        /// Whether the replay reached the applied index of `stored`, and so reproduced that state.
        package var includesStoredState = false
    }

    package struct Report: Sendable {
        package let start: Start
        package let state: StateMetadata
        package let comparisons: Comparisons
        /// The errors of the files for which others were used.
        package var skipped: [StorageError]

        /// The number of entries applied.
        package var replayed: UInt64 { state.applied.index.value - start.index }
    }

    let history: HistoryDirectory?
    let log: LogContents?
    let progress: ProgressReport?
    /// The member's state database, read before `history` and `log` were opened. The replay must reproduce it, and starts from it
    /// only if nothing else works.
    package var stored: (directory: DataDirectory, state: StoredState)?
    /// Ends the replay at the first state for which it returns true.
    package var isComplete: ((HistoryPosition) -> Bool)?
    /// Chooses the oldest start instead of the newest, so that all entries are checked.
    package var startsAtOldest = false
    /// Records the entries that come from the log after the end of the history, so that a copy of the history has no gap there.
    package var recorder: HistoryWriter?
    /// Checks the recorded changes of the replayed entries.
    package var audit: ChangeAudit?
    package var cancellation = CancellationToken()

    package init(history: HistoryDirectory?, log: LogContents? = nil, progress: ProgressReport? = nil) {
        (self.history, self.log, self.progress) = (history, log, progress)
    }

    /// The last index that the history has. Only applied entries are recorded, so it is committed.
    package var recordedEnd: UInt64 {
        max(history?.segments.map(\.header.end.index).max() ?? 0, history?.bases.last?.mark.index ?? 0)
    }

    /// Whether any state is followed by all entries that `run` would apply.
    package func hasStart(upTo limit: UInt64) throws(StorageError) -> Bool { !starts(upTo: try end(limit)).isEmpty }

    private func end(_ limit: UInt64) throws(StorageError) -> UInt64 {
        min(limit, max(recordedEnd, try log?.knownCommitIndex(stored: stored?.state).value ?? 0))
    }

    /// Creates the state database as a single file without a WAL. The caller syncs it; after an error it does not exist.
    ///
    /// - Parameter limit: The last index to apply. The replay ends earlier if later entries are not known to be committed, but
    ///   never because a file is missing or corrupt.
    package func run(upTo limit: UInt64 = .max, into path: String) throws(StorageError) -> Report {
        guard FileOperations.kind(path) == nil else { throw .rejected("\(path) exists; choose another name") }
        let end = try end(limit)
        var remaining = starts(upTo: end)
        var skipped: [StorageError] = []
        while !remaining.isEmpty {
            let start = remaining.removeFirst()
            var run: ReplayRun?
            do throws(StorageError) {
                let new = try ReplayRun(self, try open(start, at: path))
                run = new
                try new.advance(to: end)
                // The membership, which is known only now, may prove that more entries are committed.
                if let log { try new.advance(to: min(limit, log.knownCommitIndex(stored: new.storedState()).value)) }
                let state = try new.finish()
                return Report(start: start, state: state, comparisons: new.comparisons, skipped: skipped + new.skipped)
            } catch {
                run?.abandon()
                for suffix in ["", "-wal", "-shm", "-checkpoint"] { try? FileOperations.remove(path + suffix) }
                if case .diskFull = error { throw error }
                if let run { remaining.removeAll { $0.index < run.unreadableIndex ?? .max } }
                guard !remaining.isEmpty, !cancellation.isCancelled else { throw error }
                skipped.append(error)
            }
        }
        throw .rejected(
            "no base snapshot is followed by all entries up to index \(end); restore a backup or an archive with etcliteutl restore"
        )
    }

    /// The states from which the segments and the log lead to `end`, in order of preference.
    private func starts(upTo end: UInt64) -> [Start] {
        var ranges = (history?.windows ?? []).map { (start: $0.start.index, end: $0.end.index) }
        if let log { ranges.append((log.compactionPoint.position.index.value, .max)) }
        var earliest = end
        while let range = ranges.first(where: { $0.start < earliest && earliest <= $0.end }) { earliest = range.start }

        let bases = (history?.bases ?? []).filter { isComplete?($0.mark.position) != true }
        var starts = bases.reversed().map(Start.base)
        if log?.compactionPoint == .origin {
            // A log that was never compacted is short, and replaying all of it checks more.
            starts.insert(.empty, at: 0)
        } else if history?.windows.first?.start == StateMark.origin.position {
            starts.append(.empty)
        }
        if startsAtOldest { starts.sort { $0.index < $1.index } }
        if let state = stored?.state.state, isComplete?(StateMark(state).position) != true {
            starts.append(.storedState(state.applied.index))
        }
        return starts.filter { earliest <= $0.index && $0.index <= end }
    }

    private func open(_ start: Start, at path: String) throws(StorageError) -> StateWriter {
        switch start {
        case .empty: try FileOperations.createPrivateFile(path)
        case .base(let base):
            progress?("verifying \(base.path)", 0, nil)
            _ = try base.read { (plain) throws(StorageError) in try BackupFile.unpack(plain, to: path, cancellation) }
        case .storedState: if let stored { try StateCopy.make(of: stored.directory, to: path) }
        }
        let store = try StateWriter.building(path, maxV2Events: stored?.state.maxV2Events)
        guard store.state.applied.index.value == start.index else {
            throw .rejected("the state at index \(start.index) changed while it was copied; stop the server, and try again")
        }
        return store
    }
}
