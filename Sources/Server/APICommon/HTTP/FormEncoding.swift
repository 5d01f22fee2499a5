import GoCompat
import HTTPTransport

/// Parses `application/x-www-form-urlencoded` data such as `a=1&b=2`, in bodies and queries.
package enum FormEncoding {
    /// The cause of a v2 error 210.
    package struct SyntaxError: Error {
        package let cause: [UInt8]

        package init(_ cause: String) { self.cause = Array(cause.utf8) }
    }

    /// Returns the next pair without decoding it. A name without `=` has an empty value, and empty segments are
    /// skipped.
    ///
    /// - Parameter offset: The position to continue from; initially zero.
    /// - Returns: Nil at the end.
    package static func nextPair(
        _ text: Span<UInt8>, from offset: inout Int
    ) throws(SyntaxError) -> (name: Range<Int>, value: Range<Int>)? {
        while offset < text.count, text[offset] == UInt8(ascii: "&") { offset += 1 }
        if offset >= text.count { return nil }
        let start = offset
        offset = text.firstIndex(UInt8(ascii: "&"), from: start) ?? text.count
        // Search only within the pair; otherwise parsing would be quadratic in the number of pairs.
        let pair = text.extracting(start..<offset)
        if pair.firstIndex(UInt8(ascii: ";"), from: 0) != nil {
            throw SyntaxError("invalid semicolon separator in query")
        }
        let equals = pair.firstIndex(UInt8(ascii: "="), from: 0).map { start + $0 }
        guard let equals else { return (start..<offset, offset..<offset) }
        return (start..<equals, (equals + 1)..<offset)
    }

    /// Decodes `+` to a space and `%XX` to a byte. Input without either is copied in bulk, since a value can be 10 MiB.
    package static func decode(_ text: Span<UInt8>) throws(SyntaxError) -> [UInt8] {
        guard let first = firstEscape(text) else { return text.array }
        var decoded = text.extracting(0..<first).array
        decoded.reserveCapacity(text.count)
        var index = first
        while index < text.count {
            let byte = text[index]
            index += 1
            switch byte {
            case UInt8(ascii: "+"):
                decoded.append(UInt8(ascii: " "))
            case UInt8(ascii: "%"):
                guard index + 1 < text.count, let high = Hex.value(text[index]), let low = Hex.value(text[index + 1])
                else {
                    let escape = text.extracting((index - 1)..<min(index + 2, text.count)).array
                    throw SyntaxError("invalid URL escape \(GoFormat.quoted(escape))")
                }
                decoded.append(high << 4 | low)
                index += 2
            default:
                decoded.append(byte)
            }
        }
        return decoded
    }

    /// Checks the escapes like `decode`, without returning the result.
    package static func validate(_ text: Span<UInt8>) throws(SyntaxError) {
        if firstEscape(text) != nil { _ = try decode(text) }
    }

    package static func firstEscape(_ text: Span<UInt8>) -> Int? {
        let percent = text.firstIndex(UInt8(ascii: "%"), from: 0)
        return text.extracting(..<(percent ?? text.count)).firstIndex(UInt8(ascii: "+"), from: 0) ?? percent
    }
}
