import CZlib
import NIOCore

/// Decompresses request messages (RFC 1952) with zlib. Responses are never compressed, which gRPC allows.
enum Gzip {
    /// The largest window, plus 16 to select the gzip format.
    private static let windowBits = MAX_WBITS + 16

    /// The size of the decompressed message, as its last four bytes claim.
    static func claimedSize(of message: ByteBuffer) -> Int {
        Int(message.getInteger(at: message.writerIndex - 4, endianness: .little, as: UInt32.self) ?? 0)
    }

    /// - Throws: grpc-go's status for a message that is invalid, or larger than `maxBytes`.
    static func decompress(_ message: ByteBuffer, maxBytes: Int) throws(GRPCStatus) -> ByteBuffer {
        // On the heap, because zlib's state points back to it.
        let stream = UnsafeMutablePointer<z_stream>.allocate(capacity: 1)
        stream.initialize(to: z_stream())
        // After a failure, `inflate` reports Z_STREAM_ERROR.
        inflateInit2_(stream, windowBits, zlibVersion(), Int32(MemoryLayout<z_stream>.size))
        defer {
            inflateEnd(stream)
            stream.deallocate()
        }
        var input = message
        var output = ByteBuffer()
        while true {
            // The output doubles. It may exceed the limit by one byte, which shows that it is too large.
            let room = min(maxBytes - output.readableBytes, max(255, output.readableBytes)) + 1
            let status = step(stream, from: &input, to: &output, room: room)
            guard output.readableBytes <= maxBytes else {
                throw GRPCStatus(
                    .resourceExhausted, "grpc: received message after decompression larger than max \(maxBytes)")
            }
            switch status {
            case Z_OK: break
            case Z_STREAM_END where input.readableBytes == 0: return output
            // Another gzip member follows.
            case Z_STREAM_END: inflateReset(stream)
            default:
                let reason = stream.pointee.msg.map { String(cString: $0) } ?? "unexpected EOF"
                throw GRPCStatus(.internalError, "grpc: failed to decompress the received message: \(reason)")
            }
        }
    }

    /// Calls zlib once, and returns its status.
    private static func step(
        _ stream: UnsafeMutablePointer<z_stream>, from input: inout ByteBuffer, to output: inout ByteBuffer, room: Int
    ) -> Int32 {
        var status = Z_OK
        input.readWithUnsafeReadableBytes { compressed in
            output.writeWithUnsafeMutableBytes(minimumWritableBytes: room) { free in
                stream.pointee.next_in = UnsafeMutablePointer(
                    mutating: compressed.bindMemory(to: UInt8.self).baseAddress)
                stream.pointee.avail_in = UInt32(compressed.count)
                stream.pointee.next_out = free.bindMemory(to: UInt8.self).baseAddress
                stream.pointee.avail_out = UInt32(room)
                status = inflate(stream, Z_NO_FLUSH)
                return room - Int(stream.pointee.avail_out)
            }
            return compressed.count - Int(stream.pointee.avail_in)
        }
        return status
    }
}
