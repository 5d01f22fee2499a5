/// A parsed JSON value (RFC 8259). Used only for the small bodies of administrative endpoints.
package enum JSONValue: Equatable, Sendable {
    case null
    case bool(Bool)
    /// The number's raw bytes.
    case number([UInt8])
    case string([UInt8])
    case array([JSONValue])
    case object([(name: [UInt8], value: JSONValue)])

    /// A syntax error with a human-readable message.
    package struct Malformed: Error, Equatable {
        package let message: String
        /// The position in the text at which the reader stopped.
        package let offset: Int

        package init(message: String, offset: Int = 0) {
            self.message = message
            self.offset = offset
        }
    }

    /// Larger bodies are rejected, because the parsed form is many times larger than the text.
    package static let maxBytes = 64 << 10

    package static func parse(_ text: [UInt8]) throws(Malformed) -> JSONValue {
        if text.count > maxBytes { throw Malformed(message: "request body too large") }
        var reader = JSONReader(text)
        return try reader.parseDocument()
    }

    /// The type of a value. It prints as Go names it.
    package enum Kind: String, Sendable, CustomStringConvertible {
        case null, bool, number, string, array, object

        package var description: String { rawValue }
    }

    package var kind: Kind {
        switch self {
        case .null: .null
        case .bool: .bool
        case .number: .number
        case .string: .string
        case .array: .array
        case .object: .object
        }
    }

    /// Looks up an object member. Names are case-insensitive, as in Go.
    package subscript(name: String) -> JSONValue? {
        guard case .object(let members) = self else { return nil }
        let wanted = name.lowercased().utf8
        return members.last { String(decoding: $0.name, as: UTF8.self).lowercased().utf8.elementsEqual(wanted) }?.value
    }

    package static func == (left: JSONValue, right: JSONValue) -> Bool {
        switch (left, right) {
        case (.null, .null): true
        case (.bool(let left), .bool(let right)): left == right
        case (.number(let left), .number(let right)), (.string(let left), .string(let right)): left == right
        case (.array(let left), .array(let right)): left == right
        case (.object(let left), .object(let right)):
            left.elementsEqual(right) { $0.name == $1.name && $0.value == $1.value }
        default: false
        }
    }
}
