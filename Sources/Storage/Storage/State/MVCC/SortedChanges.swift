import Algorithms
import MVCC

/// The changes of a write buffer, sorted by key and then by number, as in the memtable of a log-structured store.
///
/// They are stored in small chunks, so that an insert moves one chunk, and copies only that while a reader has a snapshot.
struct SortedChanges: Sendable {
    typealias Element = (number: Int64, change: MVCCChange)

    /// Invariant: no chunk is empty.
    private var chunks: [[Element]] = []
    private(set) var count = 0

    private static let maxChunkSize = 64

    /// - Precondition: `number` is the highest so far.
    mutating func insert(_ change: MVCCChange, number: Int64) {
        count += 1
        guard !chunks.isEmpty else { return chunks.append([(number, change)]) }
        let (chunk, offset) = boundary { change.key < $0.change.key }
        chunks[chunk].insert((number, change), at: offset)
        guard chunks[chunk].count == Self.maxChunkSize else { return }
        chunks.insert(Array(chunks[chunk].suffix(Self.maxChunkSize / 2)), at: chunk + 1)
        chunks[chunk].removeLast(Self.maxChunkSize / 2)
    }

    /// The position of the first element that `isAfter` a point in the order, or else the end of the last chunk.
    private func boundary(_ isAfter: (Element) -> Bool) -> (chunk: Int, offset: Int) {
        let chunk = min(chunks.partitioningIndex { isAfter($0[$0.count - 1]) }, chunks.count - 1)
        return (chunk, chunks[chunk].partitioningIndex(where: isAfter))
    }

    /// The first element after a point in the order.
    func first(where isAfter: (Element) -> Bool) -> Element? {
        if chunks.isEmpty { return nil }
        let (chunk, offset) = boundary(isAfter)
        return offset < chunks[chunk].count ? chunks[chunk][offset] : nil
    }

    /// The element that precedes `first(where:)`.
    func last(before isAfter: (Element) -> Bool) -> Element? {
        if chunks.isEmpty { return nil }
        let (chunk, offset) = boundary(isAfter)
        return offset > 0 ? chunks[chunk][offset - 1] : chunk > 0 ? chunks[chunk - 1].last : nil
    }

    /// The last change of a key that is visible at `point`.
    func last(of key: KeyBytes, at point: ReadPoint) -> Element? {
        let found = last { element in
            let order = element.change.key.order(against: key)
            return order > 0 || order == 0 && !point.sees(element.change.revision, change: element.number)
        }
        return found?.change.key == key ? found : nil
    }

    func forEach(in range: KeyRange, _ body: (MVCCChange) -> Void) {
        if chunks.isEmpty { return }
        let start = boundary { !($0.change.key < KeyBytes(range.start)) }
        for element in chunks[start.chunk...].joined().dropFirst(start.offset) {
            guard range.contains(element.change.key.bytes) else { return }
            body(element.change)
        }
    }
}
