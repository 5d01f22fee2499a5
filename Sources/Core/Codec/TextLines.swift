/// Builds `keyword text` lines, for entry values that should be readable in a SQLite shell. In the text, `\n` escapes a
/// line break and `\\` a backslash.
struct TextLines {
    private(set) var bytes: [UInt8] = []

    mutating func add(_ word: String, _ text: [UInt8]? = nil) {
        if !bytes.isEmpty { bytes.append(UInt8(ascii: "\n")) }
        bytes.append(contentsOf: word.utf8)
        guard let text else { return }
        bytes.append(UInt8(ascii: " "))
        for byte in text {
            switch byte {
            case UInt8(ascii: "\n"): bytes.append(contentsOf: "\\n".utf8)
            case UInt8(ascii: "\\"): bytes.append(contentsOf: "\\\\".utf8)
            default: bytes.append(byte)
            }
        }
    }
}

/// The parsed lines of a value written by `TextLines`.
struct ParsedLines {
    private var lines: [(word: String, text: [UInt8])] = []

    /// Returns nil if a keyword is not in `words` or the text has an invalid escape.
    init?(_ value: [UInt8], words: Set<String>) {
        for line in value.split(separator: UInt8(ascii: "\n")) {
            let space = line.firstIndex(of: UInt8(ascii: " ")) ?? line.endIndex
            let word = String(decoding: line[..<space], as: UTF8.self)
            guard words.contains(word), let text = ParsedLines.unescape(line[space...].dropFirst()) else { return nil }
            lines.append((word, text))
        }
    }

    private static func unescape(_ text: ArraySlice<UInt8>) -> [UInt8]? {
        var unescaped: [UInt8] = []
        unescaped.reserveCapacity(text.count)
        var isEscaped = false
        for byte in text {
            if isEscaped {
                switch byte {
                case UInt8(ascii: "n"): unescaped.append(UInt8(ascii: "\n"))
                case UInt8(ascii: "\\"): unescaped.append(byte)
                default: return nil
                }
                isEscaped = false
            } else if byte == UInt8(ascii: "\\") {
                isEscaped = true
            } else {
                unescaped.append(byte)
            }
        }
        return isEscaped ? nil : unescaped
    }

    subscript(word: String) -> [UInt8]? { lines.first { $0.word == word }?.text }

    func all(_ word: String) -> [[UInt8]] { lines.filter { $0.word == word }.map(\.text) }
}
