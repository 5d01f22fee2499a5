/// A pull parser for JSON of any size and depth.
///
/// An etcd v2 store is too large to parse into one value, as the server does with client requests. Foundation's decoder would
/// also lose keys, because it treats canonically equivalent Unicode strings as the same key.
struct JSONPullParser {
    struct MalformedJSON: Error {
        let offset: Int
    }

    private let text: [UInt8]
    private(set) var offset = 0

    init(_ text: [UInt8]) { self.text = text }

    /// Skips whitespace and returns the next byte; nil at the end of the input.
    mutating func peek() -> UInt8? {
        while offset < text.count, [0x20, 0x0a, 0x0d, 0x09].contains(text[offset]) { offset += 1 }
        return offset < text.count ? text[offset] : nil
    }

    /// Consumes the next byte if it equals `character`.
    mutating func consume(_ character: Unicode.Scalar) -> Bool {
        guard peek() == UInt8(ascii: character) else { return false }
        offset += 1
        return true
    }

    mutating func expect(_ character: Unicode.Scalar) throws(MalformedJSON) {
        if !consume(character) { throw MalformedJSON(offset: offset) }
    }

    /// Reads the next member name and its colon; returns nil at the end of the object. Call it after `{` and after each value.
    mutating func nextMemberName(isFirst: Bool) throws(MalformedJSON) -> [UInt8]? {
        if consume("}") { return nil }
        if !isFirst { try expect(",") }
        let name = try string()
        try expect(":")
        return name
    }

    mutating func string() throws(MalformedJSON) -> [UInt8] {
        try expect("\"")
        var bytes: [UInt8] = []
        while offset < text.count {
            let byte = text[offset]
            offset += 1
            switch byte {
            case UInt8(ascii: "\""): return bytes
            case UInt8(ascii: "\\"): try readEscape(into: &bytes)
            default: bytes.append(byte)
            }
        }
        throw MalformedJSON(offset: offset)
    }

    private mutating func readEscape(into bytes: inout [UInt8]) throws(MalformedJSON) {
        guard offset < text.count else { throw MalformedJSON(offset: offset) }
        let byte = text[offset]
        offset += 1
        switch byte {
        case UInt8(ascii: "n"): bytes.append(0x0a)
        case UInt8(ascii: "r"): bytes.append(0x0d)
        case UInt8(ascii: "t"): bytes.append(0x09)
        case UInt8(ascii: "b"): bytes.append(0x08)
        case UInt8(ascii: "f"): bytes.append(0x0c)
        case UInt8(ascii: "u"):
            var unit = try readCodeUnit()
            // A surrogate pair.
            if 0xd800..<0xdc00 ~= unit, offset + 1 < text.count, text[offset] == UInt8(ascii: "\\"),
                text[offset + 1] == UInt8(ascii: "u")
            {
                let nextEscape = offset
                offset += 2
                let low = try readCodeUnit()
                if 0xdc00..<0xe000 ~= low {
                    unit = 0x10000 + (unit - 0xd800) << 10 + (low & 0x3ff)
                } else {
                    // As in Go, the unpaired surrogate becomes U+FFFD and the next escape is decoded separately.
                    offset = nextEscape
                }
            }
            bytes.append(contentsOf: String(Character(Unicode.Scalar(unit) ?? "\u{fffd}")).utf8)
        default: bytes.append(byte)
        }
    }

    private mutating func readCodeUnit() throws(MalformedJSON) -> UInt32 {
        guard offset + 4 <= text.count, let unit = UInt32(String(decoding: text[offset..<offset + 4], as: UTF8.self), radix: 16)
        else {
            throw MalformedJSON(offset: offset)
        }
        offset += 4
        return unit
    }

    /// Reads an unquoted token: a number, `true`, `false` or `null`.
    mutating func bareToken() -> ArraySlice<UInt8> {
        _ = peek()
        let start = offset
        while offset < text.count,
            ![UInt8(ascii: ","), UInt8(ascii: "}"), UInt8(ascii: "]"), 0x20, 0x0a, 0x0d, 0x09].contains(text[offset])
        { offset += 1 }
        return text[start..<offset]
    }

    mutating func number() throws(MalformedJSON) -> UInt64 {
        guard let number = UInt64(String(decoding: bareToken(), as: UTF8.self)) else { throw MalformedJSON(offset: offset) }
        return number
    }

    /// Skips one value of any depth, without recursion.
    mutating func skipValue() throws(MalformedJSON) {
        var depth = 0
        repeat {
            switch peek() {
            case nil: throw MalformedJSON(offset: offset)
            case UInt8(ascii: "\"")?: _ = try string()
            case UInt8(ascii: "{")?, UInt8(ascii: "[")?:
                offset += 1
                depth += 1
            case UInt8(ascii: "}")?, UInt8(ascii: "]")?:
                offset += 1
                depth -= 1
            case UInt8(ascii: ",")?, UInt8(ascii: ":")?: offset += 1
            default: if bareToken().isEmpty { throw MalformedJSON(offset: offset) }
            }
        } while depth > 0
    }
}
