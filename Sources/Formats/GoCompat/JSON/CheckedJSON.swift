internal import FoundationEssentials

/// The only way to Foundation's `JSONDecoder`, which traps on some input instead of throwing. `ModuleBoundaryTests`
/// enforces that.
///
/// One example is a valid integer that is written with 130 decimal places and an exponent. So the decoder sees only
/// text whose numbers are short and well-formed, and that has no byte from which it would guess an encoding other than
/// UTF-8.
package enum CheckedJSON {
    /// Enough for any 64-bit integer, and for any `Double` as Go writes it.
    private static let maxNumberBytes = 32
    /// The decoder hashes the names of members, which can take quadratic time. See `String.init(escapingNonASCII:)`.
    private static let maxNameBytes = 512

    /// - Throws: `JSONValue.Malformed` or `DecodingError`.
    package static func decode<Value: Decodable>(_ type: Value.Type, from json: some Sequence<UInt8>) throws -> Value {
        let text = Array(json)
        try checkTokens(text)
        return try JSONDecoder().decode(type, from: Data(text))
    }

    /// Leaves the order of the tokens, their nesting and the spelling of literals to the decoder.
    private static func checkTokens(_ text: [UInt8]) throws(JSONValue.Malformed) {
        var index = 0
        var lastStringBytes = 0
        while index < text.count {
            let end: Int? =
                switch Unicode.Scalar(text[index]) {
                case "\"": endOfString(in: text, from: index)
                case "-", "0"..."9": endOfNumber(in: text, from: index)
                case ":" where lastStringBytes > maxNameBytes: nil
                case "{", "}", "[", "]", ",", ":", " ", "\t", "\r", "\n", "a"..."z": index + 1
                default: nil
                }
            guard let end else { throw JSONValue.Malformed(message: "invalid or oversized JSON token", offset: index) }
            if text[index] == UInt8(ascii: "\"") { lastStringBytes = end - index - 2 }
            index = end
        }
    }

    private static func endOfString(in text: [UInt8], from start: Int) -> Int? {
        var index = start + 1
        while index < text.count, text[index] >= 0x20 {
            if text[index] == UInt8(ascii: "\"") { return index + 1 }
            let isEscape = text[index] == UInt8(ascii: "\\") && index + 1 < text.count && text[index + 1] >= 0x20
            index += isEscape ? 2 : 1
        }
        return nil
    }

    /// Accepts the grammar of RFC 8259 §6, with at most three digits in the exponent.
    private static func endOfNumber(in text: [UInt8], from start: Int) -> Int? {
        let token = text[start...].prefix { $0.isDigit || "+-.eE".utf8.contains($0) }
        var rest = token
        func skip(oneOf characters: String) -> Bool {
            rest.first.map(characters.utf8.contains) == true && rest.popFirst() != nil
        }
        func skipDigits() -> Int { rest.removePrefix(while: \.isDigit).count }
        _ = skip(oneOf: "-")
        guard token.count <= maxNumberBytes, skip(oneOf: "0") || skipDigits() > 0 else { return nil }
        if skip(oneOf: "."), skipDigits() == 0 { return nil }
        if skip(oneOf: "eE") {
            _ = skip(oneOf: "+-")
            guard (1...3).contains(skipDigits()) else { return nil }
        }
        return rest.isEmpty ? token.endIndex : nil
    }
}
