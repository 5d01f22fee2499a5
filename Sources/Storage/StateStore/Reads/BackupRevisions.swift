import Auth
import History
import MVCC
import SQLite
import StorageFiles

/// Sequential access to the MVCC store of a verified backup, for exporting or hashing it.
package struct BackupRevisions {
    package let leases: [(id: Int64, seconds: Int64)]
    package let latestRevision: Int64
    /// The compaction revision; earlier revisions cannot be read.
    package let compacted: Int64
    /// The users and roles of both APIs.
    package let access: AuthStores
    package let hasV2Keys: Bool
    private let rows: MVCCReader

    package init(backup path: String) throws(StorageError) {
        let reader = try StateReader(path: path, as: .immutable)
        rows = reader.mvcc
        access = try reader.access()
        hasV2Keys = try reader.connection.integer("SELECT 1 FROM nodes LIMIT 1") != nil
        let revisions = try reader.state().revisions
        // etcd can represent skipped revisions only as compacted ones.
        latestRevision = revisions.current
        compacted = max(revisions.compacted, revisions.skipped.upperBound)
        leases = try reader.leaseTTLs().map { ($0.key, $0.value) }
    }

    /// Visits the keys of an uncompacted revision in order.
    package func forEachKey(at revision: Int64, _ body: (KeyValue) -> Void) throws(StorageError) {
        let empty = BufferSnapshot(
            BufferSnapshot.Unsorted(
                active: SharedChanges(), storedRevision: latestRevision, latestRevision: latestRevision,
                pageCounts: PageCountCache())
        )
        let view = MergedView(empty, rows, stored: try rows.counters())
        _ = try view.scan(KeySelection(.v3, prefix: []).range, at: revision, isDescending: false, withValues: true) {
            body(KeyValue(copying: $0))
            return true
        }
    }

    /// Visits every uncompacted change in order. For a deletion, only `key` and `modified` are meaningful.
    package func forEachChange(_ body: (_ state: KeyValue, _ isDeletion: Bool) throws(StorageError) -> Void)
        throws(StorageError)
    {
        try rows.changes(from: 0) { (row, state) throws(StorageError) in
            try body(state(), row.version == 0)
            return true
        }
    }
}
