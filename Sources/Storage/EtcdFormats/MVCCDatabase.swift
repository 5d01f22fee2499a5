import Auth
import EtcdProto
import MVCC
import StorageFiles

/// A reader for etcd's v3 database: `member/snap/db`, or a snapshot, which is a copy of that file.
package struct MVCCDatabase {
    private let file: BoltFile
    package var path: String { file.path }
    /// etcd's consistent index: the last log entry that is known to be applied to the database.
    package let applied: UInt64
    /// The term of that entry; 0 before etcd 3.5.
    package let term: UInt64
    /// True since etcd 3.6, where this file is the source of the membership and there are no v2 keys.
    package let hasStorageVersion: Bool
    package let auth: V3AuthStore
    package let alarms: Set<EtcdAlarm>
    package let leases: [(id: Int64, seconds: Int64)]

    /// Opens the database. Throws if a running etcd holds its lock.
    package init(_ path: String) throws(StorageError) {
        file = try BoltFile(path)
        applied = try file.value(of: "consistent_index", in: "meta")?.bigEndian(at: 0) ?? 0
        term = try file.value(of: "term", in: "meta")?.bigEndian(at: 0) ?? 0
        hasStorageVersion = try file.value(of: "storageVersion", in: "meta") != nil
        auth = try AuthBuckets.read(file)
        var pairs = try file.pairs(in: "alarm")
        var alarms = Set<EtcdAlarm>()
        while let pair = try pairs.next() {
            let stored: Etcdserverpb_AlarmMember = try decode(pair.key, of: path)
            if let alarm = EtcdAlarm(stored.alarm, member: stored.memberID) { alarms.insert(alarm) }
        }
        self.alarms = alarms
        pairs = try file.pairs(in: "lease")
        var leases: [(id: Int64, seconds: Int64)] = []
        while let pair = try pairs.next() {
            let lease: Etcdfiles_Lease = try decode(pair.value, of: path)
            leases.append((lease.id, lease.ttl))
        }
        self.leases = leases
    }

    /// Returns true if the database lists the ID as that of a current or a removed member.
    package func hasSeenMember(_ id: UInt64) throws(StorageError) -> Bool {
        let key = String(id, radix: 16)
        if try file.value(of: key, in: "members") != nil { return true }
        return try file.value(of: key, in: "members_removed") != nil
    }

    /// Returns each member's hexadecimal ID and its attributes as JSON.
    package func members() throws(StorageError) -> [(id: [UInt8], json: [UInt8])] {
        var pairs = try file.pairs(in: "members")
        var members = [(id: [UInt8], json: [UInt8])]()
        while let pair = try pairs.next() { members.append((Array(pair.key), Array(pair.value))) }
        return members
    }

    /// Returns the history. Finding the last change of each key takes a first pass over the file.
    package func keys() throws(StorageError) -> KeyIterator { try KeyIterator(file, leases: Set(leases.map(\.id))) }

    package func revisionHashes() throws(StorageError) -> RevisionHashes {
        try RevisionHashes(ChangeIterator(file), compacted: Self.compacted(in: file))
    }

    private static func compacted(in file: BoltFile) throws(StorageError) -> Int64 {
        try file.value(of: "scheduledCompactRev", in: "meta")?.bigEndian(at: 0) ?? 0
    }

    /// Iterates over the changes that no compaction has removed, in revision order. A deletion has version 0.
    package struct KeyIterator {
        /// The latest revision, even if it was a deletion.
        package private(set) var revision: Int64
        /// The compaction revision; 0 if the store was never compacted.
        package let compacted: Int64
        /// The number of changes in the file.
        package private(set) var count: Int = 0
        private var changes: ChangeIterator
        /// Only of the live keys whose lease is gone, because all keys may not fit in memory.
        private var latestChanges: [[UInt8]: ChangeIterator.ChangeKey] = [:]

        fileprivate init(_ file: BoltFile, leases: Set<Int64>) throws(StorageError) {
            compacted = try MVCCDatabase.compacted(in: file)
            // Compaction may have removed the latest change.
            revision = compacted
            changes = try ChangeIterator(file)
            while let (changeKey, change) = try changes.next() {
                let hasLostLease: Bool = !changeKey.isDeletion && change.lease != 0 && !leases.contains(change.lease)
                latestChanges[Array(change.key)] = hasLostLease ? changeKey : nil
                revision = max(revision, changeKey.revision)
                count += 1
            }
            guard 0...Int64.max / 2 ~= revision, compacted >= 0 else {
                throw .corrupted(
                    file: file.path, location: "bucket key", reason: "revision \(revision) is out of range")
            }
            changes = try ChangeIterator(file)
        }

        package mutating func next() throws(StorageError) -> KeyValue? {
            while let (changeKey, change) = try changes.next() {
                let key = Array(change.key)
                // The marker of a revision bump is not an event.
                if changeKey.isDeletion, key.isEmpty { continue }
                if changeKey.isDeletion { return KeyValue(key: key, modified: changeKey.revision) }
                // A live key must not refer to a lease that is gone, but an earlier state may.
                let hasLostLease = latestChanges[key] == changeKey
                return KeyValue(
                    key: key, value: Array(change.value), created: change.createRevision, modified: change.modRevision,
                    version: change.version, lease: hasLostLease ? 0 : change.lease)
            }
            return nil
        }
    }

    struct ChangeIterator {
        /// The bbolt key of a change: the revision, `_`, the sub-revision, and a trailing `t` for a tombstone.
        struct ChangeKey: Equatable {
            let revision: Int64
            let subRevision: Int64
            let isDeletion: Bool
        }

        private let path: String
        private var pairs: BoltFile.Cursor

        init(_ file: BoltFile) throws(StorageError) {
            path = file.path
            pairs = try file.pairs(in: "key")
        }

        mutating func next() throws(StorageError) -> (ChangeKey, Mvccpb_KeyValue)? {
            guard let pair = try pairs.next() else { return nil }
            guard let revision: Int64 = pair.key.bigEndian(at: 0), let subRevision: Int64 = pair.key.bigEndian(at: 9)
            else {
                throw .corrupted(
                    file: path, location: "bucket key",
                    reason: "a key of \(pair.key.count) bytes is not a valid revision")
            }
            // `etcdutl snapshot restore --bump-revision` writes an empty value, which only advances the revision.
            let isDeletion = pair.key.count > 17 || pair.value.isEmpty
            let change: Mvccpb_KeyValue = try decode(pair.value, of: path)
            let numbers = [change.createRevision, change.modRevision, change.version]
            guard isDeletion || numbers.allSatisfy({ 1...Int64.max / 2 ~= $0 }) else {
                throw .corrupted(
                    file: path, location: "bucket key, revision \(revision)",
                    reason: "a revision or version is out of range")
            }
            return (ChangeKey(revision: revision, subRevision: subRevision, isDeletion: isDeletion), change)
        }
    }
}
