import GoCompat

/// The known fields of a protobuf message, by number.
typealias ProtobufSchema = [Int: (name: String, type: ProtobufTree.FieldType)]

/// Writes a protobuf message as an indented tree. Fields that the schema lacks appear under their numbers.
enum ProtobufTree {
    enum FieldType: Sendable {
        /// A number, string or message, as the bytes suggest.
        case any
        case message(ProtobufSchema)
        /// An entry of a map from strings to strings or bytes.
        case mapEntry
        /// Seconds in field 1 and nanoseconds in field 2.
        case time
    }

    /// Deeper messages are shown as bytes. This bounds the recursion, and how often a byte is examined.
    private static let maxDepth = 24

    static func write(_ message: ProtobufMessage, schema: ProtobufSchema, to output: inout DisplayLines, depth: Int = 0) {
        var previous = 0
        for (number, value) in message.fields where !output.isTruncated {
            let (name, type) = schema[number] ?? ("\(number)", .any)
            switch value {
            case .varint(let bits): output.add("\(name): \(Int64(bitPattern: bits))", depth: depth)
            case .fixed(let bytes): output.add("\(name): 0x\(Hex.encoded(bytes.reversed()))", depth: depth)
            // Kubernetes writes the fields that are not set, too.
            case .bytes(let bytes) where bytes.isEmpty && schema[number] != nil: break
            case .bytes(let bytes): write(bytes, name, type, isRepeated: number == previous, to: &output, depth: depth)
            }
            previous = number
        }
    }

    private static func write(
        _ bytes: ArraySlice<UInt8>, _ name: String, _ type: FieldType, isRepeated: Bool, to output: inout DisplayLines, depth: Int
    ) {
        guard depth < maxDepth, let message = ProtobufMessage(bytes) else {
            return write(leaf: bytes, name, to: &output, depth: depth)
        }
        var schema: ProtobufSchema = [:]
        switch type {
        case .any:
            // Many short strings are also well-formed messages, but nearly every message has a tag or a length below 0x20.
            if bytes.allSatisfy({ $0 >= 0x20 }), SafeText.isUTF8(bytes) {
                return write(leaf: bytes, name, to: &output, depth: depth)
            }
        case .message(let fields): schema = fields
        case .mapEntry:
            guard let key = message.bytes(1), let value = message.bytes(2) else { break }
            if !isRepeated { output.add(name + ":", depth: depth) }
            return write(leaf: value, SafeText.escaped(key), to: &output, depth: depth + 1)
        case .time:
            guard let seconds = message.integer(1) else { break }
            return output.add("\(name): \(RFC3339(seconds: seconds, nanoseconds: message.integer(2) ?? 0).text())", depth: depth)
        }
        output.add(name + ":", depth: depth)
        write(message, schema: schema, to: &output, depth: depth + 1)
    }

    /// Text of several lines stays on several lines, so that a diff shows the one that changed.
    static func write(leaf bytes: ArraySlice<UInt8>, _ name: String, to output: inout DisplayLines, depth: Int) {
        if !SafeText.isText(bytes) {
            output.add("\(name): (\(bytes.count) bytes)", depth: depth)
            output.add(binary: bytes, depth: depth + 1)
        } else if bytes.contains(UInt8(ascii: "\n")) {
            output.add("\(name): |", depth: depth)
            output.add(text: bytes, depth: depth + 1)
        } else {
            output.add("\(name): \(bytes.isEmpty ? "\"\"" : SafeText.escaped(bytes))", depth: depth)
        }
    }
}
