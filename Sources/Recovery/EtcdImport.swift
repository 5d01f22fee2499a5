import EtcdFiles
import Keyspace
import Raft
import Storage

/// What an etcd has kept, as a backup of etclite: v2 keys with their indexes, v3 keys with their revisions, versions and leases.
///
/// From a data directory both stores are taken, from a snapshot that of the v3 API. Users and roles stay behind: their passwords are hashed in a way
/// that we do not know. So does the history.
struct EtcdImport {
    private let database: RevisionDatabase?
    private let snapshot: NewestSnapshot?
    private let log: EntryLog?

    /// Whether it is something that an etcd has made.
    static func isFor(_ path: String) -> Bool {
        FileOperations.isDirectory(path) ? FileOperations.exists(path + "/member/snap") : RevisionDatabase.isOne(path)
    }

    /// - Parameter skipsDigest: a snapshot is taken though it is not what its digest says.
    init(_ path: String, skipsDigest: Bool) throws(StorageError) {
        (database, snapshot, log) = try reading { () throws(EtcdFilesError) in
            guard FileOperations.isDirectory(path) else {
                if !skipsDigest { try SnapshotDigest.verify(path) }
                return (try RevisionDatabase(path), nil, nil)
            }
            let snapshots = path + "/member/snap"
            let snapshot = try NewestSnapshot(snapshots)
            return (try Self.database(in: snapshots, for: snapshot), snapshot, try EntryLog(path + "/member/wal", after: snapshot.index))
        }
    }

    /// Nil for an etcd that never served the v3 API.
    private static func database(in folder: String, for snapshot: NewestSnapshot) throws(EtcdFilesError) -> RevisionDatabase? {
        guard FileOperations.exists(folder + "/db") else { return nil }
        let database = try RevisionDatabase(folder + "/db")
        guard database.applied < snapshot.index else { return database }
        // A leader's snapshot has come, and this was not replaced by it yet.
        let digits = String(snapshot.index, radix: 16)
        let sent = "\(folder)/\(String(repeating: "0", count: 16 - digits.count))\(digits).snap.db"
        guard FileOperations.exists(sent) else {
            throw .refused("\(folder)/db is older than the snapshots beside it: they are not of one moment. Copy the directory while etcd is stopped")
        }
        return try RevisionDatabase(sent)
    }

    /// What it has come to, beside the keys.
    struct Outcome {
        /// Of the member whose directory it was, as the cluster knew it.
        let name: String?
        let peerURLs: [String]
        /// The size of etcd's cluster; 0 for a snapshot.
        let memberCount: Int
        /// What whoever goes on from here must know.
        let notices: [String]
    }

    func write(to file: String) throws(StorageError) -> Outcome {
        let identity = Identity(member: MemberID(log?.node ?? 0), cluster: MemberID(log?.cluster ?? 0), origin: "etcd")
        var neighbours = KeyNeighbours()
        var applied = LogPosition(
            index: Index(max(snapshot?.index ?? 0, database?.applied ?? 0)), term: Term(snapshot?.term ?? 0))
        _ = try BackupFile.make(to: file, identity: identity) { (new: TreeImport) throws(StorageError) in
            let keys = TreePath("/1")
            for (path, node) in snapshot?.store?.nodes ?? [] {
                if path.isBelow(keys) {
                    try new.add(node, at: TreePath(clean: Array(path.bytes.dropFirst(keys.bytes.count))))
                } else if path != keys {
                    neighbours.add(node, at: path)
                }
            }
            new.go(toIndex: snapshot?.store?.index ?? 0)
            if let database {
                for lease in database.leases { new.grant(lease: lease.id, seconds: lease.seconds) }
                var keys = try reading { () throws(EtcdFilesError) in try database.keys() }
                while let key = try reading({ () throws(EtcdFilesError) in try keys.next() }) { try new.add(key) }
                new.go(toRevision: keys.revision)
            }
            if let log { try applyCommitted(log, to: new, &neighbours, &applied) }
            try new.finish(at: applied)
        }
        var notices: [String] = []
        if database?.isProtected == true || neighbours.isProtected {
            notices.append(
                "etcd asked for passwords. Its users and roles were not taken over, and everybody may do everything: "
                    + "make them anew before others reach the port")
        }
        if let log, log.count > 0,
            let tail = UncommittedTail(committed: applied.index, last: Index(log.position(of: log.count - 1).index))
        {
            notices.append(
                "\(tail): left out, although acknowledged writes may be among them. To include those, start the etcd cluster, "
                    + "stop it with SIGTERM, and import again")
        }
        let member = log.map { neighbours.member($0.node) }
        return Outcome(
            name: member?.name, peerURLs: member?.peerURLs ?? [], memberCount: neighbours.memberCount, notices: notices)
    }

    /// Applies the entries that are known to be committed, as etcd does at each start: its v2 store is as old as the last
    /// snapshot, and its v3 store may lack the last moment before a crash.
    ///
    /// - Parameter applied: the last entry that either store holds; moves on with the entries.
    private func applyCommitted(
        _ log: EntryLog, to new: TreeImport, _ neighbours: inout KeyNeighbours, _ applied: inout LogPosition
    ) throws(StorageError) {
        let committed = max(log.commit, applied.index.value)
        for place in 0..<log.count {
            let position = log.position(of: place)
            // The only voter commits an entry by storing it.
            guard position.index <= committed || neighbours.isOnlyVoter(log.node) else { return }
            applied = LogPosition(index: max(applied.index, Index(position.index)), term: max(applied.term, Term(position.term)))
            let (index, effect) = try reading { () throws(EtcdFilesError) in try log.effect(of: place) }
            switch effect {
            case .keys(let command, let time):
                // Since 3.5 no directory gets another time to live.
                if command.operation == .update, neighbours.isSince35, try new.isDirectory(command.path) { continue }
                try new.apply(command, at: time)
            case .beside(let commands): for command in commands where neighbours.apply(command, at: new.tree.index) { new.skipIndex() }
            case .revisions(let command):
                guard let database, index > database.applied else { continue }
                // What was refused for want of a right or of space stands in the log as well.
                if case .grant = command, !database.hasAlarms {} else if database.isProtected || database.hasAlarms {
                    throw .refused(
                        "\(database.path) lacks the last changes of its log, and only etcd knows whether it has refused them: "
                            + "start etcd once more, change any key with `ETCDCTL_API=3 etcdctl put`, stop it, and try again")
                }
                try new.apply(command)
            case .nothing: break
            }
        }
    }
}

/// Runs `body` and turns errors of files of etcd into those of storage.
func reading<Value>(_ body: () throws(EtcdFilesError) -> Value) throws(StorageError) -> Value {
    do { return try body() } catch {
        switch error {
        case .unreadable: throw .failed(error.description)
        case .damaged(let file, let place, let reason): throw .damaged(file: file, place: place, reason: reason)
        case .refused(let text): throw .refused(text)
        }
    }
}
