import GoCompat
import History

/// Aligns rows in columns.
package enum ColumnLayout {
    /// All columns but the last are aligned to the right. The last one is for names of any length.
    package static func text(_ rows: [[String]]) -> String {
        var widths: [Int] = []
        for row in rows {
            widths += repeatElement(0, count: max(0, row.count - widths.count))
            for (column, cell) in row.enumerated() { widths[column] = max(widths[column], cell.count) }
        }
        return rows.map { row in
            let cells = zip(row.dropLast(), widths).map { String(repeating: " ", count: $1 - $0.count) + $0 }
            return (cells + row.suffix(1)).joined(separator: "  ")
        }.joined(separator: "\n")
    }
}

extension UsageReport {
    /// A table with the largest group first and the total last.
    package var text: String {
        let total = total
        func row(_ amount: Amount, _ name: String) -> [String] {
            let percent = Int128(amount.bytes) * 100 / Int128(max(1, total.bytes))
            return [GoFormat.size(amount.bytes), "\(percent)%", "\(amount.keys)", name]
        }
        var rows = [["BYTES", "SHARE", "KEYS", "PREFIX"]] + groups.map { row($0.amount, KeyFormat.format($0.prefix)) }
        if other.keys > 0 { rows.append(row(other, "(other)")) }
        return ColumnLayout.text(rows + [row(total, "(total)")])
    }

    package var json: JSONValue {
        func fields(_ amount: Amount) -> [JSONField] { [("keys", JSONValue(amount.keys)), ("bytes", JSONValue(amount.bytes))] }
        let groups = groups.map { JSONValue(fields: JSONValue.fields("prefix", bytes: $0.prefix) + fields($0.amount)) }
        let parts: [JSONField] = [("groups", .array(groups)), ("other", JSONValue(fields: fields(other)))]
        return JSONValue(fields: JSONValue.fields("prefix", bytes: prefix) + fields(total) + parts)
    }
}
