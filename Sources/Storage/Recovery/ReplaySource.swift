import Raft
import Storage
import V2Store

/// The input of a replay: the log of a data directory and, if readable, its state database.
struct ReplaySource {
    struct RebuiltState {
        let start: Replay.Start
        let replayed: UInt64
        let state: StateMetadata
        /// See `Replay.Report.isSameAsSource`.
        let isSame: Bool?
    }

    let log: LogContents
    /// The last index that is known to be committed.
    let committed: Index
    private let directory: DataDirectory
    private let stored: StoredState?
    private let progress: ProgressReport?

    init(_ directory: DataDirectory, progress: ProgressReport?) throws(StorageError) {
        self.directory = directory
        self.progress = progress
        // An unreadable state database is not an error, because replay is the way to rebuild it.
        let stored = try? DirectoryReader.storedState(directory)
        self.stored = stored
        log = try DirectoryReader.logOnly(directory)
        // If the log ends before the applied index, the rebuilt state would silently lose entries.
        if let stored { try log.requireCoverage(of: stored.state, file: directory.stateDatabase) }
        committed = try log.knownCommitIndex(stored: stored)
    }

    /// Throws unless `end` is committed and within the range of the log.
    func requireReachable(_ end: Index) throws(StorageError) {
        let (compactedIndex, last) = (log.compactionPoint.position.index, try log.last())
        guard end > 0 else { throw .rejected("--to 0: the first entry has index 1") }
        guard end <= last else { throw .rejected("--to \(end): the last log index is \(last)") }
        guard end <= committed else {
            throw .rejected("--to \(end): that entry is not known to be committed; choose an index up to \(committed)")
        }
        guard end >= compactedIndex else {
            throw .rejected(
                "--to \(end): the log was compacted up to index \(compactedIndex); restore a backup from that time instead")
        }
    }

    /// Builds the state database as of index `end`, as a single file without a WAL.
    func rebuildState(at path: String, upTo end: Index) throws(StorageError) -> RebuiltState {
        if log.compactionPoint == .origin { return try buildFromEmpty(at: path, upTo: end) }
        return try buildFromStoredState(at: path, upTo: end)
    }

    private func buildFromEmpty(at path: String, upTo end: Index) throws(StorageError) -> RebuiltState {
        let historyEvents = stored?.historyEvents ?? StateReader.defaultHistoryEvents
        let store = try StateWriter(path, historyEvents: historyEvents)
        let applier = try StateMachine(reader: store.reader(), historyEvents: historyEvents)
        var isSame: Bool?
        if let expected = stored?.state, expected.applied.index > 0, expected.applied.index <= end {
            try LogReplay.run(log, applier, into: store, upTo: expected.applied.index, progress: progress)
            guard store.state == expected else {
                throw .corrupted(
                    file: directory.stateDatabase, location: "table state",
                    reason:
                        "the state hash is \(expected.hash.hex) at index \(expected.applied.index), but replaying the log gives "
                        + "\(store.state.hash.hex) at index \(store.state.applied.index); move the file away to replay without it"
                )
            }
            isSame = true
        }
        try LogReplay.run(log, applier, into: store, upTo: end, progress: progress)
        let summary = try StateSummary(store.reader()) { progress?("verifying the state database", UInt64($0), nil) }
        try summary.require(store.state, file: path)
        let state = store.state
        try store.closeAsFile()
        return RebuiltState(start: .empty, replayed: end.value, state: state, isSame: isSame)
    }

    private func buildFromStoredState(at path: String, upTo end: Index) throws(StorageError) -> RebuiltState {
        try StateCopy.make(of: directory, to: path)
        let copy = try StoredState(StateReader(path: path, as: .reader))
        let start = copy.state.applied.index
        guard start <= end else {
            throw .rejected(
                "the log was compacted up to index \(log.compactionPoint.position.index), so replay must start from the state database "
                    + "at index \(start), which is after index \(end); restore a backup from that time instead")
        }
        try log.requireCoverage(of: copy.state, file: directory.stateDatabase)
        let state = try StateCopy.catchUp(path, with: log, upTo: end, historyEvents: copy.historyEvents, progress: progress)
        return RebuiltState(start: .storedState(start), replayed: end.value - start.value, state: state, isSame: nil)
    }
}
