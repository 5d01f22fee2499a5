import APICommon
import NIOCore
import SwiftProtobuf

/// Conversions between SwiftProtobuf messages and the buffers that services and transports exchange.
extension SwiftProtobuf.Message {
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
