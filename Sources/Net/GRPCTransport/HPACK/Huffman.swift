/// Decoder for HPACK's Huffman code (RFC 7541, Appendix B). The code is canonical, so the code lengths determine it.
struct Huffman {
    static let code = Huffman()

    /// The code length in bits of each byte value, and of EOS, which must not appear in the input.
    private static let lengths: [UInt8] = [
        13, 23, 28, 28, 28, 28, 28, 28, 28, 24, 30, 28, 28, 30, 28, 28, 28, 28, 28, 28, 28, 28, 30, 28, 28, 28, 28, 28, 28, 28,
        28, 28,
        6, 10, 10, 12, 13, 6, 8, 11, 10, 10, 8, 11, 8, 6, 6, 6, 5, 5, 5, 6, 6, 6, 6, 6, 6, 6, 7, 8, 15, 6, 12, 10,
        13, 6, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 8, 7, 8, 13, 19, 13, 14, 6,
        15, 5, 6, 5, 6, 5, 6, 6, 6, 5, 7, 7, 6, 6, 6, 5, 6, 7, 6, 5, 5, 6, 7, 7, 7, 7, 7, 15, 11, 14, 13, 28,
        20, 22, 20, 20, 22, 22, 22, 23, 22, 23, 23, 23, 23, 23, 24, 23, 24, 24, 22, 23, 24, 23, 23, 23, 23, 21, 22, 23, 22, 23,
        23, 24,
        22, 21, 20, 22, 22, 23, 23, 21, 23, 22, 22, 24, 21, 22, 23, 23, 21, 21, 22, 21, 23, 22, 23, 23, 20, 22, 22, 22, 23, 22,
        22, 23,
        26, 26, 20, 19, 22, 23, 22, 25, 26, 26, 26, 27, 27, 26, 24, 25, 19, 21, 26, 27, 27, 26, 27, 24, 21, 21, 26, 26, 28, 27,
        27, 27,
        20, 24, 20, 21, 22, 21, 21, 23, 22, 22, 25, 25, 24, 24, 26, 23, 26, 27, 26, 26, 27, 27, 27, 27, 27, 28, 27, 27, 27, 27,
        27, 26,
        30,
    ]
    private static let maxLength = 30

    /// Length and symbol, indexed by the next eight bits; 0 for longer codes.
    private var shortCodes = [UInt16](repeating: 0, count: 256)
    /// Indexed by code length: the first code, the number of codes, and their offset in `symbols`.
    private var first = [UInt64](repeating: 0, count: Self.maxLength + 1)
    private var count = [UInt64](repeating: 0, count: Self.maxLength + 1)
    private var symbolOffset = [Int](repeating: 0, count: Self.maxLength + 1)
    private var symbols: [UInt16] = []

    private init() {
        var code: UInt64 = 0
        for length in 1...Self.maxLength {
            code <<= 1
            first[length] = code
            symbolOffset[length] = symbols.count
            for (symbol, bits) in Self.lengths.enumerated() where Int(bits) == length {
                symbols.append(UInt16(symbol))
                if length <= 8 {
                    let begin = Int(code) << (8 - length)
                    for next in begin..<begin + 1 << (8 - length) { shortCodes[next] = UInt16(length) << 8 | UInt16(symbol) }
                }
                code += 1
            }
            count[length] = code - first[length]
        }
    }

    /// - Parameter text: The decoded bytes are appended to it.
    /// - Returns: False if the input is not a valid encoding.
    func decode(_ bytes: Span<UInt8>, into text: inout [UInt8]) -> Bool {
        // The pending bits, most significant first.
        var bits: UInt64 = 0
        var bitCount = 0
        var next = 0
        while true {
            while bitCount <= 56, next < bytes.count {
                bits |= UInt64(bytes[next]) << UInt64(56 - bitCount)
                bitCount += 8
                next += 1
            }
            if bitCount == 0 { return true }
            let (symbol, length) = self.symbol(of: bits)
            if length > bitCount {
                // Valid padding is fewer than eight bits, all ones.
                return bitCount < 8 && bits >> UInt64(64 - bitCount) == (1 << UInt64(bitCount)) - 1
            }
            guard symbol < 256 else { return false }
            text.append(UInt8(symbol))
            bits <<= UInt64(length)
            bitCount -= length
        }
    }

    private func symbol(of bits: UInt64) -> (symbol: Int, length: Int) {
        let entry = shortCodes[Int(bits >> 56)]
        if entry != 0 { return (Int(entry & 0xff), Int(entry >> 8)) }
        for length in 9...Self.maxLength {
            let offset = (bits >> UInt64(64 - length)) &- first[length]
            if offset < count[length] { return (Int(symbols[symbolOffset[length] + Int(offset)]), length) }
        }
        return (256, Self.maxLength)
    }
}
