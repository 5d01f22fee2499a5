/// One level of a protobuf message, decoded without a schema (protobuf.dev/programming-guides/encoding).
struct ProtobufMessage {
    enum Value {
        case varint(UInt64)
        case fixed(ArraySlice<UInt8>)
        /// A string, a byte string or a nested message.
        case bytes(ArraySlice<UInt8>)
    }

    /// Bounds the memory, because two bytes make a field.
    private static let maxFields = 500_000

    private(set) var fields: [(number: Int, value: Value)] = []

    /// Returns nil unless all of the bytes are well-formed fields, and at most `maxFields`.
    init?(_ bytes: ArraySlice<UInt8>) {
        var rest = bytes
        while !rest.isEmpty {
            guard fields.count < Self.maxFields, let tag = Self.readVarint(&rest), (1..<1 << 29).contains(tag >> 3),
                let value = Self.readValue(wireType: tag & 7, &rest)
            else { return nil }
            fields.append((Int(tag >> 3), value))
        }
    }

    func bytes(_ number: Int) -> ArraySlice<UInt8>? {
        if case .bytes(let bytes) = fields.last(where: { $0.number == number })?.value { bytes } else { nil }
    }

    func repeated(_ number: Int) -> [ArraySlice<UInt8>] {
        fields.compactMap { if case (number, .bytes(let bytes)) = $0 { bytes } else { nil } }
    }

    func integer(_ number: Int) -> Int64? {
        if case .varint(let bits) = fields.last(where: { $0.number == number })?.value {
            Int64(bitPattern: bits)
        } else {
            nil
        }
    }

    func message(_ number: Int) -> ProtobufMessage? { bytes(number).flatMap(ProtobufMessage.init) }

    /// A missing string is empty.
    func text(_ number: Int) -> String { String(decoding: bytes(number) ?? [], as: UTF8.self) }

    /// Returns the message with other values for a length-delimited field. Fields that were in order stay so.
    static func replacing(_ number: Int, in bytes: ArraySlice<UInt8>, with values: [ArraySlice<UInt8>]) -> [UInt8]? {
        var rest = bytes
        var head = [UInt8]()
        var tail = [UInt8]()
        while !rest.isEmpty {
            let start = rest.startIndex
            guard let tag = readVarint(&rest), readValue(wireType: tag & 7, &rest) != nil else { return nil }
            let found = Int(tag >> 3)
            let field = bytes[start..<rest.startIndex]
            if found < number { head += field } else if found > number { tail += field }
        }
        for value in values {
            appendVarint(number << 3 | 2, to: &head)
            appendVarint(value.count, to: &head)
            head += value
        }
        return head + tail
    }

    private static func appendVarint(_ value: Int, to bytes: inout [UInt8]) {
        bytes.append(UInt8(value & 0x7f) | (value < 0x80 ? 0 : 0x80))
        if value >= 0x80 { appendVarint(value >> 7, to: &bytes) }
    }

    private static func readValue(wireType: UInt64, _ rest: inout ArraySlice<UInt8>) -> Value? {
        switch wireType {
        case 0: readVarint(&rest).map(Value.varint)
        case 1: read(8, &rest).map(Value.fixed)
        case 2: readVarint(&rest).flatMap { read($0, &rest) }.map(Value.bytes)
        case 5: read(4, &rest).map(Value.fixed)
        default: nil
        }
    }

    private static func read(_ count: UInt64, _ rest: inout ArraySlice<UInt8>) -> ArraySlice<UInt8>? {
        guard count <= rest.count else { return nil }
        defer { rest = rest.dropFirst(Int(count)) }
        return rest.prefix(Int(count))
    }

    static func readVarint(_ rest: inout ArraySlice<UInt8>) -> UInt64? {
        var value: UInt64 = 0
        for shift in stride(from: 0, to: 64, by: 7) {
            guard let byte = rest.popFirst() else { return nil }
            value |= UInt64(byte & 0x7f) << shift
            if byte < 0x80 { return value }
        }
        return nil
    }
}
