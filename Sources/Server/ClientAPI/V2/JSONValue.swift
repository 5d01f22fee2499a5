/// A parsed JSON value (RFC 8259). Used only for the small bodies of administrative endpoints.
enum JSONValue: Equatable {
    case null
    case bool(Bool)
    /// The number's raw bytes.
    case number([UInt8])
    case string([UInt8])
    case array([JSONValue])
    case object([(name: [UInt8], value: JSONValue)])

    /// A syntax error with a human-readable message.
    struct Malformed: Error, Equatable {
        let message: String
    }

    /// Larger bodies are rejected, because the parsed form is many times larger than the text.
    static let maxBytes = 64 << 10

    static func parse(_ text: [UInt8]) throws(Malformed) -> JSONValue {
        if text.count > maxBytes { throw Malformed(message: "request body too large") }
        var reader = JSONReader(text)
        return try reader.parseDocument()
    }

    /// Go's name for the value's type.
    var kind: String {
        switch self {
        case .null: "null"
        case .bool: "bool"
        case .number: "number"
        case .string: "string"
        case .array: "array"
        case .object: "object"
        }
    }

    /// Looks up an object member. Names are case-insensitive, as in Go.
    subscript(name: String) -> JSONValue? {
        guard case .object(let members) = self else { return nil }
        return members.last { String(decoding: $0.name, as: UTF8.self).lowercased() == name.lowercased() }?.value
    }

    static func == (left: JSONValue, right: JSONValue) -> Bool {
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
