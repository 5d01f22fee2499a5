import HTTPTransport
import NIOCore

extension ByteBuffer {
    /// Writes a quoted JSON string as Go's encoder does: HTML-safe, with each byte of invalid UTF-8 as `\ufffd`.
    ///
    /// - Parameter prefix: Written before the string.
    mutating func writeJSONString(_ bytes: [UInt8], after prefix: StaticString = "") {
        let text = bytes.span
        let quote = UInt8(ascii: "\"")
        var index = Self.endOfPlain(text, from: Self.plainPrefixLength(text))
        if index == text.count {
            return writeWithOutputRawSpan(minimumWritableBytes: prefix.utf8CodeUnitCount + text.count + 2) { out in
                out.append(prefix)
                out.append(quote)
                out.append(bytes)
                out.append(quote)
            }
        }
        writeStaticString(prefix)
        writeInteger(quote)
        var start = 0
        while index < text.count {
            writeBytes(text.extracting(start..<index).bytes)
            start = index + writeEscape(text, at: index)
            index = Self.endOfPlain(text, from: start)
        }
        writeBytes(text.extracting(start..<index).bytes)
        writeInteger(quote)
    }

    /// Returns the length of a prefix, in whole 256-byte blocks, that needs no escaping.
    private static func plainPrefixLength(_ text: Span<UInt8>) -> Int {
        var start = 0
        while text.count - start >= 256, text.extracting(start..<start + 256).withUnsafeBufferPointer(isPlain(block:)) {
            start += 256
        }
        return start
    }

    /// Tests for the same bytes as `marks`, using the high bit. The loop has no branches or comparisons, because only then does
    /// the compiler vectorize it to 16 bytes at a time.
    @inline(never)
    private static func isPlain(block: UnsafeBufferPointer<UInt8>) -> Bool {
        var found: UInt8 = 0
        for byte in block {
            let (quote, bracket, backslash) = (
                (byte | 4) ^ UInt8(ascii: "&"), (byte | 2) ^ UInt8(ascii: ">"), byte ^ UInt8(ascii: "\\")
            )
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

    /// - Returns: The number of input bytes consumed.
    private mutating func writeEscape(_ text: Span<UInt8>, at index: Int) -> Int {
        if text[index] < 0x80 {
            writeEscape(of: text[index])
            return 1
        }
        let length = UTF8Sequence.length(text, at: index)
        writeStaticString(length == 0 ? "\\ufffd" : text[index + 2] == 0xa8 ? "\\u2028" : "\\u2029")
        return max(1, length)
    }

    mutating func writeJSONString(_ text: String) { writeJSONString(Array(text.utf8)) }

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

    private mutating func writeEscape(of byte: UInt8) {
        switch byte {
        case UInt8(ascii: "\""): writeStaticString("\\\"")
        case UInt8(ascii: "\\"): writeStaticString("\\\\")
        case UInt8(ascii: "\n"): writeStaticString("\\n")
        case UInt8(ascii: "\r"): writeStaticString("\\r")
        case UInt8(ascii: "\t"): writeStaticString("\\t")
        default:
            writeStaticString("\\u00")
            for digit in [byte >> 4, byte & 0xf] {
                writeInteger(digit < 10 ? UInt8(ascii: "0") + digit : UInt8(ascii: "a") + digit - 10)
            }
        }
    }
}

/// UTF-8 validation as in RFC 3629 §4: no overlong forms, no surrogates, nothing above U+10FFFF.
enum UTF8Sequence {
    /// Returns the byte length of the character at `index`, or zero if no valid one starts there.
    static func length(_ text: Span<UInt8>, at index: Int) -> Int {
        let first = text[index]
        let length: Int
        var second: ClosedRange<UInt8> = 0x80...0xbf
        switch first {
        case 0..<0x80: return 1
        case 0xc2...0xdf: length = 2
        case 0xe0: (length, second) = (3, 0xa0...0xbf)
        case 0xed: (length, second) = (3, 0x80...0x9f)
        case 0xe1...0xef: length = 3
        case 0xf0: (length, second) = (4, 0x90...0xbf)
        case 0xf1...0xf3: length = 4
        case 0xf4: (length, second) = (4, 0x80...0x8f)
        default: return 0
        }
        guard text.count - index >= length, second.contains(text[index + 1]) else { return 0 }
        for offset in 2..<max(length, 2) where text[index + offset] & 0xc0 != 0x80 { return 0 }
        return length
    }
}
