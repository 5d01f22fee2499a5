import GoCompat
import History

extension UsageReport {
    /// A table with the largest group first and the total last.
    package var text: String {
        let total = total
        func row(_ amount: Amount, _ name: String) -> [String] {
            let percent = amount.allBytes * 100 / max(1, total.allBytes)
            let old: [String] = total.oldBytes > 0 ? [GoFormat.size(amount.oldBytes)] : []
            return [GoFormat.size(amount.bytes)] + old + ["\(percent)%", "\(amount.keys)", name]
        }
        let heading: [String] = ["BYTES"] + (total.oldBytes > 0 ? ["OLD REVISIONS"] : []) + ["SHARE", "KEYS", "PREFIX"]
        var rows = [heading] + groups.map { row($0.amount, KeyFormat.format($0.prefix)) }
        if other != Amount() { rows.append(row(other, "(other)")) }
        return ColumnLayout.text(rows + [row(total, "(total)")], isRightAligned: true)
    }

    package var json: JSONValue {
        func json(_ amount: Amount) -> JSONValue {
            ["keys": amount.keys, "bytes": amount.bytes, "oldRevisionBytes": amount.oldBytes]
        }
        func json(_ amount: Amount, of prefix: [UInt8]) -> JSONValue {
            (["prefix": JSONBytes(prefix)] as JSONValue).adding(json(amount))
        }
        func list(hasKeys: Bool) -> [JSONValue] {
            groups.filter { ($0.amount.keys > 0) == hasKeys }.map { json($0.amount, of: $0.prefix) }
        }
        return json(total, of: prefix).adding([
            "groups": list(hasKeys: true), "other": json(other), "deletedGroups": list(hasKeys: false),
        ])
    }
}
