import HTTPTransport

/// A recursive-descent JSON parser. Uses the error messages of Go's parser where they are easy to reproduce.
struct JSONReader {
    private let text: [UInt8]
    private var index = 0

    /// The nesting limit for arrays and objects, which bounds the recursion.
    private static let maxDepth = 64

    init(_ text: [UInt8]) { self.text = text }

    mutating func parseDocument() throws(JSONValue.Malformed) -> JSONValue {
        let value = try value(depth: 0)
        skipWhitespace()
        if let byte = peek { throw invalid(byte, "after top-level value") }
        return value
    }

    private mutating func value(depth: Int) throws(JSONValue.Malformed) -> JSONValue {
        if depth > Self.maxDepth { throw JSONValue.Malformed(message: "exceeded max depth") }
        skipWhitespace()
        guard let byte = peek else { throw end }
        switch byte {
        case UInt8(ascii: "{"): return try object(depth: depth)
        case UInt8(ascii: "["): return try array(depth: depth)
        case UInt8(ascii: "\""): return .string(try string())
        case UInt8(ascii: "t"): return try literal("true", .bool(true))
        case UInt8(ascii: "f"): return try literal("false", .bool(false))
        case UInt8(ascii: "n"): return try literal("null", .null)
        case UInt8(ascii: "-"), UInt8(ascii: "0")...UInt8(ascii: "9"): return try number()
        default: throw invalid(byte, "looking for beginning of value")
        }
    }

    private mutating func object(depth: Int) throws(JSONValue.Malformed) -> JSONValue {
        index += 1
        var members: [(name: [UInt8], value: JSONValue)] = []
        skipWhitespace()
        if peek == UInt8(ascii: "}") {
            index += 1
            return .object([])
        }
        while true {
            skipWhitespace()
            guard let byte = peek else { throw end }
            guard byte == UInt8(ascii: "\"") else { throw invalid(byte, "looking for beginning of object key string") }
            let name = try string()
            skipWhitespace()
            try expect(UInt8(ascii: ":"), "after object key")
            members.append((name, try value(depth: depth + 1)))
            skipWhitespace()
            if peek == UInt8(ascii: ",") {
                index += 1
                continue
            }
            try expect(UInt8(ascii: "}"), "after object key:value pair")
            return .object(members)
        }
    }

    private mutating func array(depth: Int) throws(JSONValue.Malformed) -> JSONValue {
        index += 1
        var values: [JSONValue] = []
        skipWhitespace()
        if peek == UInt8(ascii: "]") {
            index += 1
            return .array([])
        }
        while true {
            values.append(try value(depth: depth + 1))
            skipWhitespace()
            if peek == UInt8(ascii: ",") {
                index += 1
                continue
            }
            try expect(UInt8(ascii: "]"), "after array element")
            return .array(values)
        }
    }

    private mutating func string() throws(JSONValue.Malformed) -> [UInt8] {
        index += 1
        var bytes: [UInt8] = []
        while let byte = peek {
            index += 1
            switch byte {
            case UInt8(ascii: "\""): return bytes
            case UInt8(ascii: "\\"): try appendEscape(to: &bytes)
            case 0..<0x20: throw invalid(byte, "in string literal")
            default: bytes.append(byte)
            }
        }
        throw end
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
            let scalar = Unicode.Scalar(code) ?? "\u{fffd}"
            bytes.append(contentsOf: Array(String(Character(scalar)).utf8))
        default: throw invalid(byte, "in string escape code")
        }
    }

    private mutating func fourDigits() throws(JSONValue.Malformed) -> UInt32 {
        var code: UInt32 = 0
        for _ in 0..<4 {
            guard let byte = peek else { throw end }
            guard let digit = Token.hexValue(byte) else { throw invalid(byte, "in \\u hexadecimal character escape") }
            code = code << 4 | UInt32(digit)
            index += 1
        }
        return code
    }

    /// Keeps the number's raw bytes, since no caller needs its value.
    private mutating func number() throws(JSONValue.Malformed) -> JSONValue {
        let start = index
        while let byte = peek, Token.isDigit(byte) || "+-.eE".utf8.contains(byte) { index += 1 }
        let bytes = Array(text[start..<index])
        guard Double(String(decoding: bytes, as: UTF8.self)) != nil else {
            throw JSONValue.Malformed(message: "invalid character in numeric literal")
        }
        return .number(bytes)
    }

    private mutating func literal(_ literal: String, _ value: JSONValue) throws(JSONValue.Malformed) -> JSONValue {
        for letter in literal.utf8 {
            guard let byte = peek else { throw end }
            guard byte == letter else { throw invalid(byte, "in literal \(literal)") }
            index += 1
        }
        return value
    }

    private mutating func expect(_ expected: UInt8, _ location: String) throws(JSONValue.Malformed) {
        guard let byte = peek else { throw end }
        guard byte == expected else { throw invalid(byte, location) }
        index += 1
    }

    private mutating func skipWhitespace() {
        while let byte = peek, byte == 0x20 || byte == 0x0a || byte == 0x0d || byte == 0x09 { index += 1 }
    }

    private var peek: UInt8? { index < text.count ? text[index] : nil }

    private var end: JSONValue.Malformed { JSONValue.Malformed(message: "unexpected end of JSON input") }

    private func invalid(_ byte: UInt8, _ location: String) -> JSONValue.Malformed {
        JSONValue.Malformed(message: "invalid character '\(Character(Unicode.Scalar(byte)))' \(location)")
    }
}
