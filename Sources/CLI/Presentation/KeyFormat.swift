import GoCompat
import History
import MVCC
import OperatorText

/// Formats and parses v3 keys, which are arbitrary bytes. Printable keys appear as text and all others as `X'00FF'`, as
/// in the `v3_keys` view.
package enum KeyFormat {
    /// Returns a single line that `parse` converts back to the same bytes.
    package static func format(_ key: [UInt8]) -> String {
        if isText(key), unquoted(key) == nil { return String(decoding: key, as: UTF8.self) }
        return "X'\(Hex.encoded(key, uppercase: true))'"
    }

    /// Accepts both `ByteText` and the hexadecimal form.
    package static func parse(_ text: String) -> [UInt8] { unquoted(Array(text.utf8)) ?? ByteText.bytes(text) }

    /// Returns true for valid UTF-8 without control or format characters.
    package static func isText(_ bytes: [UInt8]) -> Bool {
        if bytes.allSatisfy({ $0 >= 0x20 && $0 < 0x7f }) { return true }
        let text = String(decoding: bytes, as: UTF8.self)
        guard text.utf8.elementsEqual(bytes), ByteText.isPlain(text) else { return false }
        return text.unicodeScalars.allSatisfy { scalar in
            let category = scalar.properties.generalCategory
            return category != .control && category != .format
        }
    }

    private static func unquoted(_ text: [UInt8]) -> [UInt8]? {
        guard text.starts(with: "X'".utf8), text.last == UInt8(ascii: "'"), !text.count.isMultiple(of: 2) else {
            return nil
        }
        return Hex.decoded(text.dropFirst(2).dropLast())
    }
}

/// A key or a prefix on a command line.
package struct KeyArgument {
    private let bytes: [UInt8]
    package let isPrefix: Bool

    package init(_ text: String, isPrefix: Bool) {
        bytes = KeyFormat.parse(text)
        self.isPrefix = isPrefix
    }

    /// In v2, `foo`, `/foo` and `/foo/` are the same key, and a prefix selects a node and its descendants.
    package func keys(in space: KeySpace) -> KeySelection {
        guard space == .v2 else {
            return isPrefix ? KeySelection(.v3, prefix: bytes) : KeySelection(.v3, KeyRange(bytes))
        }
        let path: [UInt8] = Self.path(bytes)
        return isPrefix ? KeySelection(subtree: path) : KeySelection(.v2, KeyRange(path))
    }

    /// The v2 node that a key names; empty for the root.
    package static func path(_ key: [UInt8]) -> [UInt8] {
        let cleaned = GoText.cleaned(path: key)
        return cleaned.last == UInt8(ascii: "/") ? Array(cleaned.dropLast()) : cleaned
    }
}
