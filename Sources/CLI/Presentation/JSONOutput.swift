import GoCompat
import Kubernetes
import OperatorText

/// A value that the tools print as JSON.
package protocol JSONConvertible {
    var json: JSONValue { get }
}

extension JSONConvertible where Self: BinaryInteger {
    package var json: JSONValue { JSONValue(self) }
}

extension Int: JSONConvertible {}
extension Int64: JSONConvertible {}
extension UInt32: JSONConvertible {}
extension UInt64: JSONConvertible {}

extension Bool: JSONConvertible {
    package var json: JSONValue { .bool(self) }
}

extension String: JSONConvertible {
    package var json: JSONValue { JSONValue(self) }
}

extension Array: JSONConvertible where Element: JSONConvertible {
    package var json: JSONValue { .array(map { $0.json }) }
}

/// A byte string as text. If it is not valid UTF-8, its member `NAME` is followed by `NAMEBase64`, so that nothing is
/// lost.
package struct JSONBytes: JSONConvertible {
    fileprivate let bytes: [UInt8]

    package init(_ bytes: [UInt8]) { self.bytes = bytes }

    package var json: JSONValue { .string(bytes) }
}

/// Construction and printing of the tools' JSON output.
extension JSONValue: JSONConvertible, ExpressibleByDictionaryLiteral {
    /// An object with its members in this order. A nil value omits its member.
    package init(dictionaryLiteral fields: (String, (any JSONConvertible)?)...) {
        var members: [Member] = []
        for case (let name, let value?) in fields {
            members.append((Array(name.utf8), value.json))
            if let bytes = (value as? JSONBytes)?.bytes, !SafeText.isUTF8(bytes[...]) {
                members.append((Array("\(name)Base64".utf8), JSONValue(base64: bytes)))
            }
        }
        self = .object(members)
    }

    /// The member for a key's value, or `hidden` for a Kubernetes Secret.
    package static func contents(_ value: [UInt8]) -> JSONValue {
        ObjectMetadata(value)?.isSecret == true ? ["hidden": true] : ["value": JSONBytes(value)]
    }

    package var json: JSONValue { self }

    /// This object, followed by the members of another.
    package func adding(_ other: JSONValue) -> JSONValue { .object(members + other.members) }

    /// The value on one line that is safe for a terminal.
    package var line: String {
        switch self {
        case .null: "null"
        case .bool(let value): "\(value)"
        case .number(let digits): String(decoding: digits, as: UTF8.self)
        case .string(let bytes): Self.quoted(bytes)
        case .array(let values): "[" + values.map(\.line).joined(separator: ",") + "]"
        case .object(let members):
            "{" + members.map { Self.quoted($0.name) + ":" + $0.value.line }.joined(separator: ",") + "}"
        }
    }

    /// The whole value as YAML that is safe for a terminal. Print it with a final newline, which may be part of the
    /// last string.
    package var yaml: String {
        var output = DisplayLines(maxLines: .max)
        YAMLWriter.write(self, to: &output)
        return output.lines.joined(separator: "\n")
    }

    /// The whole value as pretty-printed JSON that is safe for a terminal.
    package var indented: String {
        var output = DisplayLines(maxLines: .max)
        write(to: &output)
        return output.lines.joined(separator: "\n")
    }

    /// Pretty-prints the value with its members in their order and its numbers as they were written.
    func write(to output: inout DisplayLines, depth: Int = 0, label: String = "", suffix: String = "") {
        switch self {
        case .array(let values) where !values.isEmpty:
            output.add(label + "[", depth: depth)
            for (offset, value) in values.enumerated() where !output.isTruncated {
                value.write(to: &output, depth: depth + 1, suffix: offset + 1 < values.count ? "," : "")
            }
            output.add("]" + suffix, depth: depth)
        case .object(let members) where !members.isEmpty:
            output.add(label + "{", depth: depth)
            for (offset, member) in members.enumerated() where !output.isTruncated {
                let comma = offset + 1 < members.count ? "," : ""
                member.value.write(to: &output, depth: depth + 1, label: Self.quoted(member.name) + ": ", suffix: comma)
            }
            output.add("}" + suffix, depth: depth)
        default: output.add(label + line + suffix, depth: depth)
        }
    }

    private static func quoted(_ bytes: [UInt8]) -> String {
        if bytes.allSatisfy({ $0 >= 0x20 && $0 < 0x7f && $0 != UInt8(ascii: "\"") && $0 != UInt8(ascii: "\\") }) {
            return "\"" + String(decoding: bytes, as: UTF8.self) + "\""
        }
        var text = "\""
        for scalar in String(decoding: bytes, as: UTF8.self).unicodeScalars {
            switch scalar {
            case "\"": text += "\\\""
            case "\\": text += "\\\\"
            case "\n": text += "\\n"
            case "\t": text += "\\t"
            case _ where SafeText.isUnsafe(scalar):
                for unit in scalar.utf16 { text += "\\u" + GoFormat.hex(UInt64(unit), width: 4) }
            default: text.unicodeScalars.append(scalar)
            }
        }
        return text + "\""
    }
}
