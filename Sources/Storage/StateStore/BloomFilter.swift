import V2Store

/// A blocked Bloom filter (Putze, Sanders, Singler: *Cache-, Hash- and Space-Efficient Bloom Filters*, 2007). Each key
/// sets one bit in each of the eight words of one block, so a lookup touches one CPU cache line per segment.
///
/// A filter cannot be rehashed, so it grows by adding segments, each four times as large as the previous one.
package struct BloomFilter {
    private typealias Block = SIMD8<UInt32>

    private struct Segment {
        var blocks: [Block]
        /// The number of keys that can still be inserted.
        var remainingKeys: Int

        init(keys: Int) {
            blocks = Array(repeating: .zero, count: keys * BloomFilter.bitsPerKey / 256)
            remainingKeys = keys
        }
    }

    /// Only the last segment has capacity left.
    private var segments: [Segment] = []

    /// Gives one false positive in a few hundred lookups.
    private static let bitsPerKey = 12
    private static let firstSegmentKeys = 1 << 13
    private let maxSegments: Int

    /// - Parameter maxSegments: Five segments hold 2,800,000 keys in 4 MB, and seven 44,700,000 in 67 MB.
    package init(maxSegments: Int = 5) { self.maxSegments = maxSegments }

    /// The number of inserted keys.
    package private(set) var count = 0
    package var segmentCount: Int { segments.count }
    /// Whether the next key needs another segment.
    package var mustGrow: Bool { segments.last?.remainingKeys ?? 0 == 0 }
    package var isFull: Bool { segments.count == maxSegments && mustGrow }

    /// - Precondition: The filter is not full.
    package mutating func insert(_ key: [UInt8]) {
        if mustGrow {
            segments.append(Segment(keys: Self.firstSegmentKeys << (2 * segments.count)))
        }
        let hash = StateHash.sum(of: key)
        let last = segments.count - 1
        segments[last].blocks[Self.blockIndex(of: hash, among: segments[last].blocks.count)] |= Self.bits(of: hash)
        segments[last].remainingKeys -= 1
        count += 1
    }

    package func mayContain(_ key: [UInt8]) -> Bool {
        if segments.isEmpty { return false }
        let hash = StateHash.sum(of: key)
        let bits = Self.bits(of: hash)
        return segments.contains { $0.blocks[Self.blockIndex(of: hash, among: $0.blocks.count)] & bits == bits }
    }

    /// Selects the block with the upper half of the hash.
    private static func blockIndex(of hash: UInt64, among count: Int) -> Int {
        Int(((hash >> 32) * UInt64(count)) >> 32)
    }

    /// Multiplies the lower half of the hash by eight odd numbers; the top five bits of each product select the bit in
    /// one word.
    private static func bits(of hash: UInt64) -> Block {
        Block(repeating: 1) &<< ((Block(repeating: UInt32(truncatingIfNeeded: hash)) &* factors) &>> 27)
    }

    private static let factors = Block(
        0x9E37_79B1, 0x85EB_CA77, 0xC2B2_AE3D, 0x27D4_EB2F, 0x1656_67B1, 0xCC9E_2D51, 0x1B87_3593, 0xE654_6B65)
}
