import Foundation

/// The namespace of the v3 client, which uses etcd's JSON gateway.
enum V3 {}

extension V3 {
    /// The value of a protobuf field.
    enum Value: Equatable, Sendable {
        /// A signed integer of any width, or an enum's number.
        case int(Int64)
        case unsigned(UInt64)
        case bool(Bool)
        case text(String)
        case bytes([UInt8])
        case message(Message)
        case list([Value])

        static func bytes(_ text: String) -> Value { .bytes(Array(text.utf8)) }
    }

    /// A dynamically typed protobuf message, keyed by etcd's field names. Zero and empty fields may be absent.
    struct Message: Equatable, Sendable, ExpressibleByDictionaryLiteral {
        var fields: [String: Value]

        init(dictionaryLiteral elements: (String, Value)...) {
            fields = Dictionary(elements) { _, last in last }
        }

        subscript(name: String) -> Value? {
            get { fields[name] }
            set { fields[name] = newValue }
        }

        func int(_ name: String) -> Int64 { if case .int(let value)? = fields[name] { value } else { 0 } }
        func unsigned(_ name: String) -> UInt64 { if case .unsigned(let value)? = fields[name] { value } else { 0 } }
        func bool(_ name: String) -> Bool { if case .bool(let value)? = fields[name] { value } else { false } }
        func text(_ name: String) -> String { if case .text(let value)? = fields[name] { value } else { "" } }
        func bytes(_ name: String) -> [UInt8] { if case .bytes(let value)? = fields[name] { value } else { [] } }
        func message(_ name: String) -> Message? { if case .message(let value)? = fields[name] { value } else { nil } }

        func messages(_ name: String) -> [Message] {
            list(name).compactMap { if case .message(let value) = $0 { value } else { nil } }
        }

        func texts(_ name: String) -> [String] {
            list(name).compactMap { if case .text(let value) = $0 { value } else { nil } }
        }

        func list(_ name: String) -> [Value] { if case .list(let values)? = fields[name] { values } else { [] } }

        /// The response header; empty if the message has none.
        var header: Message { message("header") ?? [:] }
        var revision: Int64 { header.int("revision") }
    }
}

/// The gateway's JSON mapping: 64-bit integers are strings, bytes are base64, enums are names, and zero values are omitted.
extension V3.Message {
    /// - Returns: Nil if the JSON is not an object, or a field's type does not match `schema`.
    init?(json: [UInt8], as schema: V3.MessageSchema) {
        guard let object = try? JSONSerialization.jsonObject(with: Data(json)) as? [String: Any] else { return nil }
        self.init(object, as: schema)
    }

    init?(_ object: [String: Any], as schema: V3.MessageSchema) {
        fields = [:]
        for field in schema.fields {
            guard let jsonValue = object[field.name], !(jsonValue is NSNull) else { continue }
            if field.isRepeated {
                guard let elements = jsonValue as? [Any] else { return nil }
                var values: [V3.Value] = []
                for element in elements {
                    guard let value = Self.value(of: element, field.kind) else { return nil }
                    values.append(value)
                }
                fields[field.name] = .list(values)
            } else {
                guard let value = Self.value(of: jsonValue, field.kind) else { return nil }
                fields[field.name] = value
            }
        }
    }

    private static func value(of jsonValue: Any, _ kind: V3.MessageSchema.Kind) -> V3.Value? {
        switch kind {
        case .int: ((jsonValue as? String).flatMap { Int64($0) } ?? (jsonValue as? NSNumber)?.int64Value).map { .int($0) }
        case .unsigned:
            ((jsonValue as? String).flatMap { UInt64($0) } ?? (jsonValue as? NSNumber)?.uint64Value).map { .unsigned($0) }
        case .bool: (jsonValue as? Bool).map { .bool($0) }
        case .text: (jsonValue as? String).map { .text($0) }
        case .bytes: (jsonValue as? String).flatMap { Data(base64Encoded: $0) }.map { .bytes(Array($0)) }
        case .enumeration(let names):
            ((jsonValue as? String).flatMap { names.firstIndex(of: $0) } ?? (jsonValue as? NSNumber)?.intValue).map {
                .int(Int64($0))
            }
        case .message(let schema): (jsonValue as? [String: Any]).flatMap { V3.Message($0, as: schema) }.map { .message($0) }
        }
    }

    /// The message as a request body. Numbers are unquoted: the gateway rejects quoted enum numbers, and accepts other integers
    /// in both forms.
    var json: String {
        "{" + fields.sorted { $0.key < $1.key }.map { "\"\($0)\":\(Self.json($1))" }.joined(separator: ",") + "}"
    }

    private static func json(_ value: V3.Value) -> String {
        switch value {
        case .int(let value): "\(value)"
        case .unsigned(let value): "\(value)"
        case .bool(let value): "\(value)"
        case .text(let value): GoText.json(value)
        case .bytes(let value): "\"\(Data(value).base64EncodedString())\""
        case .message(let value): value.json
        case .list(let values): "[" + values.map(json).joined(separator: ",") + "]"
        }
    }
}
