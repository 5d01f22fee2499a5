import Algorithms
import MVCC

/// The changes of a write buffer, sorted by key and then by number, as in the memtable of a log-structured store.
///
/// They are stored in small chunks, so that an insert moves one chunk, and copies only that while a reader has a
/// snapshot.
struct SortedChanges: Sendable {
    /// Not a tuple, which Swift copies through its run-time metadata.
    struct Element {
        let number: Int64
        let change: MVCCChange
    }

    private typealias Position = (chunk: Int, offset: Int)

    /// Invariant: no chunk is empty.
    private var chunks: [[Element]] = []

    private static let maxChunkSize = 64

    /// - Precondition: The element's number is the highest so far.
    mutating func insert(_ element: Element) {
        guard !chunks.isEmpty else { return chunks.append([element]) }
        let (chunk, offset) = boundary { element.change.key < $0.change.key }
        chunks[chunk].insert(element, at: offset)
        guard chunks[chunk].count == Self.maxChunkSize else { return }
        chunks.insert(Array(chunks[chunk].suffix(Self.maxChunkSize / 2)), at: chunk + 1)
        chunks[chunk].removeLast(Self.maxChunkSize / 2)
    }

    /// The position of the first element that `isAfter` a point in the order, or else the end of the last chunk.
    private func boundary(_ isAfter: (Element) -> Bool) -> Position {
        let chunk = min(chunks.partitioningIndex { isAfter($0[$0.count - 1]) }, chunks.count - 1)
        return (chunk, chunks[chunk].partitioningIndex(where: isAfter))
    }

    private subscript(position: Position) -> Element? {
        chunks.indices.contains(position.chunk) ? chunks[position.chunk][position.offset] : nil
    }

    private func position(after position: Position, isDescending: Bool) -> Position {
        let (chunk, offset) = position
        if !isDescending { return offset + 1 < chunks[chunk].count ? (chunk, offset + 1) : (chunk + 1, 0) }
        return offset > 0 ? (chunk, offset - 1) : (chunk - 1, chunk > 0 ? chunks[chunk - 1].count - 1 : 0)
    }

    /// The position of the first element that `isAfter` a point in the order, or of the one before it if
    /// `isDescending`.
    private func seek(isDescending: Bool, _ isAfter: (Element) -> Bool) -> Position {
        if chunks.isEmpty { return (0, 0) }
        let (chunk, offset) = boundary(isAfter)
        return position(after: (chunk, isDescending ? offset : offset - 1), isDescending: isDescending)
    }

    /// The last change of a key that is visible at `point`.
    func last(of key: KeyBytes, at point: ReadPoint) -> Element? {
        let position = seek(isDescending: true) { element in
            let order = element.change.key.order(against: key)
            return order > 0 || order == 0 && !point.sees(element.change.revision, change: element.number)
        }
        return self[position].flatMap { $0.change.key == key ? $0 : nil }
    }

    func forEach(in range: KeyRange, _ body: (MVCCChange) -> Void) {
        if chunks.isEmpty { return }
        let start = boundary { !($0.change.key < KeyBytes(range.start)) }
        for element in chunks[start.chunk...].joined().dropFirst(start.offset) {
            guard range.contains(element.change.key.bytes) else { return }
            body(element.change)
        }
    }

    /// Iterates over the changed keys of a range.
    struct Cursor {
        /// Nil at the end.
        private(set) var key: KeyBytes?
        private let changes: SortedChanges
        private let range: KeyRange
        private let isDescending: Bool
        private var position: Position = (0, 0)

        init(_ changes: SortedChanges, _ range: KeyRange, isDescending: Bool) {
            self.changes = changes
            self.range = range
            self.isDescending = isDescending
            let bound = (isDescending ? range.upperBound : range.start).map(KeyBytes.init)
            move(
                to: changes.seek(isDescending: isDescending) { element in
                    bound.map { element.change.key >= $0 } ?? false
                })
        }

        /// Moves past `key`, and returns its last change that is visible at `point`.
        mutating func next(at point: ReadPoint) -> Element? {
            guard let passed = key, let element = changes[position] else { return nil }
            move(to: changes.position(after: position, isDescending: isDescending))
            guard key == passed else {
                return point.sees(element.change.revision, change: element.number) ? element : nil
            }
            // One key may have thousands of changes.
            move(
                to: changes.seek(isDescending: isDescending) {
                    isDescending ? $0.change.key >= passed : $0.change.key > passed
                })
            return changes.last(of: passed, at: point)
        }

        private mutating func move(to new: Position) {
            position = new
            key = changes[new]?.change.key
            if let found = key, !range.contains(found.bytes) { key = nil }
        }
    }
}
