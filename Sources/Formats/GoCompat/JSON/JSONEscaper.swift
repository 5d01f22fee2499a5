/// Escapes the contents of a JSON string as Go's encoder does: HTML-safe, with each byte of invalid UTF-8 as `\ufffd`.
/// It does not allocate.
package enum JSONEscaper {
    /// Returns whether the text needs no escaping, so that the caller can copy it in one piece.
    package static func isPlain(_ text: Span<UInt8>) -> Bool {
        endOfPlain(text, from: plainPrefixLength(text)) == text.count
    }

    /// Passes the escaped text to `write` in pieces, without the quotes. Each piece is valid only during the call.
    ///
    /// - Parameter isHTMLSafe: If false, `<`, `>` and `&` are left as they are.
    package static func escape(
        _ text: Span<UInt8>, isHTMLSafe: Bool = true, write: (UnsafeBufferPointer<UInt8>) -> Void
    ) {
        var start = 0
        var index = endOfPlain(text, from: plainPrefixLength(text))
        while index < text.count {
            if isHTMLSafe || !"<>&".utf8.contains(text[index]) {
                text.extracting(start..<index).withUnsafeBufferPointer { write($0) }
                start = index + writeEscape(text, at: index, write)
            }
            index = endOfPlain(text, from: max(start, index + 1))
        }
        text.extracting(start..<index).withUnsafeBufferPointer { write($0) }
    }

    /// Returns the length of a prefix, in whole 256-byte blocks, that needs no escaping.
    private static func plainPrefixLength(_ text: Span<UInt8>) -> Int {
        var start = 0
        while text.count - start >= 256, text.extracting(start..<start + 256).withUnsafeBufferPointer(isPlain(block:)) {
            start += 256
        }
        return start
    }

    /// Tests for the same bytes as `marks`, using the high bit. The loop has no branches or comparisons, because only
    /// then does the compiler vectorize it to 16 bytes at a time.
    @inline(never)
    private static func isPlain(block: UnsafeBufferPointer<UInt8>) -> Bool {
        var found: UInt8 = 0
        for byte in block {
            let quote = (byte | 4) ^ UInt8(ascii: "&")
            let bracket = (byte | 2) ^ UInt8(ascii: ">")
            let backslash = byte ^ UInt8(ascii: "\\")
            found |= byte | (byte &- 0x20)
            found |= (quote &- 1) | (bracket &- 1) | (backslash &- 1)
        }
        return found < 0x80
    }

    /// Returns the index of the first byte at or after `start` that must be escaped, or the length.
    private static func endOfPlain(_ text: Span<UInt8>, from start: Int) -> Int {
        var index = text.skip(from: start, mask: marks)
        while index < text.count {
            if text[index] < 0x80 {
                guard isPlain(text[index]) else { return index }
                index = text.skip(from: index + 1, mask: marks)
            } else {
                let length = UTF8Sequence.length(text, at: index)
                if length == 0 || isSeparator(text, at: index, length: length) { return index }
                index += length
            }
        }
        return index
    }

    /// U+2028 and U+2029 are line terminators in older JavaScript.
    private static func isSeparator(_ text: Span<UInt8>, at index: Int, length: Int) -> Bool {
        length == 3 && text[index] == 0xe2 && text[index + 1] == 0x80 && text[index + 2] & 0xfe == 0xa8
    }

    private static func isPlain(_ byte: UInt8) -> Bool {
        switch byte {
        case 0..<0x20, UInt8(ascii: "\""), UInt8(ascii: "\\"), UInt8(ascii: "<"), UInt8(ascii: ">"), UInt8(ascii: "&"):
            false
        default: true
        }
    }

    /// Marks the bytes in a word that may need escaping. `"` and `&` differ in one bit, as do `<` and `>`.
    private static func marks(_ bytes: SWARWord) -> UInt64 {
        bytes.nonASCIIMask | bytes.mask(below: 0x20) | bytes.mask(of: UInt8(ascii: "\""), ignoring: 4)
            | bytes.mask(of: UInt8(ascii: "\\"))
            | bytes.mask(of: UInt8(ascii: "<"), ignoring: 2)
    }

    /// - Returns: The number of input bytes consumed.
    private static func writeEscape(_ text: Span<UInt8>, at index: Int, _ write: (UnsafeBufferPointer<UInt8>) -> Void)
        -> Int
    {
        let byte = text[index]
        let length = UTF8Sequence.length(text, at: index)
        let escape: StaticString
        switch byte {
        case UInt8(ascii: "\""): escape = "\\\""
        case UInt8(ascii: "\\"): escape = "\\\\"
        case UInt8(ascii: "\n"): escape = "\\n"
        case UInt8(ascii: "\r"): escape = "\\r"
        case UInt8(ascii: "\t"): escape = "\\t"
        case 0x80...: escape = length == 0 ? "\\ufffd" : text[index + 2] == 0xa8 ? "\\u2028" : "\\u2029"
        default:
            withUnsafeTemporaryAllocation(of: UInt8.self, capacity: 6) { buffer in
                buffer.initialize(repeating: UInt8(ascii: "0"))
                buffer[0] = UInt8(ascii: "\\")
                buffer[1] = UInt8(ascii: "u")
                buffer[4] = Hex.digit(byte >> 4)
                buffer[5] = Hex.digit(byte & 0xf)
                write(UnsafeBufferPointer(rebasing: buffer[..<6]))
            }
            return 1
        }
        escape.withUTF8Buffer { write($0) }
        return max(1, length)
    }
}

/// UTF-8 validation as in RFC 3629 §4: no overlong forms, no surrogates, nothing above U+10FFFF.
private enum UTF8Sequence {
    /// Returns the byte length of the character at `index`, or zero if no valid one starts there.
    static func length(_ text: Span<UInt8>, at index: Int) -> Int {
        let first = text[index]
        let length: Int
        var second: ClosedRange<UInt8> = 0x80...0xbf
        switch first {
        case 0..<0x80: return 1
        case 0xc2...0xdf: length = 2
        case 0xe0:
            length = 3
            second = 0xa0...0xbf
        case 0xed:
            length = 3
            second = 0x80...0x9f
        case 0xe1...0xef: length = 3
        case 0xf0:
            length = 4
            second = 0x90...0xbf
        case 0xf1...0xf3: length = 4
        case 0xf4:
            length = 4
            second = 0x80...0x8f
        default: return 0
        }
        guard text.count - index >= length, second.contains(text[index + 1]) else { return 0 }
        for offset in 2..<max(length, 2) where text[index + offset] & 0xc0 != 0x80 { return 0 }
        return length
    }
}
