import Algorithms

/// A sorted set of keys, stored in small chunks so that an insert moves only one chunk.
struct SortedKeys: Sendable {
    /// A key, whether it existed before the write buffer changed it, and its lease then.
    struct Element: Sendable {
        let key: KeyBytes
        let existed: Bool
        var lease: Int64 = 0
        /// How many of the buffer's changes precede the key's first.
        var offset = 0
    }

    /// Invariant: no chunk is empty, and keys are sorted within and across chunks.
    private var chunks: [[Element]] = []

    private static let maxChunkSize = 256

    struct Position {
        fileprivate var chunk: Int
        fileprivate var offset: Int
    }

    /// - Precondition: The key is not in the set.
    mutating func insert(_ element: Element) {
        guard !chunks.isEmpty else { return chunks.append([element]) }
        let position = start(at: element.key)
        let chunk = min(position.chunk, chunks.count - 1)
        let offset = position.chunk == chunk ? position.offset : chunks[chunk].count
        chunks[chunk].insert(element, at: offset)
        guard chunks[chunk].count > SortedKeys.maxChunkSize else { return }
        // For ascending inserts, as from logs and lists, the left chunk stays nearly full.
        let splitOffset = offset == chunks[chunk].count - 1 ? SortedKeys.maxChunkSize : SortedKeys.maxChunkSize / 2
        let rest = Array(chunks[chunk][splitOffset...])
        chunks[chunk].removeSubrange(splitOffset...)
        chunks.insert(rest, at: chunk + 1)
    }

    /// The position of the first key at or after `key`.
    func start(at key: KeyBytes) -> Position {
        let chunk = chunks.partitioningIndex { chunk in chunk.last.map { !($0.key < key) } ?? true }
        guard chunk < chunks.count else { return Position(chunk: chunk, offset: 0) }
        return Position(chunk: chunk, offset: chunks[chunk].partitioningIndex { !($0.key < key) })
    }

    func contains(_ key: KeyBytes) -> Bool { self[key] != nil }

    subscript(key: KeyBytes) -> Element? { element(at: start(at: key)).flatMap { $0.key == key ? $0 : nil } }

    func intersection(_ keys: Set<KeyBytes>) -> SortedKeys {
        keys.reduce(into: SortedKeys()) { result, key in if let element = self[key] { result.insert(element) } }
    }

    /// Nil at the end.
    func element(at position: Position) -> Element? {
        position.chunk < chunks.count ? chunks[position.chunk][position.offset] : nil
    }

    func advance(_ position: inout Position) {
        position.offset += 1
        if position.offset == chunks[position.chunk].count { position = Position(chunk: position.chunk + 1, offset: 0) }
    }
}
