import EtcdMessages
import Revisions

/// The database of etcd's v3 store: `member/snap/db`, or a snapshot, which is a copy of it.
package struct RevisionDatabase {
    private let file: BoltFile
    package var path: String { file.path }
    /// The last entry of the log that is known to be in it.
    package let applied: UInt64
    /// Whether only users with a password, or a certificate, were served.
    package let isProtected: Bool
    package let hasAlarms: Bool
    package let leases: [(id: Int64, seconds: Int64)]

    /// Refuses the database of a running etcd.
    package init(_ path: String) throws(EtcdFilesError) {
        file = try BoltFile(path)
        applied = try file.value(of: "consistent_index", in: "meta")?.bigEndian(at: 0) ?? 0
        isProtected = try file.value(of: "authEnabled", in: "auth")?.first == 1
        var alarms = try file.pairs(in: "alarm")
        hasAlarms = try alarms.next() != nil
        var pairs = try file.pairs(in: "lease")
        var leases: [(id: Int64, seconds: Int64)] = []
        while let pair = try pairs.next() {
            let lease: Etcdfiles_Lease = try decode(pair.value, of: path)
            leases.append((lease.id, lease.ttl))
        }
        self.leases = leases
    }

    /// True for a file that it can be.
    package static func isOne(_ path: String) -> Bool { BoltFile.isOne(path) }

    /// Each key as it is now. The file has all changes since the last compaction, in the order of their revisions; so it is read twice.
    package func keys() throws(EtcdFilesError) -> Keys { try Keys(file, leases: Set(leases.map(\.id))) }

    /// The live keys in revision order, ending with every change of the newest revision. A deletion has version 0.
    ///
    /// An imported store is compacted at its newest revision, and a watch that starts there must still get all events of it.
    package struct Keys {
        /// The newest, also when its key is gone.
        package private(set) var revision: Int64
        private var changes: Changes
        private var newest: [[UInt8]: Changes.Place] = [:]
        private let leases: Set<Int64>

        fileprivate init(_ file: BoltFile, leases: Set<Int64>) throws(EtcdFilesError) {
            // A compaction may have taken the last change of all.
            revision = try file.value(of: "scheduledCompactRev", in: "meta")?.bigEndian(at: 0) ?? 0
            self.leases = leases
            changes = try Changes(file)
            while let (place, change) = try changes.next() {
                newest[Array(change.key)] = place.isDeletion ? nil : place
                revision = max(revision, place.revision)
            }
            guard 0...Int64.max / 2 ~= revision else { throw .damaged(file: file.path, place: "bucket key", reason: "revision \(revision) is none") }
            changes = try Changes(file)
        }

        package mutating func next() throws(EtcdFilesError) -> KeyValue? {
            while let (place, change) = try changes.next() {
                let key = Array(change.key)
                guard newest[key] == place || place.revision == revision else { continue }
                // The mark of a bumped revision is no event.
                if place.isDeletion, key.isEmpty { continue }
                if place.isDeletion { return KeyValue(key: key, modified: revision) }
                return KeyValue(
                    key: key, value: Array(change.value), created: change.createRevision, modified: change.modRevision, version: change.version,
                    lease: leases.contains(change.lease) ? change.lease : 0)
            }
            return nil
        }
    }

    fileprivate struct Changes {
        /// The key of a change in the file: revision, `_`, number within the revision, and `t` behind a deletion.
        struct Place: Equatable {
            let revision: Int64
            let number: Int64
            let isDeletion: Bool
        }

        private let path: String
        private var pairs: BoltFile.Pairs

        init(_ file: BoltFile) throws(EtcdFilesError) { (path, pairs) = (file.path, try file.pairs(in: "key")) }

        mutating func next() throws(EtcdFilesError) -> (Place, Mvccpb_KeyValue)? {
            guard let pair = try pairs.next() else { return nil }
            guard let revision: Int64 = pair.key.bigEndian(at: 0), let number: Int64 = pair.key.bigEndian(at: 9) else {
                throw .damaged(file: path, place: "bucket key", reason: "a key of \(pair.key.count) bytes is no revision")
            }
            // `etcdutl snapshot restore --bump-revision` writes an empty value, which only moves the revision.
            let isDeletion = pair.key.count > 17 || pair.value.isEmpty
            let change: Mvccpb_KeyValue = try decode(pair.value, of: path)
            let numbers = [change.createRevision, change.modRevision, change.version]
            guard isDeletion || numbers.allSatisfy({ 1...Int64.max / 2 ~= $0 }) else {
                throw .damaged(file: path, place: "bucket key, revision \(revision)", reason: "a number is out of range")
            }
            return (Place(revision: revision, number: number, isDeletion: isDeletion), change)
        }
    }
}
