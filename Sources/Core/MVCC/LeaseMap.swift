import Algorithms

/// A map from lease IDs to values, ordered by ID: a sorted array in chunks.
///
/// With a million leases a `Dictionary` takes twice the memory, is slow to fill, and stalls its thread whenever it
/// grows. Here IDs in ascending order are appended, and a change moves at most one chunk. A copy shares the chunks that
/// neither side changes.
///
/// Other modules specialise the inlinable members only if the type itself is usable from inline code.
@usableFromInline
package struct LeaseMap<Value: Sendable>: Sendable {
    @usableFromInline package typealias Element = (id: Int64, value: Value)

    /// None is empty.
    @usableFromInline var chunks: [[Element]] = []
    /// The lowest ID that each chunk is responsible for, in ascending order. The first is `Int64.min`.
    @usableFromInline var starts: [Int64] = []
    @usableFromInline var storedCount = 0

    @inlinable static var maxChunkCount: Int { 256 }

    @inlinable package init() {}

    @inlinable package var count: Int { storedCount }
    @inlinable package var isEmpty: Bool { storedCount == 0 }
    /// In the order of their IDs.
    @inlinable package var elements: FlattenSequence<[[Element]]> { chunks.joined() }

    @inlinable package subscript(id: Int64) -> Value? {
        get {
            let (chunk, offset, isFound) = position(of: id)
            return isFound ? chunks[chunk][offset].value : nil
        }
        set {
            let (chunk, offset, isFound) = position(of: id)
            switch (newValue, isFound) {
            case (let value?, true): chunks[chunk][offset].value = value
            case (let value?, false): insert((id, value), chunk, offset)
            case (nil, true): remove(chunk, offset)
            case (nil, false): break
            }
        }
    }

    /// Where `id` is, or belongs.
    @inlinable func position(of id: Int64) -> (chunk: Int, offset: Int, isFound: Bool) {
        guard let last = chunks.indices.last else { return (0, 0, false) }
        if chunks[last][chunks[last].count - 1].id < id { return (last, chunks[last].count, false) }
        let chunk = starts.partitioningIndex { $0 > id } - 1
        let elements = chunks[chunk]
        let offset = elements.partitioningIndex { $0.id >= id }
        return (chunk, offset, offset < elements.count && elements[offset].id == id)
    }

    @inlinable mutating func insert(_ element: Element, _ chunk: Int, _ offset: Int) {
        storedCount += 1
        if chunks.isEmpty {
            chunks = [[element]]
            starts = [.min]
        } else if chunks[chunk].count < Self.maxChunkCount {
            chunks[chunk].insert(element, at: offset)
        } else if chunk == chunks.count - 1, offset == Self.maxChunkCount {
            // Ascending IDs leave full chunks.
            chunks.append([element])
            starts.append(element.id)
        } else {
            var all = chunks[chunk]
            all.insert(element, at: offset)
            let half = all.count / 2
            chunks.replaceSubrange(chunk...chunk, with: [Array(all[..<half]), Array(all[half...])])
            starts.insert(all[half].id, at: chunk + 1)
        }
    }

    @inlinable mutating func remove(_ chunk: Int, _ offset: Int) {
        storedCount -= 1
        chunks[chunk].remove(at: offset)
        if chunks[chunk].isEmpty {
            chunks.remove(at: chunk)
            starts.remove(at: chunk)
            if !starts.isEmpty { starts[0] = .min }
        } else if chunks[chunk].count < chunks[chunk].capacity / 8 {
            // A few long leases must not keep the memory of the many short ones around them.
            chunks[chunk] = chunks[chunk].map { $0 }
        }
    }
}
