import Revisions
import SQLite

/// The store with revisions of a backup that was proven, from front to back, for whoever takes all of it elsewhere.
package struct KeptRevisions {
    package let leases: [(id: Int64, seconds: Int64)]
    package let newest: Int64
    /// What was before this revision may not be read any more.
    package let compacted: Int64
    private let rows: RevisionRows

    /// - Throws: `refused` when the backup was made before there was such a store.
    package init(backup path: String) throws(StorageError) {
        let reader = try TreeReader(path: path, as: .immutable)
        guard let rows = reader.revisions else { throw .refused("\(path) was made by a version without the v3 API: there are no keys of it") }
        self.rows = rows
        let revisions = try reader.state().revisions
        (newest, compacted) = (revisions.current, revisions.compacted)
        leases = try storing { () throws(SQLiteError) in try rows.leases() }.map { ($0.key, $0.value) }
    }

    /// Every change that was not compacted, in the order in which they were made; of a deletion only `key` and `modified` say something.
    package func changes(_ body: (_ state: KeyValue, _ isDeletion: Bool) throws(StorageError) -> Void) throws(StorageError) {
        var failure: StorageError?
        try storing { () throws(SQLiteError) in
            try rows.changes(from: 0) { row, state in
                do throws(StorageError) { try body(state(), row.version == 0) } catch { failure = error }
                return failure == nil
            }
        }
        if let failure { throw failure }
    }
}
