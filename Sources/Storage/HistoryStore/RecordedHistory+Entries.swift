import History
import StorageFiles

/// The changes that one entry made. A range deletion may have millions, so only the first ones are kept.
package struct EntryChanges: Sendable {
    package private(set) var first: [KeyChange] = []
    package private(set) var count = 0
    private var bytes = 0

    package init() {}

    mutating func append(_ change: KeyChange) {
        let limit = PageLimit()
        count += 1
        guard first.count < limit.items, bytes < limit.bytes else { return }
        first.append(change)
        bytes += change.bytes
    }
}

extension RecordedHistory {
    /// Visits the entries after `start` and up to `end` with their changes, until `body` returns false.
    ///
    /// - Parameter keys: Disjoint selections of the changes to read; nil reads all.
    package func visitEntries(
        after start: UInt64, upTo end: UInt64, changesOf keys: [KeySelection]?, _ body: (RecordedEntry, EntryChanges) -> Bool
    ) throws(HistoryError) {
        try visitSegments(after: start, upTo: end) { (segment, start, end) throws(StorageError) in
            var selected: [Int64] = []
            for selection in keys ?? [] { selected += try segment.changeNumbers(of: selection, after: start, upTo: end) }
            let all = stride(from: try segment.lastChange(upTo: start), to: try segment.lastChange(upTo: end), by: 1)
            let numbers =
                keys == nil ? AnyIterator(all.lazy.map { $0 + 1 }.makeIterator()) : AnyIterator(selected.sorted().makeIterator())
            var (next, index) = (try numbers.next().map(segment.change), start)
            while index < end {
                for recorded in try segment.entries(after: index, upTo: end) {
                    index += 1
                    var changes = EntryChanges()
                    while let change = next, change.index <= index {
                        changes.append(change)
                        next = try numbers.next().map(segment.change)
                    }
                    guard body(recorded, changes) else { return false }
                }
            }
            return true
        }
    }
}
