import GoCompat
import OperatorText

/// The indented lines of a displayed value. Their number is limited, because a few bytes of input can make a line.
struct DisplayLines {
    private let maxLines: Int
    private(set) var lines: [String] = []
    private(set) var isTruncated = false

    init(maxLines: Int = 50_000) { self.maxLines = maxLines }

    mutating func add(_ line: String, depth: Int = 0) {
        guard !isTruncated else { return }
        isTruncated = lines.count == maxLines
        lines.append(
            isTruncated ? "… (the rest of the value is not shown)" : String(repeating: "  ", count: depth) + line)
    }

    /// Adds text line by line. A final newline adds no line.
    mutating func add(
        text: ArraySlice<UInt8>, depth: Int = 0, escape: (ArraySlice<UInt8>) -> String = { SafeText.escaped($0) }
    ) {
        var rest = text
        while !rest.isEmpty, !isTruncated {
            let line = rest.prefix { $0 != UInt8(ascii: "\n") }
            add(escape(line), depth: line.isEmpty ? 0 : depth)
            rest = rest.dropFirst(line.count + 1)
        }
    }

    /// Adds a dump with 16 bytes to a line, like `xxd`.
    mutating func add(binary: ArraySlice<UInt8>) {
        var rest = binary
        while !rest.isEmpty, !isTruncated {
            let row = rest.prefix(16)
            let digits = stride(from: 0, to: row.count, by: 4).map { Hex.encoded(row.dropFirst($0).prefix(4)) }
                .joined(separator: " ")
            let letters = String(decoding: row.map { $0 >= 0x20 && $0 < 0x7f ? $0 : UInt8(ascii: ".") }, as: UTF8.self)
            let offset = GoFormat.hex(UInt64(binary.count - rest.count), width: 6)
            add(offset + "  " + ColumnLayout.padded(digits, to: 37) + letters)
            rest = rest.dropFirst(16)
        }
    }
}
