import OperatorText

extension V3 {
    /// Command output, held as bytes because keys and values need not be valid UTF-8.
    struct Lines: Equatable, Sendable {
        private(set) var bytes: [UInt8] = []

        init(_ write: Printer.Writer) { write(&self) }

        /// Text may have names that a client has chosen, so it is made safe for a terminal.
        mutating func add(_ lines: String...) {
            for line in lines { add(Array(SafeText.printable(line).utf8)) }
        }

        mutating func add(_ line: [UInt8]) {
            bytes += line
            bytes.append(UInt8(ascii: "\n"))
        }

        /// Adds one line per row, with the cells separated by a comma and a space.
        mutating func add(rows: [[String]]) {
            for row in rows { add(row.joined(separator: ", ")) }
        }
    }
}

/// The bordered table that etcdctl prints with `-w table`. Cells are right-aligned; headers are centred and in upper
/// case.
enum FramedTable {
    /// A wider cell is wrapped at spaces.
    private static let maxCellWidth = 30

    static func text(_ header: [String], _ rows: [[String]]) -> String {
        let headerCells = header.map { wrapped($0.uppercased()) }
        let cells = rows.map { $0.map(SafeText.printable).map(wrapped) }
        let widths = header.indices.map { column in
            ([headerCells] + cells).flatMap { column < $0.count ? $0[column].map(\.count) : [] }.max() ?? 0
        }
        let rule = "+" + widths.map { String(repeating: "-", count: $0 + 2) + "+" }.joined() + "\n"
        func row(_ row: [[String]], _ pad: (String, Int) -> String) -> String {
            (0..<(row.map(\.count).max() ?? 0)).map { line in
                "|"
                    + row.enumerated().map { column, lines in
                        " \(pad(line < lines.count ? lines[line] : "", widths[column])) |"
                    }
                    .joined() + "\n"
            }.joined()
        }
        func spaces(_ count: Int) -> String { String(repeating: " ", count: max(count, 0)) }
        let top = row(headerCells) { text, width in
            spaces((width - text.count) / 2) + text + spaces(width - text.count - (width - text.count) / 2)
        }
        let body = cells.map { row($0) { text, width in spaces(width - text.count) + text } }.joined()
        return rule + top + rule + body + rule
    }

    private static func wrapped(_ cell: String) -> [String] {
        guard cell.count > maxCellWidth else { return [cell] }
        var lines: [String] = []
        for word in cell.split(separator: " ") {
            if let last = lines.last, last.count + 1 + word.count <= maxCellWidth {
                lines[lines.count - 1] = last + " " + word
            } else {
                lines.append(String(word))
            }
        }
        return lines
    }
}
