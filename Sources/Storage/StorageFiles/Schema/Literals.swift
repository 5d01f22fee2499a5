import GoCompat

/// The fields of a row that the views show as `X'…'`, because they are not text. Stock SQL cannot validate UTF-8, so the
/// writer stores the answer in the column `literals`. See migrations/README.md.
package struct Literals: OptionSet, Sendable {
    package let rawValue: Int64

    package init(rawValue: Int64) { self.rawValue = rawValue }

    /// The lowest bit, because SQLite keeps 0 and 1 in a record's header. Other numbers follow the value.
    package static let value: Literals = Literals(rawValue: 1)
    package static let key: Literals = Literals(rawValue: 2)
    package static let client: Literals = Literals(rawValue: 4)
    package static let previousValue: Literals = Literals(rawValue: 8)
    /// The two parts of a v2 key.
    package static let parent: Literals = Literals(rawValue: 16)
    package static let name: Literals = Literals(rawValue: 32)

    package init(key: [UInt8], value: [UInt8]? = nil, previousValue: [UInt8]? = nil, client: [UInt8]? = nil) {
        self = Self.isText(key, isValue: false) ? [] : .key
        if let value, !Self.isText(value, isValue: true) { insert(.value) }
        if let previousValue, !Self.isText(previousValue, isValue: true) { insert(.previousValue) }
        if let client, !Self.isText(client, isValue: false) { insert(.client) }
    }

    /// For a v2 node, whose parent and name are columns too.
    package init(node path: [UInt8], value: [UInt8]) {
        self.init(key: path, value: value)
        guard contains(.key), let slash = path.lastIndex(of: UInt8(ascii: "/")) else { return }
        if !Self.isText(Array(path[..<slash]), isValue: false) { insert(.parent) }
        if !Self.isText(Array(path[(slash + 1)...]), isValue: false) { insert(.name) }
    }

    /// The bytes as the views show them.
    package static func shown(_ bytes: [UInt8], isValue: Bool) -> [UInt8] {
        if isText(bytes, isValue: isValue) { return bytes }
        let digits: [UInt8] = Array("0123456789ABCDEF".utf8)
        var literal: [UInt8] = Array("X'".utf8)
        literal.reserveCapacity(2 * bytes.count + 3)
        for byte in bytes {
            literal.append(digits[Int(byte >> 4)])
            literal.append(digits[Int(byte & 15)])
        }
        literal.append(UInt8(ascii: "'"))
        return literal
    }

    /// Whether the bytes are valid UTF-8 without control characters. A value may have those from tab to carriage return.
    package static func isText(_ bytes: [UInt8], isValue: Bool) -> Bool {
        bytes.withUnsafeBytes(isPrintableASCII) || isOtherText(bytes.span, isValue: isValue)
    }

    /// Every write passes through here for each file. So it tests eight bytes at a time, and has no branch within a
    /// block, which lets the compiler use vector instructions. Other bytes end it after one block.
    private static func isPrintableASCII(_ text: UnsafeRawBufferPointer) -> Bool {
        guard let base = text.baseAddress, text.count >= 8 else { return text.allSatisfy { $0 >= 0x20 && $0 < 0x7f } }
        /// Sets the high bit of a byte below 0x20 or above 0x7e, and perhaps those of later bytes.
        func mask(at offset: Int) -> UInt64 {
            let word: UInt64 = base.loadUnaligned(fromByteOffset: offset, as: UInt64.self)
            return (word &- 0x2020_2020_2020_2020) | (word &+ 0x0101_0101_0101_0101)
        }
        let words: Int = text.count / 8
        var found: UInt64 = mask(at: text.count - 8)
        var word: Int = 0
        while word < words, found & 0x8080_8080_8080_8080 == 0 {
            let end: Int = min(words, word &+ 32)
            while word < end {
                found |= mask(at: word &* 8)
                word &+= 1
            }
        }
        return found & 0x8080_8080_8080_8080 == 0
    }

    private static func isOtherText(_ bytes: Span<UInt8>, isValue: Bool) -> Bool {
        var index: Int = 0
        while index < bytes.count {
            index = bytes.skip(from: index) { $0.mask(below: 0x20) | $0.mask(of: 0x7f) | $0.mask(of: 0xc2) }
            let end: Int = min(bytes.count, index + 8)
            while index < end {
                let byte: UInt8 = bytes[index]
                index += 1
                if byte < 0x20 || byte == 0x7f, !(isValue && byte >= 9 && byte <= 13) { return false }
                // The controls from U+0080 to U+009F.
                if byte == 0xc2, index < bytes.count, bytes[index] < 0xa0 { return false }
            }
        }
        return (try? UTF8Span(validating: bytes)) != nil
    }
}
