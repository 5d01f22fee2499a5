import HTTPTransport
import NIOCore

extension ByteBuffer {
    /// Writes a JSON string as Go's encoder does, with its quotes (v2-keys.md §5): safe inside HTML, and each byte that
    /// is not part of valid UTF-8 as `\ufffd`.
    ///
    /// - Parameter lead: what comes before it.
    mutating func writeJSONString(_ bytes: [UInt8], after lead: StaticString = "") {
        let text = bytes.span
        let quote = UInt8(ascii: "\"")
        var index = Self.endOfPlain(text, from: Self.plainStretches(text))
        if index == text.count {
            return writeWithOutputRawSpan(minimumWritableBytes: lead.utf8CodeUnitCount + text.count + 2) { out in
                out.append(lead)
                out.append(quote)
                out.append(bytes)
                out.append(quote)
            }
        }
        writeStaticString(lead)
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

    /// So many bytes at the beginning of a long value need no second look.
    private static func plainStretches(_ text: Span<UInt8>) -> Int {
        var start = 0
        while text.count - start >= 256, text.extracting(start..<start + 256).withUnsafeBufferPointer(isPlain(stretch:)) { start += 256 }
        return start
    }

    /// What `marks` finds, in the highest bit. Without a branch or a comparison: only then does the compiler take sixteen bytes at a time.
    @inline(never)
    private static func isPlain(stretch: UnsafeBufferPointer<UInt8>) -> Bool {
        var found: UInt8 = 0
        for byte in stretch {
            let (quote, bracket, backslash) = ((byte | 4) ^ UInt8(ascii: "&"), (byte | 2) ^ UInt8(ascii: ">"), byte ^ UInt8(ascii: "\\"))
            found |= byte | (byte &- 0x20)
            found |= (quote &- 1) | (bracket &- 1) | (backslash &- 1)
        }
        return found < 0x80
    }

    /// Bytes from `start` up to there are sent as they are.
    private static func endOfPlain(_ text: Span<UInt8>, from start: Int) -> Int {
        var index = text.skip(from: start, marks: marks)
        while index < text.count {
            if text[index] < 0x80 {
                guard isPlain(text[index]) else { return index }
                index = text.skip(from: index + 1, marks: marks)
            } else {
                let length = UTF8Sequence.length(text, at: index)
                if length == 0 || isSeparator(text, at: index, length: length) { return index }
                index += length
            }
        }
        return index
    }

    /// U+2028 and U+2029 end a line in old JavaScript.
    private static func isSeparator(_ text: Span<UInt8>, at index: Int, length: Int) -> Bool {
        length == 3 && text[index] == 0xe2 && text[index + 1] == 0x80 && text[index + 2] & 0xfe == 0xa8
    }

    /// - Returns: of how many bytes.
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

    /// Where eight at once are not. Quotation mark and ampersand differ in one bit, as the two angle brackets do.
    private static func marks(_ bytes: EightBytes) -> UInt64 {
        bytes.marksBeyondASCII | bytes.marks(below: 0x20) | bytes.marks(of: UInt8(ascii: "\""), ignoring: 4) | bytes.marks(of: UInt8(ascii: "\\"))
            | bytes.marks(of: UInt8(ascii: "<"), ignoring: 2)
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

/// Valid UTF-8 as RFC 3629 §4 has it: no overlong forms, no surrogates, nothing above U+10FFFF.
enum UTF8Sequence {
    /// Bytes of the character that begins at `index`, zero when none does.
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
