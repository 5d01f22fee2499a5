import GoCompat
import History
import Kubernetes
import OperatorText
import Presentation

/// The page's queries for lists of changes.
struct ChangeQueries {
    /// A change, and the number of selected changes that its entry made before it.
    typealias Numbered = (change: KeyChange, offset: Int)

    private static let limit = PageLimit(items: 50, bytes: 8 << 20)
    /// A filtered list returns after this many pages of differences, and the page offers to continue it.
    private static let maxPages = 20
    /// A list also returns after it has folded this many heartbeats of nodes, each of which must be decoded.
    private static let maxFolded = 450

    let scope: UIScope

    /// The changes of a prefix up to the moment, or all of those of a key, newest first.
    ///
    /// - Parameter cursor: `INDEX.OFFSET` of the oldest change that the page has.
    func history(from cursor: String?) throws(HistoryError) -> JSONValue {
        let numbers = cursor?.split(separator: ".").compactMap { UInt64($0) } ?? []
        let end = numbers.first ?? (scope.isPrefix ? scope.index : scope.window.upperBound)
        // One more than a page shows whether there is another.
        let count = Self.limit.items + 1 + (scope.layout == nil ? 0 : Self.maxFolded)
        let found = try newestChanges(upTo: end, offset: Int(clamping: numbers.last ?? .max), limit: count)
        var rows = [JSONValue]()
        var used = 0
        for (change, _) in found.prefix(count - 1) where rows.count < Self.limit.items {
            let difference = KeyDifference(before: change.before, last: change)
            if !scope.folds(difference) {
                rows.append(row(difference, scope.layout == nil ? change.action.name : difference.kind))
            }
            used += 1
        }
        let isComplete = used == found.count && found.reduce(0) { $0 + $1.change.bytes } < Self.limit.bytes
        let next = isComplete ? nil : found.prefix(used).last.map { JSONValue("\($0.change.index).\($0.offset)") }
        return UIScope.page(rows, next: next)
    }

    /// Returns the last changes before the one at `end` and `offset`, newest first. It returns fewer than `limit` only
    /// if there are no more, or if they fill a page.
    func newestChanges(upTo end: UInt64, offset: Int = .max, limit: Int) throws(HistoryError) -> [Numbered] {
        var found = [Numbered]()
        var bytes = 0
        try scope.changes.visitChangesBackwards(of: scope.keys, after: min(scope.window.lowerBound, end), upTo: end) {
            change, place in
            guard change.index < end || place.skip < offset else { return true }
            found.append((change, place.skip))
            bytes += change.bytes
            return found.count < limit && bytes < Self.limit.bytes
        }
        return found
    }

    /// The differences between the moment and the end of its window.
    func differences(from start: [UInt8]?) throws(HistoryError) -> JSONValue {
        try page(after: scope.index, upTo: scope.window.upperBound, from: start) {
            $0.isUnchanged ? nil : ($0, $0.kind)
        }
    }

    /// The keys whose last change in the window removed them.
    func deletedKeys(from start: [UInt8]?) throws(HistoryError) -> JSONValue {
        try page(after: scope.window.lowerBound, upTo: scope.window.upperBound, from: start) {
            $0.after == nil ? (KeyDifference(before: $0.last.before, last: $0.last), $0.last.action.name) : nil
        }
    }

    private func page(
        after first: UInt64, upTo last: UInt64, from start: [UInt8]?,
        _ select: (KeyDifference) -> (KeyDifference, String)?
    )
        throws(HistoryError) -> JSONValue
    {
        var rows = [JSONValue]()
        var bytes = 0
        var folded = 0
        var next = start ?? [] as [UInt8]?
        for _ in 0..<Self.maxPages {
            guard let key = next else { break }
            let page = try scope.changes.differences(
                of: scope.keys.resuming(at: key), after: first, upTo: last, limit: PageLimit())
            for difference in page.differences {
                if rows.count == Self.limit.items || bytes >= Self.limit.bytes || folded == Self.maxFolded {
                    return UIScope.page(rows, next: UIQuery.encode(difference.key))
                }
                guard let (shown, label) = select(difference) else { continue }
                if scope.folds(shown) { folded += 1 } else { rows.append(row(shown, label)) }
                bytes += difference.bytes
            }
            next = page.next
        }
        return UIScope.page(rows, next: next.map(UIQuery.encode))
    }

    private func row(_ difference: KeyDifference, _ label: String) -> JSONValue {
        let change = difference.last
        let transition = Transition(
            from: difference.before, to: difference.after, of: change.key, options: scope.options)
        let object: ObjectMetadata? = (difference.after ?? difference.before).flatMap { ObjectMetadata($0.value) }
        let summary: String = (scope.layout == nil ? nil : object?.summary) ?? transition.summary
        let isDirectory = (change.after ?? change.before)?.isDirectory == true
        return [
            "key": scope.item(change.key, isDirectory: isDirectory), "kind": difference.kind, "label": label,
            "index": change.index, "position": scope.describe(index: change.index, revision: change.revision),
            "time": TimeText.json(change.time), "author": change.author, "summary": summary, "diff": transition.diff,
        ]
    }
}
