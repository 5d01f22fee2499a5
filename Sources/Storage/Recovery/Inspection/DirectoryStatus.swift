import HistoryStore
import Members
import Raft
import StateStore
import StateTransfer
import StorageFiles
import V2Store

/// The identity and state of a data directory, after applying in memory the entries that are known to be committed.
package struct DirectoryStatus: Sendable {
    package struct File: Sendable {
        package let name: String
        package let bytes: Int
    }

    package let path: String
    package let identity: Identity
    package let members: [Member]
    package let clusterVersion: String
    package let timeline: Timeline
    package let history: HistorySummary
    package let holder: DataDirectory.LockHolder

    package let term: Term
    /// A lower bound on the commit index, derived from the files.
    package let commit: Index
    package let uncommittedTail: UncommittedTail?
    /// The reasons why changes may be missing from the files.
    package let notices: [String]
    /// The first index in the log; nil if the log is empty.
    package let first: Index?
    package let last: Index
    /// The applied index of `tree.db`.
    package let stored: Index
    /// The position of the entry at the commit index.
    package let applied: LogPosition
    /// The v2 index at the commit index.
    package let keysIndex: UInt64
    /// The MVCC revisions at the commit index. `keys` and `leases` also describe the MVCC store at that index.
    package let revisions: MVCCCounters
    package let keys: Int64
    package let leases: Int
    package let stateHash: StateHash
    /// The timestamp of the latest entry that has one, in nanoseconds since the Unix epoch.
    package let lastTime: Int64?

    package let nodes: UInt64
    package let directories: UInt64
    package let entries: UInt64
    package let events: UInt64
    package let files: [File]
    package let logSchema: Int
    package let treeSchema: Int

    package init(_ path: String, progress: ProgressReport? = nil) throws(StorageError) {
        let directory = try ReadOnlyOpen.directory(path)
        let source = DirectorySource(directory)
        let reader = try source.reader.get()
        let provisional =
            "this host has yet to agree with the other restored ones, so its IDs and its revision will change"
        notices = source.freshness.sourceNotices + (source.directory.awaitsAgreement ? [provisional] : [])
        self.path = directory.path
        holder = directory.lockHolder
        identity = reader.log.identity
        term = max(reader.log.hardState.term, reader.tail.position.term)
        commit = reader.committed
        uncommittedTail = reader.uncommittedTail
        entries = reader.entryCount
        first = entries == 0 ? nil : reader.log.compactionPoint.position.index.next
        last = reader.tail.position.index
        stored = try reader.stateReader.state().applied.index
        let current = try reader.currentState(progress)
        let state = current.state
        let cluster = identity.cluster
        timeline = Timeline(cluster: cluster, number: current.timeline)
        progress?("reading the history", 0, nil)
        var summary = HistorySummary(summarizing: directory.history) { () throws(StorageError) in
            let files = try HistoryDirectory(of: directory, cluster: cluster)
            return (files, files.bases.map(\.mark.position), files.segments.count)
        }
        if holder != .unlocked, source.freshness.unconfirmedTail == nil {
            summary.extend(from: stored.value, to: StateMark(state).position)
        }
        history = summary
        applied = state.applied
        keysIndex = state.keysIndex
        revisions = state.revisions
        keys = try current.keyCount()
        leases = current.leases.count
        stateHash = state.hash
        lastTime = try reader.newestTime() ?? (state.time == 0 ? nil : state.time)
        members = current.members
        clusterVersion = current.clusterVersion
        (nodes, directories) = try DirectoryStatus.countNodes(reader, current)
        events = UInt64(current.eventWindow.count)
        (logSchema, treeSchema) = try reader.schemas()
        files = directory.databasesAndWALs.compactMap { file in
            FileOperations.size(file).map { File(name: String(file.dropFirst(directory.path.count + 1)), bytes: $0) }
        }
    }

    /// Counts v2 nodes and directories. SQLite counts them if the write buffer is empty; otherwise a scan merges the
    /// stored nodes with the buffered changes.
    private static func countNodes(
        _ reader: DirectoryReader, _ current: StateMachine
    ) throws(StorageError) -> (UInt64, UInt64) {
        let buffer = current.tree.table.active
        guard !buffer.isEmpty else { return try reader.stateReader.counts() }
        let newest = buffer.latestChanges
        let touched = Set(newest.map(\.path))
        var nodes = UInt64(newest.count { $0.node != nil })
        var directories = UInt64(newest.count { $0.node?.isDirectory == true })
        try reader.stateReader.visitAllNodes { (path: TreePath, node: TreeNode) throws(StorageError) in
            if !touched.contains(path), !buffer.isCleared(path) {
                nodes += 1
                directories += node.isDirectory ? 1 : 0
            }
            return true
        }
        return (nodes, directories)
    }
}
