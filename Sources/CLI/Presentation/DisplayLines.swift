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
        let space: UInt8 = UInt8(ascii: " ")
        var line: [UInt8] = []
        var rest = binary
        while !rest.isEmpty, !isTruncated {
            let row = rest.prefix(16)
            line.removeAll(keepingCapacity: true)
            line += GoFormat.hex(UInt64(binary.count - rest.count), width: 6).utf8
            line.append(space)
            let lettersStart: Int = line.count + 38
            for (column, byte) in row.enumerated() {
                if column % 4 == 0 { line.append(space) }
                line.append(Hex.digit(byte >> 4))
                line.append(Hex.digit(byte & 0xf))
            }
            line += repeatElement(space, count: lettersStart - line.count)
            for byte in row { line.append(byte >= 0x20 && byte < 0x7f ? byte : UInt8(ascii: ".")) }
            add(String(decoding: line, as: UTF8.self))
            rest = rest.dropFirst(16)
        }
    }
}
