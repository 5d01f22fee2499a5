import Keyspace
import Raft
import Storage

/// The log of a directory, and its tree if that is readable, as the input of a replay.
struct ReplaySource {
    struct BuiltTree {
        let start: Replay.Start
        let replayed: UInt64
        let state: TreeState
        /// See `Replay.Report.isSameAsSource`.
        let isSame: Bool?
    }

    let log: LogContents
    /// The last entry that is known to be committed.
    let committed: Index
    private let directory: DataDirectory
    private let stored: StoredTree?
    private let progress: ProgressReport?

    init(_ directory: DataDirectory, progress: ProgressReport?) throws(StorageError) {
        self.directory = directory
        self.progress = progress
        // An unreadable tree is no reason to stop: a replay is the way to get a new one.
        let stored = try? DirectoryReader.storedTree(directory)
        self.stored = stored
        log = try DirectoryReader.logOnly(directory)
        // A log that lacks applied entries would give a tree without them.
        if let stored { try log.requireReach(of: stored.state, file: directory.tree) }
        committed = try log.knownCommitIndex(tree: stored)
    }

    /// Throws unless `end` is a committed entry that the log reaches.
    func requireReachable(_ end: Index) throws(StorageError) {
        let (cut, last) = (log.cut.position.index, try log.last())
        guard end > 0 else { throw .refused("--to 0: the first entry has index 1") }
        guard end <= last else { throw .refused("--to \(end): the log ends at \(last)") }
        guard end <= committed else {
            throw .refused("--to \(end): that entry is not known to be committed; choose an index up to \(committed)")
        }
        guard end >= cut else {
            throw .refused("--to \(end): the log begins behind \(cut); restore a backup from that time instead")
        }
    }

    /// Builds the tree as of entry `end`, as one file without a WAL.
    func buildTree(at path: String, upTo end: Index) throws(StorageError) -> BuiltTree {
        if log.cut == .origin { return try buildFromEmpty(at: path, upTo: end) }
        return try buildFromStoredTree(at: path, upTo: end)
    }

    private func buildFromEmpty(at path: String, upTo end: Index) throws(StorageError) -> BuiltTree {
        let historyEvents = stored?.historyEvents ?? TreeReader.historyEventsDefault
        let store = try TreeStore(path, historyEvents: historyEvents)
        let applier = try EntryApplier(file: store.reader(), historyEvents: historyEvents)
        var isSame: Bool?
        if let expected = stored?.state, expected.applied.index > 0, expected.applied.index <= end {
            try LogReplay.run(log, applier, into: store, upTo: expected.applied.index, progress: progress)
            guard store.state == expected else {
                throw .damaged(
                    file: directory.tree, place: "table state",
                    reason: "its state hash is \(expected.hash.hex) at entry \(expected.applied.index), the log comes to "
                        + "\(store.state.hash.hex) at \(store.state.applied.index); move the file away to replay without it")
            }
            isSame = true
        }
        try LogReplay.run(log, applier, into: store, upTo: end, progress: progress)
        let summary = try TreeSummary(store.reader()) { progress?("proving the tree", UInt64($0), nil) }
        try summary.require(store.state, file: path)
        let state = store.state
        try store.closeAsFile()
        return BuiltTree(start: .empty, replayed: end.value, state: state, isSame: isSame)
    }

    private func buildFromStoredTree(at path: String, upTo end: Index) throws(StorageError) -> BuiltTree {
        try TreeCopy.make(of: directory, to: path)
        let copy = try StoredTree(TreeReader(path: path, as: .reader))
        let start = copy.state.applied.index
        guard start <= end else {
            throw .refused(
                "the log was cut behind \(log.cut.position.index), so the oldest state it reaches is that of the stored tree, "
                    + "entry \(start); \(end) lies before that: restore a backup from that time instead")
        }
        try log.requireReach(of: copy.state, file: directory.tree)
        let state = try TreeCopy.bringUp(path, with: log, upTo: end, historyEvents: copy.historyEvents, progress: progress)
        return BuiltTree(start: .storedTree(start), replayed: end.value - start.value, state: state, isSame: nil)
    }
}
