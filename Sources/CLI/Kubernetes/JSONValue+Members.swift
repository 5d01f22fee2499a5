import GoCompat

/// Construction of and access to decoded objects. Unlike the subscript, `member` matches names exactly, as Kubernetes
/// does.
extension JSONValue {
    package typealias Member = (name: [UInt8], value: JSONValue)

    package init(_ text: String) { self = .string(Array(text.utf8)) }
    package init(_ number: some BinaryInteger) { self = .number(Array(String(number).utf8)) }

    /// A string with the bytes in base64 (RFC 4648 §4).
    package init(base64 bytes: [UInt8]) { self = .string(Base64.encoded(bytes)) }

    /// For example `member("spec", "clusterIP")`.
    package func member(_ path: String...) -> JSONValue? {
        var value: JSONValue? = self
        for name in path { value = value?.members.last { $0.name.elementsEqual(name.utf8) }?.value }
        return value
    }

    /// Empty unless the value is an object.
    package var members: [Member] { if case .object(let members) = self { members } else { [] } }

    /// Empty unless the value is an array.
    package var elements: [JSONValue] { if case .array(let elements) = self { elements } else { [] } }

    /// The text of a string or a number, not escaped.
    package var scalarText: String? {
        switch self {
        case .string(let bytes), .number(let bytes): String(decoding: bytes, as: UTF8.self)
        case .null, .bool, .array, .object: nil
        }
    }

    /// Nil unless the value is an integer of 32 bits, as Kubernetes' counts are.
    var count: Int? { scalarText.flatMap { Int32($0) }.map { Int($0) } }

    /// Returns the object with one member replaced, added or, for nil, removed. Any other value is returned as it is.
    package func setting(_ name: String, to value: JSONValue?) -> JSONValue {
        guard case .object(var members) = self else { return self }
        members.removeAll { $0.name.elementsEqual(name.utf8) }
        if let value { members.append((Array(name.utf8), value)) }
        return .object(members)
    }

    /// The value with the members of all objects sorted by name. Of members with the same name the last remains, as in
    /// Go.
    var sortedByName: JSONValue {
        switch self {
        case .array(let elements): return .array(elements.map(\.sortedByName))
        case .object(let members):
            var sorted: [Member] = []
            for member in members.sorted(by: { $0.name.lexicographicallyPrecedes($1.name) }) {
                if sorted.last?.name == member.name { sorted.removeLast() }
                sorted.append((member.name, member.value.sortedByName))
            }
            return .object(sorted)
        case .null, .bool, .number, .string: return self
        }
    }
}
