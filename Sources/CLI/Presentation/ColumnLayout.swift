/// Aligns text in columns.
package enum ColumnLayout {
    /// Makes each column as wide as its widest cell. The last one is not padded, and suits names of any length.
    ///
    /// - Parameter paint: Adds colour codes to a cell, which take no space.
    package static func text(
        _ rows: [[String]], isRightAligned: Bool = false, separator: String = "  ", paint: (String) -> String = { $0 }
    ) -> String {
        var widths: [Int] = []
        for row in rows {
            widths += repeatElement(0, count: max(0, row.count - widths.count))
            for (column, cell) in row.enumerated() { widths[column] = max(widths[column], cell.count) }
        }
        return rows.map { row in
            let cells = zip(row.dropLast(), widths).map { cell, width in
                let padding = String(repeating: " ", count: width - cell.count)
                return isRightAligned ? padding + paint(cell) : paint(cell) + padding
            }
            return (cells + row.suffix(1).map(paint)).joined(separator: separator)
        }.joined(separator: "\n")
    }

    /// A cell of a fixed width, for rows that are printed one at a time.
    package static func padded(_ cell: String, to width: Int) -> String {
        cell + String(repeating: " ", count: max(0, width - cell.count))
    }
}
