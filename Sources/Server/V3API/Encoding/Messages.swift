import APICommon
import NIOCore
import SwiftProtobuf

/// Conversions between SwiftProtobuf messages and the buffers that services and transports exchange.
extension SwiftProtobuf.Message {
    init(decoding message: ByteBuffer) throws(V3Error) {
        // A request may be retained after its client has left, when the memory budget no longer counts it.
        var options = BinaryDecodingOptions()
        options.discardUnknownFields = true
        do { self = try Self(serializedBytes: message.readableBytesUInt8Span.array, options: options) } catch { throw .malformed }
    }

    var encoded: ByteBuffer {
        // Serialization can fail only on proto2 required fields, and these messages have none.
        let bytes: [UInt8] = (try? serializedBytes()) ?? []
        return ByteBuffer(bytes: bytes)
    }

    /// Encodes the message after `header`, which is field 1 of every response.
    func encoded(_ header: V3Header) -> ByteBuffer {
        var buffer = ByteBuffer(header: header)
        buffer.writeImmutableBuffer(encoded)
        return buffer
    }
}

extension ByteBuffer {
    /// The last value of an integer field of this protobuf message; 0 if it has none.
    func integerField(_ number: UInt64) throws(V3Error) -> Int64 {
        var last: Int64 = 0
        var reader = ProtobufReader(self)
        while let (field, value) = try reader.next() { if field == number { last = value.signed } }
        return last
    }
}
