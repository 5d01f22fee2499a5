import Auth
import Codec
import Members
import Raft
import RaftLog
import SQLite
import StateStore
import StorageFiles

/// The v3 revision and the v2 index.
package struct Counters: Codable, Equatable, Sendable {
    package var revision: UInt64
    package var keysIndex: UInt64

    /// Both are stored in 63 bits, and need room to grow.
    private static let limit: UInt64 = UInt64(Int64.max) / 2

    package init(revision: UInt64, keysIndex: UInt64) {
        self.revision = revision
        self.keysIndex = keysIndex
    }

    package init(_ state: StateMetadata) {
        self.init(revision: UInt64(clamping: state.revisions.current), keysIndex: state.keysIndex)
    }

    package var highest: UInt64 { max(revision, keysIndex) }
    package var isInRange: Bool { revision >= 1 && highest < Self.limit }

    package func raised(to other: Counters) -> Counters {
        Counters(revision: max(revision, other.revision), keysIndex: max(keysIndex, other.keysIndex))
    }

    /// - Parameter source: Names the origin of the state in the error.
    package func requireInRange(for source: String) throws(StorageError) {
        guard keysIndex < Self.limit else {
            throw .rejected("\(source): the index would be too high to continue from (\(keysIndex))")
        }
        guard isInRange else {
            throw .rejected("\(source): revision \(revision) is out of range; restore another backup")
        }
    }
}

/// Makes a state database that of a member of a new cluster, and gives it a log.
///
/// The keys, the v3 history, and the log's index and term continue.
package struct ClusterStart: Sendable {
    package var identity: Identity
    /// All members of the new cluster. Each has its own copy of the same state.
    package var members: [Member]
    /// The values from which the cluster continues; nil keeps those of the state.
    package var counters: Counters?
    /// Compacts the v3 history up to the new revision.
    package var marksCompacted: Bool = false
    /// Replaces the cluster version of the state.
    package var clusterVersion: String?
    /// The lowest term in which the member may start.
    package var minTerm: Term = 0
    /// The first entries of the log. They count as committed, so all members must get the same.
    package var payloads: [EntryPayload] = []

    package init(identity: Identity, members: [Member]) {
        self.identity = identity
        self.members = members
    }

    /// Removes what belongs to the old cluster from a private state database, which is one file without a WAL.
    ///
    /// The v2 events are dropped, so that a watcher of the old cluster gets an "index cleared" error instead of waiting
    /// forever.
    ///
    /// - Parameters:
    ///   - source: Names the origin of the state in errors.
    ///   - mayDropAuth: Accepts a recording that lacks the users of its cluster; see `MissingUsers`.
    /// - Returns: The users and roles for `write`, if they must change.
    package static func detach(_ path: String, from source: String, mayDropAuth: Bool = false) throws(StorageError)
        -> AuthStores?
    {
        let reader: StateReader = try StateReader(path: path, as: .immutable)
        let old: StateMetadata = try reader.state()
        let oldAccess: AuthStores = try reader.access()
        reader.close()
        let newAccess: AuthStores = try MissingUsers.accept(oldAccess, mayDropAuth: mayDropAuth)
        guard max(old.applied.index.value, old.applied.term.value) < UInt64(Int64.max) / 2 else {
            throw .rejected("\(source): the index would be too high to continue from (\(old.applied.index))")
        }
        try Counters(old).requireInRange(for: source)
        // The data that the checksum covers changes here; the first flush recomputes it.
        do {
            let database: Connection = try Connection(path, as: .scratch)
            defer { database.close() }
            try database.transaction { () throws(StorageError) in
                for table in ["events", "members"] { try database.execute("DELETE FROM \(table)") }
                try ValueLog.deleteEventValues(database)
                try database.execute("UPDATE state SET checksum = NULL")
            }
        }
        try requireConsistentValues(in: path, from: source)
        return newAccess == oldAccess ? nil : newAccess
    }

    /// Updates a detached state database in one transaction, and then creates the log. It can be repeated after a crash,
    /// as long as the log has no identity.
    package func write(in directory: DataDirectory, log: String, access: AuthStores? = nil) throws(StorageError) {
        let store: StateWriter = try StateWriter(directory.stateDatabase, maxV2Events: StateReader.defaultMaxV2Events)
        var buffer: WriteBuffer = WriteBuffer()
        buffer.members = members.sorted { $0.id < $1.id }
        buffer.access = access
        buffer.state = store.state
        if let counters {
            buffer.state.keysIndex = max(buffer.state.keysIndex, counters.keysIndex)
            buffer.state.revisions.skip(Int64(counters.revision) - buffer.state.revisions.current)
        }
        if marksCompacted { buffer.state.revisions.compacted = buffer.state.revisions.current }
        if let clusterVersion { buffer.state.clusterVersion = clusterVersion }
        buffer.state.forgetting = Forgetting()
        buffer.timeline = Timeline.unassigned
        try store.write(buffer)
        try store.close()
        // In a directory that is in use, the log's identity is what marks the state database as complete.
        for path in [directory.stateDatabase, directory.stateDatabase + "-wal", directory.member]
        where FileOperations.exists(path) {
            try FileOperations.synchronize(path)
        }
        Failpoint.hit("restore.state-written")
        let applied: LogPosition = buffer.state.applied
        let entries: [LogEntry] = zip(1..., payloads).map { (offset: UInt64, payload: EntryPayload) in
            LogEntry(index: Index(applied.index.value + offset), term: applied.term, payload: payload)
        }
        try LogStore.create(
            log, identity: identity,
            hardState: HardState(term: max(applied.term, minTerm), commit: entries.last?.index ?? applied.index),
            start: applied == .origin ? .origin : ChainLink(position: applied, checksum: 0), entries: entries)
    }

    /// The state hash covers the value that a read returns, but not a redundant second value, which `etcliteutl verify`
    /// would report.
    private static func requireConsistentValues(in database: String, from file: String) throws(StorageError) {
        let reader: StateReader = try StateReader(path: database, as: .immutable)
        defer { reader.close() }
        if let problem = try ValueLog.findProblem(reader) {
            throw .corrupted(file: file, location: "table change_values", reason: "\(problem); restore another backup")
        }
    }
}
