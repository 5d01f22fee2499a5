import GoCompat

/// Converts a stored object to JSON, by the rules of Go's `encoding/json`.
///
/// A field that `APITypes` lacks, or whose bytes do not fit its type, appears under its number.
struct ObjectDecoder {
    private typealias Wire = ProtobufMessage.Value

    /// The decoded form is many times larger. etcd accepts 1.5 MiB by default.
    static let maxBytes = 2 << 20
    /// Deeper messages are shown as bytes. This bounds the recursion, and how often a byte is examined.
    private static let maxDepth = 24
    /// `clusterName`, which all metadata had up to Kubernetes 1.24, and `initializers`. kube-apiserver drops them too.
    private static let removedMetadata: [Int] = [15, 16]
    /// The values that `omitempty` leaves out.
    private static let emptyValues: [JSONValue] = [.null, .bool(false), JSONValue(0), .string([])]

    /// Bounds time and memory, because an empty message of two bytes stands for all the fields of its type.
    private var remainingFields = 1_000_000
    private var depth = 0
    private var numberNames: Set<[UInt8]> = []

    /// Returns nil if the value is malformed or exceeds a limit.
    static func decode(_ value: [UInt8]) -> JSONValue? {
        var numberNames: Set<[UInt8]> = []
        return decode(value, numberNames: &numberNames)
    }

    /// - Parameter numberNames: Receives the names of the fields that appear under their numbers.
    static func decode(_ value: [UInt8], numberNames: inout Set<[UInt8]>) -> JSONValue? {
        guard value.count <= maxBytes else { return nil }
        switch StoredValue(value) {
        case .protobuf(let apiVersion, let kind, let body):
            guard let message = ProtobufMessage(body) else { return nil }
            var decoder = ObjectDecoder()
            let tree = decoder.decodeMessage(message, APITypes.fields(apiVersion: apiVersion, kind: kind))
            guard decoder.remainingFields >= 0 else { return nil }
            numberNames = decoder.numberNames
            return tree.setting("apiVersion", to: JSONValue(apiVersion)).setting("kind", to: JSONValue(kind))
        case .json(let text): return parseJSON(text)
        case .encrypted, nil: return nil
        }
    }

    private mutating func decodeMessage(
        _ message: ProtobufMessage, _ fields: [APITypes.Field], dropping dropped: [Int] = []
    ) -> JSONValue {
        remainingFields -= max(message.fields.count, fields.count)
        guard remainingFields >= 0 else { return .null }
        depth += 1
        defer { depth -= 1 }
        var unread = [Int: [Wire]]()
        var members = [JSONValue.Member]()
        for (number, value) in message.fields { unread[number, default: []].append(value) }
        for field in fields {
            guard let value = decodeField(field, unread[field.number] ?? []) else { continue }
            let isStored = unread.removeValue(forKey: field.number) != nil
            if field.name.isEmpty {
                members += value.members
            } else if !field.omitsEmpty || (field.shape == .plain ? !Self.emptyValues.contains(value) : isStored) {
                members.append((field.name, value))
            }
        }
        for number in dropped { unread[number] = nil }
        for (number, values) in unread.sorted(by: { $0.key < $1.key }) {
            let guesses = values.map { decodeUnknown($0) }
            let name: [UInt8] = Array(String(number).utf8)
            numberNames.insert(name)
            members.append((name, guesses.count == 1 ? guesses[0] : .array(guesses)))
        }
        return .object(members)
    }

    /// Returns nil if the values do not fit the field's type.
    private mutating func decodeField(_ field: APITypes.Field, _ values: [Wire]) -> JSONValue? {
        guard let last = values.last else { return field.shape == .plain ? zero(of: field.type) : JSONValue.null }
        switch field.shape {
        case .plain, .pointer: return decodeValue(last, as: field.type)
        case .list:
            let elements = values.compactMap { decodeValue($0, as: field.type) }
            return elements.count == values.count ? .array(elements) : nil
        case .map:
            var members: [JSONValue.Member] = []
            for stored in values {
                guard case .bytes(let bytes) = stored, let entry = ProtobufMessage(bytes),
                    let value = decodeValue(
                        entry.fields.last(where: { $0.number == 2 })?.value ?? .bytes([]), as: field.type)
                else { return nil }
                members.append((Array(entry.bytes(1) ?? []), value))
            }
            return .object(members)
        }
    }

    private mutating func decodeValue(_ value: Wire, as type: APITypes.ValueType) -> JSONValue? {
        switch (type, value) {
        case (.bool, .varint(let bits)): return .bool(bits != 0)
        case (.int, .varint(let bits)): return JSONValue(Int64(bitPattern: bits))
        case (.string, .bytes(let bytes)): return .string(Array(bytes))
        case (.bytes, .bytes(let bytes)): return JSONValue(base64: Array(bytes))
        case (.wrapper(let wrapper), .bytes(let bytes)):
            return ProtobufMessage(bytes).flatMap { Self.unwrap($0, as: wrapper) }
        case (.message(let name), .bytes(let bytes)):
            guard depth < Self.maxDepth, let message = ProtobufMessage(bytes) else { return nil }
            return decodeMessage(
                message, APITypes.fields(of: name), dropping: name == "meta/v1.ObjectMeta" ? Self.removedMetadata : [])
        default: return nil
        }
    }

    private static func unwrap(_ message: ProtobufMessage, as wrapper: APITypes.Wrapper) -> JSONValue? {
        switch wrapper {
        case .time, .microTime:
            if message.fields.isEmpty { return .null }
            let time = RFC3339(
                seconds: message.integer(1) ?? 0, nanoseconds: wrapper == .time ? 0 : message.integer(2) ?? 0)
            return JSONValue(time.text(wrapper == .time ? .shortest : .microseconds))
        case .quantity: return JSONValue(message.fields.isEmpty ? "0" : message.text(1))
        case .intOrString:
            return message.integer(1) == 1 ? JSONValue(message.text(3)) : JSONValue(message.integer(2) ?? 0)
        case .strings: return .array(message.repeated(1).map { .string(Array($0)) })
        case .json:
            guard let raw = message.bytes(1) else { return .null }
            return parseJSON(Array(raw))
        }
    }

    /// Returns a number, a string, a message or hexadecimal digits, as the bytes suggest.
    private mutating func decodeUnknown(_ value: Wire) -> JSONValue {
        switch value {
        case .varint(let bits): return JSONValue(Int64(bitPattern: bits))
        case .fixed(let bytes): return JSONValue("0x" + Hex.encoded(bytes.reversed()))
        case .bytes(let bytes):
            let text = String(validating: bytes, as: UTF8.self)
            // Many short strings are also well-formed messages, but nearly every message has a tag or a length below
            // 0x20.
            if text == nil || bytes.contains(where: { $0 < 0x20 }), depth < Self.maxDepth,
                let message = ProtobufMessage(bytes)
            {
                return decodeMessage(message, [])
            }
            return JSONValue(text ?? "0x" + Hex.encoded(bytes))
        }
    }

    /// Go's zero value.
    private mutating func zero(of type: APITypes.ValueType) -> JSONValue? {
        switch type {
        case .bool, .int: return decodeValue(.varint(0), as: type)
        case .bytes: return .null
        case .string, .wrapper, .message: return decodeValue(.bytes([]), as: type)
        }
    }

    private static func parseJSON(_ text: [UInt8]) -> JSONValue? {
        var reader = JSONReader(text)
        return try? reader.parseDocument()
    }
}
