import Foundation

/// The `-w json` output. As in etcdctl, this is Go's encoding of the structs: fields in declaration order, and unquoted numbers.
extension V3.Message {
    func goJSON(as schema: V3.MessageSchema) -> String { "{" + goFields(as: schema).joined(separator: ",") + "}" }

    /// Returns `"name":value` for each field that is not zero.
    func goFields(as schema: V3.MessageSchema) -> [String] {
        schema.fields.compactMap { field in
            guard let value = fields[field.name], !value.isZero else { return nil }
            let text = Self.goJSON(value, field.kind)
            guard case .responseOp = schema else { return "\"\(field.name)\":\(text)" }
            // Go wraps a protobuf oneof in another object, named after the generated type.
            let name = field.name.split(separator: "_").map { $0.prefix(1).uppercased() + $0.dropFirst() }.joined()
            return "\"Response\":{\"\(name)\":\(text)}"
        }
    }

    private static func goJSON(_ value: V3.Value, _ kind: V3.MessageSchema.Kind) -> String {
        switch value {
        case .int(let value): String(value)
        case .unsigned(let value): String(value)
        case .bool(let value): String(value)
        case .text(let value): GoText.json(value)
        case .bytes(let value): goJSON(value)
        case .message(let value): if case .message(let schema) = kind { value.goJSON(as: schema) } else { "{}" }
        case .list(let values): "[" + values.map { goJSON($0, kind) }.joined(separator: ",") + "]"
        }
    }

    static func goJSON(_ bytes: [UInt8]) -> String { "\"\(Data(bytes).base64EncodedString())\"" }
}

extension V3.Value {
    /// True for a default value, which both encodings omit.
    var isZero: Bool {
        switch self {
        case .int(let value): value == 0
        case .unsigned(let value): value == 0
        case .bool(let value): !value
        case .text(let value): value.isEmpty
        case .bytes(let value): value.isEmpty
        case .message: false
        case .list(let values): values.isEmpty
        }
    }
}

/// The `-w protobuf` output.
extension V3.Message {
    func protobuf(as schema: V3.MessageSchema) -> [UInt8] {
        var bytes: [UInt8] = []
        for field in schema.fields {
            guard let value = fields[field.name], !value.isZero else { continue }
            if case .list(let values) = value {
                for value in values { Self.append(value, field, to: &bytes) }
            } else {
                Self.append(value, field, to: &bytes)
            }
        }
        return bytes
    }

    private static func append(_ value: V3.Value, _ field: V3.MessageSchema.Field, to bytes: inout [UInt8]) {
        func appendNumber(_ value: UInt64) {
            appendVarint(UInt64(field.number) << 3, to: &bytes)
            appendVarint(value, to: &bytes)
        }
        func block(_ block: [UInt8]) {
            appendVarint(UInt64(field.number) << 3 | 2, to: &bytes)
            appendVarint(UInt64(block.count), to: &bytes)
            bytes += block
        }
        switch value {
        case .int(let value): appendNumber(UInt64(bitPattern: value))
        case .unsigned(let value): appendNumber(value)
        case .bool(let value): appendNumber(value ? 1 : 0)
        case .text(let value): block(Array(value.utf8))
        case .bytes(let value): block(value)
        case .message(let value): if case .message(let schema) = field.kind { block(value.protobuf(as: schema)) }
        case .list: break
        }
    }

    private static func appendVarint(_ value: UInt64, to bytes: inout [UInt8]) {
        var rest = value
        while rest >= 0x80 {
            bytes.append(UInt8(truncatingIfNeeded: rest) | 0x80)
            rest >>= 7
        }
        bytes.append(UInt8(rest))
    }
}
