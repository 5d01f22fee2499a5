import GoCompat

/// Converts untrusted bytes to text that cannot move a terminal's cursor or reorder what surrounds it.
package enum SafeText {
    /// Returns one line without quotes. Invalid UTF-8 is replaced.
    package static func escaped(_ bytes: some Collection<UInt8>) -> String {
        Escaping.text(bytes.withContiguousStorageIfAvailable { ArraySlice($0) } ?? ArraySlice(bytes)) { scalar in
            switch scalar {
            case "\n": "\\n"
            case "\r": "\\r"
            case "\t": "\\t"
            default: isUnsafe(scalar) ? "\\u{\(String(scalar.value, radix: 16))}" : nil
            }
        }
    }

    /// Keeps line breaks and tabs, and escapes the other unsafe characters as JSON does, so that JSON keeps its
    /// meaning.
    package static func printable(_ text: String) -> String {
        var text: String = text
        if text.withUTF8({ $0.allSatisfy { isPrintableASCII($0) || $0 == UInt8(ascii: "\n") } }) { return text }
        return Escaping.text(text.withUTF8 { ArraySlice($0) }) { scalar in
            isUnsafe(scalar) && scalar != "\n" && scalar != "\t" ? Escaping.unicodeEscape(scalar) : nil
        }
    }

    /// The same for a key range, whose zero bytes and invalid UTF-8 are harmless, and stay as etcdctl prints them.
    package static func printable(bytes: [UInt8]) -> [UInt8] {
        let parts = bytes.split(separator: 0, omittingEmptySubsequences: false).map { part -> [UInt8] in
            let text = String(decoding: part, as: UTF8.self)
            return printable(text) == text ? Array(part) : Array(printable(text).utf8)
        }
        return Array(parts.joined(separator: [0]))
    }

    /// Like `printable`, for output of any bytes. Those outside valid UTF-8 become `\xff`, because some terminals take
    /// them for control characters. A zero byte is harmless, and stays.
    package static func forTerminal(_ bytes: [UInt8]) -> [UInt8] {
        if bytes.allSatisfy({ isPrintableASCII($0) || $0 == UInt8(ascii: "\n") }) { return bytes }
        var result: [UInt8] = []
        for scalar in ByteText.text(bytes).unicodeScalars {
            if let byte = ByteText.byte(for: scalar) {
                result += ("\\x" + Hex.encoded([byte])).utf8
            } else {
                result += (scalar == "\0" ? "\0" : printable(String(scalar))).utf8
            }
        }
        return result
    }

    /// Returns one word for a POSIX shell, zsh or fish. zsh expands `=ls`, and in fish a backslash escapes even within
    /// single quotes.
    package static func shellQuoted(_ text: String) -> String {
        let isPlain = text.unicodeScalars.allSatisfy {
            $0.isASCII
                && ($0.properties.isAlphabetic || ("0"..."9").contains($0) || "-_./:@=,+".unicodeScalars.contains($0))
        }
        if isPlain, !text.isEmpty, !text.hasPrefix("=") { return text }
        return "'" + text.unicodeScalars.map { $0 == "'" || $0 == "\\" ? "'\\\($0)'" : String($0) }.joined() + "'"
    }

    /// Control characters, line separators, and format characters, which include the bidirectional overrides.
    package static func isUnsafe(_ scalar: Unicode.Scalar) -> Bool {
        if scalar.isASCII { return !isPrintableASCII(UInt8(scalar.value)) }
        switch scalar.properties.generalCategory {
        case .control, .format, .lineSeparator, .paragraphSeparator: return true
        default: return false
        }
    }

    /// Whether the bytes are UTF-8 without the control characters that indicate binary data. Colored logs count as
    /// text.
    package static func isText(_ bytes: ArraySlice<UInt8>) -> Bool {
        bytes.allSatisfy { $0 >= 0x20 || $0 == 0x09 || $0 == 0x0a || $0 == 0x0d || $0 == 0x1b } && isUTF8(bytes)
    }

    package static func isUTF8(_ bytes: ArraySlice<UInt8>) -> Bool { String(validating: bytes, as: UTF8.self) != nil }

    /// Cuts the text after `length` Unicode scalars, and marks the cut.
    package static func shortened(_ text: String, to length: Int) -> String {
        guard text.utf8.count > length else { return text }
        let head = text.unicodeScalars.prefix(length)
        return head.endIndex == text.endIndex ? text : String(head) + "…"
    }

    private static func isPrintableASCII(_ byte: UInt8) -> Bool { byte >= 0x20 && byte < 0x7f }
}
