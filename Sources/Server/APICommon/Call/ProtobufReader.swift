import NIOCore

/// Reads protobuf fields one at a time, so that frequent requests are decoded directly into store operations without an
/// intermediate message.
package struct ProtobufReader {
    package enum Payload {
        case number(UInt64)
        /// A string, bytes or a nested message, as a slice without copying.
        case bytes(ByteBuffer)
        /// A 32-bit or 64-bit fixed field, which no etcd message uses.
        case fixed
    }

    private var buffer: ByteBuffer

    package init(_ message: ByteBuffer) { buffer = message }

    /// Returns nil at the end of the message.
    package mutating func next() throws(V3Error) -> (field: UInt64, payload: Payload)? {
        if buffer.readableBytes == 0 { return nil }
        let tag = try varint()
        guard tag >> 3 != 0 else { throw .malformed }
        switch tag & 7 {
        case 0: return (tag >> 3, .number(try varint()))
        case 2:
            let length = try varint()
            guard length <= UInt64(buffer.readableBytes), let slice = buffer.readSlice(length: Int(length)) else {
                throw .malformed
            }
            return (tag >> 3, .bytes(slice))
        case 1, 5:
            let length = tag & 7 == 1 ? 8 : 4
            guard buffer.readableBytes >= length else { throw .malformed }
            buffer.moveReaderIndex(forwardBy: length)
            return (tag >> 3, .fixed)
        // Groups exist only in proto2.
        default: throw .malformed
        }
    }

    /// Decodes a packed repeated field of varints.
    package static func numbers(_ packed: ByteBuffer) throws(V3Error) -> [UInt64] {
        var reader = ProtobufReader(packed)
        var numbers: [UInt64] = []
        while reader.buffer.readableBytes > 0 { numbers.append(try reader.varint()) }
        return numbers
    }

    private mutating func varint() throws(V3Error) -> UInt64 {
        var value: UInt64 = 0
        var shift: UInt64 = 0
        while let byte: UInt8 = buffer.readInteger() {
            value |= UInt64(byte & 0x7f) << shift
            if byte < 0x80 { return value }
            shift += 7
            if shift > 63 { break }
        }
        throw .malformed
    }
}

extension ProtobufReader.Payload {
    /// A field with an unexpected wire type reads as the default value.
    package var signed: Int64 { if case .number(let value) = self { Int64(bitPattern: value) } else { 0 } }
    package var isTrue: Bool { signed != 0 }
    package var array: [UInt8] { if case .bytes(let slice) = self { slice.readableBytesUInt8Span.array } else { [] } }

    package var message: ByteBuffer { if case .bytes(let slice) = self { slice } else { ByteBuffer() } }
}
