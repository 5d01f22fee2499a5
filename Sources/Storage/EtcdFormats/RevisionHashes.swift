import EtcdProto
import StorageFiles
import V2Store

/// Hashes of an etcd database at each of its revisions. Unlike etcd's HashKV, they can be compared between members that
/// have compacted to different revisions.
package struct RevisionHashes {
    package struct Sums: Codable, Equatable, Sendable {
        /// Covers the keys that exist at the revision.
        package var keys: UInt64
        /// Covers the stored changes up to the revision. Only the difference between two revisions is comparable.
        package var changes: UInt64

        package init(keys: UInt64 = 0, changes: UInt64 = 0) {
            self.keys = keys
            self.changes = changes
        }
    }

    package private(set) var compacted: Int64 = 0
    private var steps: [(revision: Int64, sums: Sums)] = []

    package var latest: Int64 { max(compacted, steps.last?.revision ?? 0) }

    /// The hashes of an empty store.
    package init() {}

    init(_ changes: MVCCDatabase.ChangeIterator, compacted: Int64) throws(StorageError) {
        self.compacted = compacted
        var changes = changes
        var sums = Sums()
        var live = [UInt64: UInt64]()
        while let (position, change) = try changes.next() {
            let key = Array(change.key)
            var hash = StateHash()
            hash.add(
                key: key, created: change.createRevision,
                modified: position.isDeletion ? position.revision : change.modRevision,
                version: change.version, lease: change.lease, valueSum: StateHash.sum(of: Array(change.value)))
            let current = position.isDeletion ? 0 : hash.low
            sums.keys &+= current &- (live.updateValue(current, forKey: StateHash.sum(of: key)) ?? 0)
            sums.changes &+= hash.low
            let revision = max(position.revision, compacted)
            if steps.last?.revision == revision { steps.removeLast() }
            steps.append((revision, sums))
        }
    }

    /// Nil for a compacted or future revision.
    package func sums(at revision: Int64) -> Sums? {
        guard (compacted...latest).contains(revision) else { return nil }
        return steps.last { $0.revision <= revision }?.sums ?? Sums()
    }
}
