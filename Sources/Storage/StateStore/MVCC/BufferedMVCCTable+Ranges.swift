import MVCC
import SQLite
import StorageFiles

/// Ranges and old revisions, which this thread reads through a `MergedView` as the read pools do.
extension BufferedMVCCTable {
    func withView<Value>(_ body: (MergedView) throws(StorageError) -> Value) throws(StorageError) -> Value {
        let (value, counts) = try reader.withSnapshot { () throws(StorageError) in
            let view = MergedView(snapshot(), rows, stored: try rows.counters())
            return (try body(view), view.counts)
        }
        learn(counts)
        return value
    }

    package func scan(
        _ range: KeyRange, at revision: Int64?, isDescending: Bool, withValues: Bool, _ body: (BorrowedKeyValue) -> Bool
    ) throws(StorageError) -> KeyRange? {
        try withView { (view) throws(StorageError) in
            try view.scan(range, at: revision, isDescending: isDescending, withValues: withValues, body)
        }
    }

    package func countSome(in range: KeyRange, at revision: Int64?) throws(StorageError) -> (count: Int64, rest: [KeyRange]) {
        try withView { (view) throws(StorageError) in try view.countSome(in: range, at: revision) }
    }

    /// The number of the last change at or before `revision`.
    func lastChange(upTo revision: Int64) throws(StorageError) -> Int64 {
        if let change = active.lastChange(upTo: revision) ?? frozen?.lastChange(upTo: revision) { return change }
        let stored = (frozen?.first ?? active.first) - 1
        if revision >= storedRevision { return stored }
        return try rows.lastChange(upTo: revision, among: stored)
    }
}
