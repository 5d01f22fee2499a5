import Keyspace

/// A set of keys that only says "certainly not" or "maybe": a Bloom filter in blocks (Putze, Sanders, Singler: *Cache-, Hash- and Space-Efficient
/// Bloom Filters*, 2007). Each key sets one bit in each of the eight words of one block, so that an answer costs one line of the processor's cache.
///
/// It grows by parts, each four times as large as the one before, since what is in it cannot be read out again.
package struct KeyFilter {
    private typealias Block = SIMD8<UInt32>

    private struct Part {
        var blocks: [Block]
        /// How many more keys it takes.
        var room: Int

        init(keys: Int) {
            blocks = Array(repeating: .zero, count: keys * KeyFilter.bitsEach / 256)
            room = keys
        }
    }

    /// Only the last one has room.
    private var parts: [Part] = []

    /// With so many, one "maybe" in some hundred is wrong.
    private static let bitsEach = 12
    private static let firstKeys = 1 << 13
    private let partsMax: Int

    /// - Parameter partsMax: five have room for 2,800,000 keys, and come to 4 MB.
    package init(partsMax: Int = 5) { self.partsMax = partsMax }

    package var isFull: Bool { parts.count == partsMax && parts.last?.room == 0 }

    /// - Precondition: it is not full.
    package mutating func insert(_ key: [UInt8]) {
        if parts.last?.room ?? 0 == 0 { parts.append(Part(keys: Self.firstKeys << (2 * parts.count))) }
        let hash = StateHash.sum(of: key)
        let last = parts.count - 1
        parts[last].blocks[Self.place(of: hash, among: parts[last].blocks.count)] |= Self.bits(of: hash)
        parts[last].room -= 1
    }

    package func mayContain(_ key: [UInt8]) -> Bool {
        if parts.isEmpty { return false }
        let hash = StateHash.sum(of: key)
        let bits = Self.bits(of: hash)
        return parts.contains { $0.blocks[Self.place(of: hash, among: $0.blocks.count)] & bits == bits }
    }

    /// From the upper half of the hash.
    private static func place(of hash: UInt64, among count: Int) -> Int { Int(((hash >> 32) * UInt64(count)) >> 32) }

    /// From the lower half: the first five bits of its products with eight odd numbers say which bit of each word.
    private static func bits(of hash: UInt64) -> Block {
        Block(repeating: 1) &<< ((Block(repeating: UInt32(truncatingIfNeeded: hash)) &* factors) &>> 27)
    }

    private static let factors = Block(
        0x9E37_79B1, 0x85EB_CA77, 0xC2B2_AE3D, 0x27D4_EB2F, 0x1656_67B1, 0xCC9E_2D51, 0x1B87_3593, 0xE654_6B65)
}
