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
    private let bytes: [UInt8]

    package init(_ bytes: [UInt8]) { self.bytes = bytes }

    package var json: JSONValue { .string(bytes) }
}

/// Construction and printing of the tools' JSON output.
extension JSONValue: JSONConvertible, ExpressibleByDictionaryLiteral {
    /// An object with its members in this order. A nil value omits its member.
    package init(dictionaryLiteral fields: (String, (any JSONConvertible)?)...) {
        var members: [Member] = []
        members.reserveCapacity(fields.count)
        for case (let name, let value?) in fields {
            members.append((Array(name.utf8), value.json))
            if type(of: value) == JSONBytes.self, case .string(let bytes) = value.json, !SafeText.isUTF8(bytes[...]) {
                members.append((Array("\(name)Base64".utf8), JSONValue(base64: bytes)))
            }
        }
        self = .object(members)
    }

    /// The member for a key's value, or `hidden` for a Kubernetes Secret.
    package static func contents(_ value: [UInt8], of key: [UInt8]) -> JSONValue {
        ObjectMetadata(value)?.isSecret ?? StoredValue.mayBeSecret(value, at: key)
            ? ["hidden": true] : ["value": JSONBytes(value)]
    }

    package var json: JSONValue { self }

    /// This object, followed by the members of another.
    package func adding(_ other: JSONValue) -> JSONValue { .object(members + other.members) }

    /// The value on one line that is safe for a terminal.
    package var line: String {
        var text: [UInt8] = []
        text.reserveCapacity(256)
        append(to: &text)
        return String(decoding: text, as: UTF8.self)
    }

    func append(to text: inout [UInt8]) {
        switch self {
        case .null: text += "null".utf8
        case .bool(let value): text += value.description.utf8
        case .number(let digits): text += digits
        case .string(let bytes): Self.append(quoting: bytes, to: &text)
        case .array(let values):
            text.append(UInt8(ascii: "["))
            for (offset, value) in values.enumerated() {
                if offset > 0 { text.append(UInt8(ascii: ",")) }
                value.append(to: &text)
            }
            text.append(UInt8(ascii: "]"))
        case .object(let members):
            text.append(UInt8(ascii: "{"))
            for (offset, member) in members.enumerated() {
                if offset > 0 { text.append(UInt8(ascii: ",")) }
                Self.append(quoting: member.name, to: &text)
                text.append(UInt8(ascii: ":"))
                member.value.append(to: &text)
            }
            text.append(UInt8(ascii: "}"))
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
                member.value.write(
                    to: &output, depth: depth + 1, label: JSONValue.string(member.name).line + ": ", suffix: comma)
            }
            output.add("}" + suffix, depth: depth)
        default: output.add(label + line + suffix, depth: depth)
        }
    }

    private static func append(quoting bytes: [UInt8], to text: inout [UInt8]) {
        text.append(UInt8(ascii: "\""))
        Escaping.append(bytes[...], to: &text) { scalar in
            switch scalar {
            case "\"": "\\\""
            case "\\": "\\\\"
            case "\n": "\\n"
            case "\t": "\\t"
            default: SafeText.isUnsafe(scalar) ? Escaping.unicodeEscape(scalar) : nil
            }
        }
        text.append(UInt8(ascii: "\""))
    }
}
