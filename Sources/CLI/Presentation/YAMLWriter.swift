import GoCompat
import Kubernetes
import OperatorText

/// Writes JSON data as YAML in the layout of `kubectl`, which reads YAML 1.1. A string is quoted unless it is certain
/// to be read back as the same string.
enum YAMLWriter {
    /// YAML limits a key without the `?` indicator to 1024 characters.
    private static let maxSimpleKeyBytes = 1000
    private static let keywords: Set<String> = ["y", "n", "yes", "no", "on", "off", "true", "false", "null"]

    /// - Parameter dashes: The number of list elements that begin on the first line. Their dashes replace its last
    ///   indents.
    static func write(_ value: JSONValue, to output: inout DisplayLines, depth: Int = 0, dashes: Int = 0) {
        var dashes = dashes
        func add(_ line: String) {
            output.add(String(repeating: "- ", count: dashes) + line, depth: depth - dashes)
            dashes = 0
        }
        func add(leaf: JSONValue, label: String, blockDepth: Int) {
            guard case .string(let bytes) = leaf, fitsBlock(bytes) else { return add(label + inline(leaf)) }
            add(label + (bytes.last == UInt8(ascii: "\n") ? "|" : "|-"))
            output.add(text: bytes[...], depth: blockDepth) { String(decoding: $0, as: UTF8.self) }
        }
        switch value {
        case .array(let elements) where !elements.isEmpty:
            for element in elements where !output.isTruncated {
                write(element, to: &output, depth: depth + 1, dashes: dashes + 1)
                dashes = 0
            }
        case .object(let members) where !members.isEmpty:
            for (name, child) in members where !output.isTruncated {
                var key = inline(.string(name))
                if key.utf8.count > maxSimpleKeyBytes {
                    add("? " + key)
                    key = ""
                }
                if child.members.isEmpty, child.elements.isEmpty {
                    add(leaf: child, label: key + ": ", blockDepth: depth + 1)
                } else {
                    add(key + ":")
                    write(child, to: &output, depth: child.members.isEmpty ? depth : depth + 1)
                }
            }
        default: add(leaf: value, label: "", blockDepth: max(depth, 1))
        }
    }

    /// Returns the value on one line.
    static func inline(_ value: JSONValue) -> String {
        guard case .string(let bytes) = value else { return value.line }
        let text = String(decoding: bytes, as: UTF8.self)
        if isPlain(text) { return text }
        let escaped: String = Escaping.text(bytes[...]) { scalar in
            switch scalar {
            case "\"", "\\": "\\" + String(scalar)
            case "\n": "\\n"
            case "\t": "\\t"
            case _ where !needsEscape(scalar): nil
            // Unlike JSON, YAML has no surrogate pairs.
            case _ where scalar.value > 0xffff: "\\U" + GoFormat.hex(UInt64(scalar.value), width: 8)
            default: "\\u" + GoFormat.hex(UInt64(scalar.value), width: 4)
            }
        }
        return "\"" + escaped + "\""
    }

    private static func isPlain(_ text: String) -> Bool {
        guard let first = text.first, text.last != " ", text.last != ":" else { return false }
        var previous: Unicode.Scalar = " "
        for scalar in text.unicodeScalars {
            if !scalar.isASCII || needsEscape(scalar) { return false }
            if (previous, scalar) == (":", " ") || (previous, scalar) == (" ", "#") { return false }
            previous = scalar
        }
        if first.isNumber {
            // A quantity, an IPv4 address or a UID, as opposed to a number in any base or a timestamp.
            let hasUnit = text.contains { !$0.isHexDigit && !"xXoO_.+- ".contains($0) }
            let dots = text.count { $0 == "." }
            let hyphens = text.count { $0 == "-" }
            return !text.utf8.contains(UInt8(ascii: ":")) && (hasUnit || dots > 2 || hyphens > 2)
        }
        if first.isLetter { return text.utf8.count > 5 || !keywords.contains(text.lowercased()) }
        return first == "/" || first == "(" || (text.hasPrefix("--") && text.dropFirst(2).first?.isLetter == true)
    }

    /// Whether the text has several lines, and a literal block without further indicators preserves it.
    private static func fitsBlock(_ bytes: [UInt8]) -> Bool {
        guard bytes.contains(UInt8(ascii: "\n")), bytes[0] > 0x20, !bytes.suffix(2).elementsEqual("\n\n".utf8) else {
            return false
        }
        return String(decoding: bytes, as: UTF8.self).unicodeScalars.allSatisfy {
            $0 == "\n" || $0 == "\t" || !needsEscape($0)
        }
    }

    private static func needsEscape(_ scalar: Unicode.Scalar) -> Bool {
        SafeText.isUnsafe(scalar) || scalar.value == 0xfffe || scalar.value == 0xffff
    }
}
