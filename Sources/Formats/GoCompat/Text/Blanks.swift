/// Whitespace trimming and list splitting for flag values.
package enum Blanks {
    package static func trimmed(_ text: some StringProtocol) -> String {
        let head = text.drop(while: \.isWhitespace)
        guard let last = head.lastIndex(where: { !$0.isWhitespace }) else { return "" }
        return String(head[...last])
    }

    /// Items of a comma separated list, trimmed, without empty ones.
    package static func items(_ text: String) -> [String] {
        text.split(separator: ",").map { trimmed($0) }.filter { !$0.isEmpty }
    }

    /// Like `items`, without double quotes. etcdctl reads its endpoints as CSV, and so overlooks the quotes that an
    /// environment file leaves in a variable.
    package static func endpoints(_ text: String) -> [String] { items(text.filter { $0 != "\"" }) }
}
