import GoCompat
import History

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
        return ColumnLayout.text(rows + [row(total, "(total)")], isRightAligned: true)
    }

    package var json: JSONValue {
        let groups: [JSONValue] = groups.map {
            ["prefix": JSONBytes($0.prefix), "keys": $0.amount.keys, "bytes": $0.amount.bytes]
        }
        let other: JSONValue = ["keys": other.keys, "bytes": other.bytes]
        return [
            "prefix": JSONBytes(prefix), "keys": total.keys, "bytes": total.bytes, "groups": groups, "other": other,
        ]
    }
}
