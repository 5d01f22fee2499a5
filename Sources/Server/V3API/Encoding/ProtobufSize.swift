import HTTPTransport
import NIOCore

/// Computes encoded protobuf sizes, which are needed because a nested message is prefixed with its length.
enum ProtobufSize {
    static func varint(_ value: UInt64) -> Int { value < 0x80 ? 1 : (70 - value.leadingZeroBitCount) / 7 }

    /// The size of a field with a number up to 15; zero for a default value, which is omitted.
    static func field(_ value: Int64) -> Int { value == 0 ? 0 : 1 + varint(UInt64(bitPattern: value)) }
    static func field(_ value: UInt64) -> Int { value == 0 ? 0 : 1 + varint(value) }
    static func field(_ value: Bool) -> Int { value ? 2 : 0 }
    static func field(_ bytes: [UInt8]) -> Int { bytes.isEmpty ? 0 : message(bytes.count) }
    static func field(_ bytes: UnsafeRawBufferPointer) -> Int { bytes.isEmpty ? 0 : message(bytes.count) }
    /// The size of a field that holds a message of `bytes` bytes. An empty message is not omitted.
    static func message(_ bytes: Int) -> Int { 1 + varint(UInt64(bytes)) + bytes }
}

/// Appends fields with numbers up to 15, omitting default values. The span must have the capacity that `ProtobufSize`
/// computes.
extension OutputRawSpan {
    mutating func append(varint value: UInt64) {
        var rest = value
        while rest >= 0x80 {
            append(UInt8(truncatingIfNeeded: rest) | 0x80)
            rest >>= 7
        }
        append(UInt8(truncatingIfNeeded: rest))
    }

    mutating func append(field number: UInt8, _ value: UInt64) {
        if value == 0 { return }
        append(number << 3)
        append(varint: value)
    }

    mutating func append(field number: UInt8, _ value: Int64) { append(field: number, UInt64(bitPattern: value)) }

    mutating func append(field number: UInt8, _ bytes: [UInt8]) { bytes.withUnsafeBytes { append(field: number, $0) } }

    mutating func append(field number: UInt8, _ bytes: UnsafeRawBufferPointer) {
        if bytes.isEmpty { return }
        append(messageHead: number, bytes: bytes.count)
        append(copying: bytes)
    }

    /// Appends the tag and length of a nested message.
    mutating func append(messageHead number: UInt8, bytes: Int) {
        append(number << 3 | 2)
        append(varint: UInt64(bytes))
    }
}

/// The same for buffers. Each method reserves only what it needs, because responses are allocated at their exact size.
extension ByteBuffer {
    mutating func writeField(_ number: UInt8, _ value: UInt64) {
        writeWithOutputRawSpan(minimumWritableBytes: ProtobufSize.field(value)) { $0.append(field: number, value) }
    }

    mutating func writeField(_ number: UInt8, _ value: Int64) { writeField(number, UInt64(bitPattern: value)) }

    mutating func writeField(_ number: UInt8, _ value: Bool) { if value { writeField(number, 1 as UInt64) } }

    mutating func writeField(_ number: UInt8, _ bytes: [UInt8]) {
        writeWithOutputRawSpan(minimumWritableBytes: ProtobufSize.field(bytes)) { $0.append(field: number, bytes) }
    }

    mutating func writeMessageHead(_ number: UInt8, bytes: Int) {
        writeWithOutputRawSpan(minimumWritableBytes: 1 + ProtobufSize.varint(UInt64(bytes))) {
            $0.append(messageHead: number, bytes: bytes)
        }
    }
}
