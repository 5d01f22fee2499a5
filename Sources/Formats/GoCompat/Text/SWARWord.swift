/// Eight bytes in one word, tested in parallel (SWAR, SIMD within a register). Values are long and special bytes in
/// them are rare.
///
/// Each test returns a mask in which only the high bit of each byte is significant. Masks are combined with `|` and
/// checked once. Bytes after the first match may be false positives.
@usableFromInline
package struct SWARWord {
    @usableFromInline
    let word: UInt64

    @inlinable
    init(_ word: UInt64) { self.word = word }

    @inlinable
    static func broadcast(_ byte: UInt8) -> UInt64 { UInt64(byte) &* 0x0101_0101_0101_0101 }

    /// - Parameter ignored: Bits that are excluded from the comparison.
    @inlinable
    package func mask(of byte: UInt8, ignoring ignored: UInt8 = 0) -> UInt64 {
        // A matching byte becomes 0, and 0 is the only byte in which subtracting 1 sets a high bit that was clear.
        let difference = (word | Self.broadcast(ignored)) ^ Self.broadcast(byte | ignored)
        return (difference &- Self.broadcast(1)) & ~difference
    }

    /// - Precondition: `byte` is at most 0x80.
    @inlinable
    package func mask(below byte: UInt8) -> UInt64 { (word &- Self.broadcast(byte)) & ~word }

    /// Marks the bytes from 0x80 up, which belong to multi-byte UTF-8 sequences.
    @inlinable
    package var nonASCIIMask: UInt64 { word }
}

extension Span<UInt8> {
    /// Advances from `index` in steps of eight bytes while the mask has no match. The caller checks the following bytes
    /// one by one.
    @inlinable
    @inline(__always)
    package func skip(from index: Int, mask: (SWARWord) -> UInt64) -> Int {
        let text = bytes
        var index = index
        while text.byteCount - index >= 8,
            mask(SWARWord(text.unsafeLoadUnaligned(fromByteOffset: index, as: UInt64.self))) & 0x8080_8080_8080_8080
                == 0
        {
            index += 8
        }
        return index
    }
}
