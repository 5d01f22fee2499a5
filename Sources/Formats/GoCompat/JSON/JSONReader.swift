/// A JSON parser, with the error messages of Go's parser where they are easy to reproduce.
///
/// `parseDocument` builds one value of limited depth. The other methods read piece by piece, for a text of any size and
/// depth such as an etcd v2 store. Strings are bytes, so canonically equivalent Unicode strings remain different keys.
package struct JSONReader {
    private let text: [UInt8]
    private var index = 0
    /// Whether a string so far had half a surrogate pair, which became U+FFFD.
    package private(set) var hasLoneSurrogate: Bool = false

    /// The nesting limit for arrays and objects, which bounds the recursion.
    private static let maxDepth = 64

    package init(_ text: [UInt8]) { self.text = text }

    package mutating func parseDocument() throws(JSONValue.Malformed) -> JSONValue {
        let value = try parseValue()
        try expectEnd()
        return value
    }

    package mutating func parseValue() throws(JSONValue.Malformed) -> JSONValue { try value(depth: 0) }

    package mutating func expectEnd() throws(JSONValue.Malformed) {
        skipWhitespace()
        if let byte = peek { throw invalid(byte, "after top-level value") }
    }

    /// Consumes the next byte after whitespace if it equals `character`.
    package mutating func consume(_ character: Unicode.Scalar) -> Bool {
        skipWhitespace()
        guard peek == UInt8(ascii: character) else { return false }
        index += 1
        return true
    }

    /// - Parameter location: The end of the error message.
    package mutating func expect(
        _ character: Unicode.Scalar, _ location: String = "looking for beginning of value"
    ) throws(JSONValue.Malformed) {
        if consume(character) { return }
        guard let byte = peek else { throw end }
        throw invalid(byte, location)
    }

    /// Reads the next member name and its colon; returns nil at the end of the object. Call it after `{` and after each
    /// value.
    package mutating func nextMemberName(isFirst: Bool) throws(JSONValue.Malformed) -> [UInt8]? {
        if consume("}") { return nil }
        if !isFirst { try expect(",", "after object key:value pair") }
        try expect("\"", "looking for beginning of object key string")
        let name = try restOfString()
        try expect(":", "after object key")
        return name
    }

    package mutating func string() throws(JSONValue.Malformed) -> [UInt8] {
        try expect("\"")
        return try restOfString()
    }

    package mutating func unsigned() throws(JSONValue.Malformed) -> UInt64 {
        skipWhitespace()
        guard let number = UInt64(String(decoding: try numberText(), as: UTF8.self)) else {
            throw malformed("expected an unsigned integer")
        }
        return number
    }

    /// Skips one value of any depth, without recursion. It does not check the punctuation inside arrays and objects.
    package mutating func skipValue() throws(JSONValue.Malformed) {
        var depth = 0
        repeat {
            if consume("{") || consume("[") {
                depth += 1
            } else if depth > 0, consume("}") || consume("]") {
                depth -= 1
            } else if depth == 0 || !(consume(",") || consume(":")) {
                _ = try value(depth: 0)
            }
        } while depth > 0
    }

    private mutating func value(depth: Int) throws(JSONValue.Malformed) -> JSONValue {
        if depth > Self.maxDepth { throw malformed("exceeded max depth") }
        skipWhitespace()
        guard let byte = peek else { throw end }
        switch byte {
        case UInt8(ascii: "{"): return try object(depth: depth)
        case UInt8(ascii: "["): return try array(depth: depth)
        case UInt8(ascii: "\""): return .string(try string())
        case UInt8(ascii: "t"): return try literal("true", .bool(true))
        case UInt8(ascii: "f"): return try literal("false", .bool(false))
        case UInt8(ascii: "n"): return try literal("null", .null)
        case UInt8(ascii: "-"), UInt8(ascii: "0")...UInt8(ascii: "9"): return .number(try numberText())
        default: throw invalid(byte, "looking for beginning of value")
        }
    }

    private mutating func object(depth: Int) throws(JSONValue.Malformed) -> JSONValue {
        index += 1
        var members: [(name: [UInt8], value: JSONValue)] = []
        while let name = try nextMemberName(isFirst: members.isEmpty) {
            members.append((name, try value(depth: depth + 1)))
        }
        return .object(members)
    }

    private mutating func array(depth: Int) throws(JSONValue.Malformed) -> JSONValue {
        index += 1
        var values: [JSONValue] = []
        while !consume("]") {
            if !values.isEmpty { try expect(",", "after array element") }
            values.append(try value(depth: depth + 1))
        }
        return .array(values)
    }

    /// Reads a string whose opening quote has been consumed.
    private mutating func restOfString() throws(JSONValue.Malformed) -> [UInt8] {
        var bytes: [UInt8] = []
        while true {
            let start: Int = index
            while let byte = peek, byte >= 0x20, byte != UInt8(ascii: "\""), byte != UInt8(ascii: "\\") { index += 1 }
            bytes += text[start..<index]
            guard let byte = peek else { throw end }
            index += 1
            switch byte {
            case UInt8(ascii: "\""): return bytes
            case UInt8(ascii: "\\"): try appendEscape(to: &bytes)
            default: throw invalid(byte, "in string literal")
            }
        }
    }

    private mutating func appendEscape(to bytes: inout [UInt8]) throws(JSONValue.Malformed) {
        guard let byte = peek else { throw end }
        index += 1
        switch byte {
        case UInt8(ascii: "\""), UInt8(ascii: "\\"), UInt8(ascii: "/"): bytes.append(byte)
        case UInt8(ascii: "b"): bytes.append(8)
        case UInt8(ascii: "f"): bytes.append(12)
        case UInt8(ascii: "n"): bytes.append(10)
        case UInt8(ascii: "r"): bytes.append(13)
        case UInt8(ascii: "t"): bytes.append(9)
        case UInt8(ascii: "u"):
            var code = try fourDigits()
            if code & 0xfc00 == 0xd800, index + 1 < text.count, text[index] == UInt8(ascii: "\\"),
                text[index + 1] == UInt8(ascii: "u")
            {
                let nextEscape = index
                index += 2
                let low = try fourDigits()
                if low & 0xfc00 == 0xdc00 {
                    code = 0x10000 + (code & 0x3ff) << 10 + low & 0x3ff
                } else {
                    // As in Go, the unpaired surrogate becomes U+FFFD and the next escape is decoded separately.
                    index = nextEscape
                }
            }
            if Unicode.Scalar(code) == nil { hasLoneSurrogate = true }
            let scalar = Unicode.Scalar(code) ?? "\u{fffd}"
            bytes.append(contentsOf: Array(String(Character(scalar)).utf8))
        default: throw invalid(byte, "in string escape code")
        }
    }

    private mutating func fourDigits() throws(JSONValue.Malformed) -> UInt32 {
        var code: UInt32 = 0
        for _ in 0..<4 {
            guard let byte = peek else { throw end }
            guard let digit = Hex.value(byte) else { throw invalid(byte, "in \\u hexadecimal character escape") }
            code = code << 4 | UInt32(digit)
            index += 1
        }
        return code
    }

    private mutating func numberText() throws(JSONValue.Malformed) -> [UInt8] {
        let start = index
        while let byte = peek, byte.isDigit || "+-.eE".utf8.contains(byte) { index += 1 }
        let bytes = Array(text[start..<index])
        guard Double(String(decoding: bytes, as: UTF8.self)) != nil else {
            throw malformed("invalid character in numeric literal")
        }
        return bytes
    }

    private mutating func literal(_ literal: String, _ value: JSONValue) throws(JSONValue.Malformed) -> JSONValue {
        for letter in literal.utf8 {
            guard let byte = peek else { throw end }
            guard byte == letter else { throw invalid(byte, "in literal \(literal)") }
            index += 1
        }
        return value
    }

    private mutating func skipWhitespace() {
        while let byte = peek, byte == 0x20 || byte == 0x0a || byte == 0x0d || byte == 0x09 { index += 1 }
    }

    private var peek: UInt8? { index < text.count ? text[index] : nil }

    private var end: JSONValue.Malformed { malformed("unexpected end of JSON input") }

    private func invalid(_ byte: UInt8, _ location: String) -> JSONValue.Malformed {
        malformed("invalid character '\(Character(Unicode.Scalar(byte)))' \(location)")
    }

    private func malformed(_ message: String) -> JSONValue.Malformed {
        JSONValue.Malformed(message: message, offset: index)
    }
}
