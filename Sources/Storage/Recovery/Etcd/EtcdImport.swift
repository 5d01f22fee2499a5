import Auth
import EtcdFormats
import MVCC
import Members
import Raft
import StateStore
import StateTransfer
import StorageFiles
import V2Store

/// Converts etcd's data into an etclite backup: v2 keys with their indexes, and v3 keys with their revisions, versions,
/// leases and uncompacted history, and the users, roles and authentication switch of both APIs.
///
/// A data directory provides both stores; a snapshot provides only the v3 store.
///
/// The members of one cluster can have different hashes of the same v3 password: up to etcd 3.4, each chose its own
/// salt.
struct EtcdImport {
    let database: MVCCDatabase?
    let snapshot: LatestSnapshot?
    let log: EtcdWAL?
    /// Whether all entries count as committed, as they do once a majority has elected this log (`ImportVote`).
    var commitsWholeLog = false

    /// Returns true if `path` is an etcd data directory or snapshot.
    static func isEtcdData(_ path: String) -> Bool {
        FileOperations.isDirectory(path) ? DataDirectory(path: path).holdsEtcdFiles : BoltFile.isBoltFile(path)
    }

    /// - Parameter skipsDigest: Accepts a snapshot without verifying its SHA-256 digest.
    init(_ path: String, skipsDigest: Bool, walDirectory: String? = nil) throws(StorageError) {
        guard FileOperations.isDirectory(path) else {
            if !skipsDigest {
                guard SnapshotDigest.isPresent(in: path) else { throw .rejected(Self.missingDigestText(path)) }
                try SnapshotDigest.verify(path)
            }
            database = try MVCCDatabase(path)
            snapshot = nil
            log = nil
            return
        }
        let snapshots = path + "/member/snap"
        let latest = try LatestSnapshot(snapshots)
        snapshot = latest
        database = try Self.database(in: snapshots, for: latest)
        let start = Self.membershipSource(database, latest)?.applied ?? latest.index
        log = try EtcdWAL(walDirectory ?? path + "/member/wal", after: start)
    }

    /// Begins with etcd's own message.
    static func missingDigestText(_ path: String) -> String {
        "snapshot missing hash but --skip-hash-check=false: nothing can check \(path). It is cut short, or is member/snap/db, "
            + "which lacks the last writes. Name etcd's whole data directory instead, or restore the file with --skip-hash-check"
    }

    /// Returns the database if it replaces a snapshot of the v2 store, which an etcd after 3.5 need not have.
    private static func membershipSource(_ database: MVCCDatabase?, _ snapshot: LatestSnapshot?) -> MVCCDatabase? {
        guard let database, let snapshot, snapshot.store == nil, database.hasStorageVersion || snapshot.index > 0 else {
            return nil
        }
        return database
    }

    /// The index and term of the entry that precedes those of `log`.
    private var logStart: (index: UInt64, term: UInt64) {
        Self.membershipSource(database, snapshot).map { ($0.applied, $0.term) } ?? (
            snapshot?.index ?? 0, snapshot?.term ?? 0
        )
    }

    private func addMembersOfDatabase(to systemKeys: inout V2SystemKeys) throws(StorageError) {
        guard let database = Self.membershipSource(database, snapshot) else { return }
        for member in try database.members() {
            systemKeys.addMember(id: member.id, json: member.json)
        }
    }

    /// Opens the v3 database. Returns nil if the etcd member never served the v3 API.
    private static func database(in directory: String, for snapshot: LatestSnapshot) throws(StorageError)
        -> MVCCDatabase?
    {
        guard FileOperations.exists(directory + "/db") else { return nil }
        let database = try MVCCDatabase(directory + "/db")
        guard database.applied < snapshot.index else { return database }
        // The member received a snapshot from the leader, but has not yet replaced `db` with it.
        let digits = String(snapshot.index, radix: 16)
        let received = "\(directory)/\(String(repeating: "0", count: 16 - digits.count))\(digits).snap.db"
        guard FileOperations.exists(received) else {
            throw .rejected(
                "\(directory)/db is older than the snapshots in the same directory, so the copy is inconsistent. Copy the directory while etcd is stopped"
            )
        }
        return try MVCCDatabase(received)
    }

    /// Information about the source that is not part of the backup.
    struct Outcome {
        /// The member that owned the directory; nil for a snapshot.
        let owner: UInt64?
        /// Its name, as recorded in the cluster's membership.
        let name: String?
        let peerURLs: [String]
        /// The number of members in the etcd cluster; 0 for a snapshot.
        let memberCount: Int
        /// Warnings for the operator.
        let notices: [String]
        /// The members that a CORRUPT alarm names; 0 stands for any member.
        let corruptMembers: [UInt64]
        /// See `ImportVote.Contents.endHash`.
        let endHash: UInt64
        /// The part of `notices` about the entries at the end of the log that are omitted.
        let omissionNotices: [String]
        /// Whether writes are among those, which etcd may have acknowledged.
        let isDoubtful: Bool
        /// The time of the log's last v2 request, from which v2 TTLs count; 0 if it has none.
        let lastTime: Int64
    }

    func write(to file: String, as purpose: BackupFile.Purpose = .kept) throws(StorageError) -> Outcome {
        let identity = Identity(member: MemberID(log?.node ?? 0), cluster: ClusterID(log?.cluster ?? 0), origin: "etcd")
        var systemKeys = V2SystemKeys()
        var applied = LogPosition(
            index: Index(max(snapshot?.index ?? 0, database?.applied ?? 0)),
            term: Term(max(snapshot?.term ?? 0, database?.term ?? 0)))
        var notices = [String]()
        var endHash = UInt64(0)
        var end = LogEnd()
        var replay = try database.map { database throws(StorageError) in try EtcdLogReplay(database, log: log) }
        _ = try BackupFile.make(to: file, identity: identity, as: purpose) { (new: StateImport) throws(StorageError) in
            new.format = FormatVersion.second
            let keys = TreePath("/1")
            for (path, node) in snapshot?.store?.nodes ?? [] {
                if path.isBelow(keys) {
                    try new.add(node, at: TreePath(clean: Array(path.bytes.dropFirst(keys.bytes.count))))
                } else if path != keys {
                    systemKeys.add(node, at: path)
                }
            }
            try addMembersOfDatabase(to: &systemKeys)
            new.advance(toIndex: snapshot?.store?.index ?? 0)
            if let database {
                for lease in database.leases { new.grant(lease: lease.id, seconds: lease.seconds) }
                var keys = try database.keys()
                let bar: ByteProgress.Reading = ByteProgress.Reading("converting etcd's data", of: database.path)
                let bytesPerChange: Int = (FileOperations.size(database.path) ?? 0) / max(keys.count, 1)
                bar.show()
                while let key = try keys.next() {
                    try new.add(key)
                    bar.add(bytesPerChange)
                }
                new.advance(toRevision: keys.revision, compacted: keys.compacted)
            }
            if let log { end = try applyCommitted(log, to: new, &systemKeys, &replay, &applied) }
            let access = try systemKeys.access(v3: replay?.auth ?? V3AuthStore())
            new.set(access)
            let hasV2Keys = try !new.tree.table.children(of: .root).isEmpty
            notices = StricterRules.notices(about: access, hasV2Keys: hasV2Keys, hasV3Keys: new.revision > 1)
            endHash = Self.hash(revision: new.revision, auth: access.v3)
            try new.finish(at: applied)
        }
        var omissions = [String]()
        if let log, log.count > 0,
            let tail = UncommittedTail(committed: applied.index, last: Index(log.position(of: log.count - 1).index))
        {
            omissions.append(
                "\(tail): omitted, but acknowledged writes may be among them. To include those, start the etcd cluster, "
                    + "stop it with SIGTERM, and import again")
        }
        let alarms = replay?.alarms.raised ?? []
        if alarms.contains(where: { $0.kind == .noSpace }) {
            notices.append(
                "etcd's NOSPACE alarm is not imported; if it is raised again, raise or remove --quota-backend-bytes")
        }
        let member = log.map { systemKeys.member($0.node) }
        return Outcome(
            owner: log?.node, name: member?.name, peerURLs: member?.peerURLs ?? [], memberCount: systemKeys.memberCount,
            notices: omissions + notices, corruptMembers: alarms.filter { $0.kind == .corrupt }.map(\.member).sorted(),
            endHash: endHash, omissionNotices: omissions, isDoubtful: end.omitsWrites, lastTime: end.time)
    }

    private struct LogEnd {
        var time: Int64 = 0
        var omitsWrites: Bool = false
    }

    /// Applies the entries that are known to be committed, as etcd does at startup. etcd persists its v2 store only in
    /// snapshots, and its v3 store may lack the last writes before a crash.
    ///
    /// - Parameter applied: The last entry that either store contains. Advances as entries are applied.
    private func applyCommitted(
        _ log: EtcdWAL, to new: StateImport, _ systemKeys: inout V2SystemKeys, _ replay: inout EtcdLogReplay?,
        _ applied: inout LogPosition
    ) throws(StorageError) -> LogEnd {
        var end = LogEnd()
        let committed = commitsWholeLog ? .max : max(log.commit, applied.index.value)
        for offset in 0..<log.count {
            let position = log.position(of: offset)
            // A single voter commits an entry by persisting it.
            guard position.index <= committed || systemKeys.isOnlyVoter(log.node) else {
                end.omitsWrites = try hasWrites(in: log, from: offset)
                break
            }
            applied = LogPosition(
                index: max(applied.index, Index(position.index)), term: max(applied.term, Term(position.term)))
            let (index, effect) = try log.effect(of: offset)
            switch effect {
            case .v2(let command, let time):
                end.time = max(end.time, time)
                // Since version 3.5, etcd rejects a TTL update of a directory.
                if command.operation == .update, systemKeys.isVersion35OrLater, try new.isDirectory(command.path) {
                    continue
                }
                try new.apply(command, at: time)
            case .v2System(let commands):
                for command in commands where systemKeys.apply(command, at: new.tree.index) { new.skipIndex() }
            case .membership(let change):
                let commands = try commands(for: change, systemKeys)
                for command in commands where systemKeys.apply(command, at: new.tree.index) { new.skipIndex() }
            case .mvcc(let command):
                guard let database, index > database.applied else { continue }
                let requester = try log.requester(of: offset)
                try replay?.apply(command, by: requester, to: new)
            case .auth(let change):
                guard let database, index > database.applied else { continue }
                let requester = try log.requester(of: offset)
                try replay?.apply(change, by: requester, seed: "\(log.cluster)/\(position.term)/\(index)")
            case .alarm(let alarm, let isRaised):
                if let database, index > database.applied { replay?.alarms.set(alarm, isRaised: isRaised) }
            case .nothing: break
            }
        }
        return end
    }

    /// Returns the commands that make a membership change; none if etcd rejects it.
    private func commands(for change: MemberChange, _ systemKeys: V2SystemKeys) throws(StorageError) -> [Command] {
        // The limit on learners is a flag, so only the database shows whether a second one was accepted.
        if change.kind == .addLearner, let database, systemKeys.members.contains(where: \.isLearner),
            try !database.hasSeenMember(change.id)
        {
            return []
        }
        return systemKeys.commands(for: change)
    }

    /// Whether the entries from `start` on have more than the empty one of a new leader.
    ///
    /// - Throws: Rather than omit an entry that may have enabled authentication or revoked a permission.
    private func hasWrites(in log: EtcdWAL, from start: Int) throws(StorageError) -> Bool {
        var isFound = false
        for offset in start..<log.count {
            let (index, effect) = try log.effect(of: offset)
            switch effect {
            case .auth: break
            case .v2System(let commands) where commands.contains { $0.path.isBelow(TreePath("/2")) }: break
            case .nothing: continue
            case .v2, .v2System, .membership, .mvcc, .alarm:
                isFound = true
                continue
            }
            throw .rejected(
                "entry \(index) of etcd's WAL changes users or roles, and this member does not know whether it was committed: "
                    + "start the etcd cluster, stop it with SIGTERM, and import again")
        }
        return isFound
    }

    /// Summarizes the log of a data directory, without reading the keys.
    ///
    /// - Returns: The member's initial vote, and etcd's internal keys after the last entry.
    func survey() throws(StorageError) -> (vote: ImportVote, systemKeys: V2SystemKeys) {
        guard let log, let snapshot, log.node != 0 else {
            throw .rejected("etcd's WAL names no member, so that etcd never started; empty the data directory")
        }
        var systemKeys = V2SystemKeys()
        for (path, node) in snapshot.store?.nodes ?? [] where path.bytes.starts(with: "/0".utf8) {
            systemKeys.add(node, at: path)
        }
        try addMembersOfDatabase(to: &systemKeys)
        let committed = max(log.commit, snapshot.index, database?.applied ?? 0)
        var voterSets = [systemKeys.voters]
        var everyone = systemKeys.members
        for offset in 0..<log.count {
            let (index, effect) = try log.effect(of: offset)
            if case .v2System(let commands) = effect {
                for command in commands { _ = systemKeys.apply(command, at: 0) }
            }
            guard case .membership(let change) = effect else { continue }
            for command in try commands(for: change, systemKeys) { _ = systemKeys.apply(command, at: 0) }
            if index <= committed {
                voterSets = []
                everyone = []
            }
            voterSets.append(systemKeys.voters)
            everyone += systemKeys.members
        }
        let members = systemKeys.members
        var seen = Set<MemberID>()
        let peers = (members + everyone).filter { seen.insert($0.id).inserted }.map {
            ImportVote.Peer(id: $0.id.value, name: $0.name, peerURLs: $0.peerURLs)
        }
        let last = log.count > 0 ? log.position(of: log.count - 1) : logStart
        guard max(last.index, last.term, committed, log.term) < UInt64(Int64.max) / 2 else {
            throw .corrupted(
                file: "etcd's WAL", location: "its last entry", reason: "the index or term is out of range")
        }
        let summary = ImportVote.Log(
            lastTerm: last.term, lastIndex: last.index, committed: committed, applied: database?.applied ?? 0,
            term: log.term,
            voterSets: voterSets, peers: peers)
        return (
            ImportVote(cluster: log.cluster, member: log.node, log: summary, memberIDs: members.map(\.id.value)),
            systemKeys
        )
    }

    /// Hashes the revision, the users and the roles. Passwords are left out, because their salts may differ between
    /// members.
    private static func hash(revision: Int64, auth: V3AuthStore) -> UInt64 {
        var records = ["\(revision) \(auth.isEnabled)"]
        for user in auth.users { records += ["user \(user.name)"] + user.roles.map { "user \(user.name) \($0)" } }
        for role in auth.roles {
            records.append("role \(role.name)")
            records += role.grants.map { "role \(role.name) \($0.kind) \($0.range.start) \($0.range.end)" }
        }
        return Set(records).reduce(0) { $0 &+ StateHash.sum(of: Array($1.utf8)) }
    }
}
