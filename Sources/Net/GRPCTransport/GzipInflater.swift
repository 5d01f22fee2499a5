import CZlib
import NIOCore

/// Decompresses one gzip message (RFC 1952) with zlib, in steps of bounded work.
final class GzipInflater {
    enum Failure: Error {
        /// The output exceeds the limit.
        case tooLarge
        case invalid(reason: String)
    }

    /// On the heap, because zlib's state points back to it.
    private let stream = UnsafeMutablePointer<z_stream>.allocate(capacity: 1)
    private let maxBytes: Int
    private var consumedBytes = 0
    private var output = ByteBuffer()

    /// zlib's window and tables.
    private static let stateBytes = 40 << 10
    /// The least work that a call of zlib counts as, so that a flood of empty messages is paced too.
    private static let minStepBytes = 512
    /// The largest window, plus 16 to select the gzip format.
    private static let windowBits = MAX_WBITS + 16

    /// - Parameter maxBytes: The size limit of the decompressed message.
    init(maxBytes: Int) {
        self.maxBytes = maxBytes
        stream.initialize(to: z_stream())
        // After a failure, `inflate` reports Z_STREAM_ERROR.
        inflateInit2_(stream, Self.windowBits, zlibVersion(), Int32(MemoryLayout<z_stream>.size))
    }

    deinit {
        inflateEnd(stream)
        stream.deallocate()
    }

    var allocatedBytes: Int { Self.stateBytes + output.storageCapacity }

    /// Continues where the last call stopped.
    ///
    /// - Parameters:
    ///   - message: The whole compressed message, the same in each call.
    ///   - allowance: The bytes that may be read and written. The work done is subtracted.
    /// - Returns: The decompressed message, or nil if the allowance ran out first.
    func decompress(_ message: ByteBuffer, allowance: inout Int) throws(Failure) -> ByteBuffer? {
        while allowance > 0 {
            let before = consumedBytes + output.readableBytes
            let status = step(message, maxStepBytes: allowance)
            allowance -= max(Self.minStepBytes, consumedBytes + output.readableBytes - before)
            if output.readableBytes > maxBytes { throw .tooLarge }
            switch status {
            case Z_OK: break
            case Z_STREAM_END:
                if consumedBytes == message.readableBytes { return output }
                // Another gzip member follows.
                inflateReset(stream)
            case Z_BUF_ERROR: throw .invalid(reason: "unexpected EOF")
            default: throw .invalid(reason: stream.pointee.msg.map { String(cString: $0) } ?? "zlib error \(status)")
            }
        }
        return nil
    }

    /// Calls zlib once and returns its status. The output may exceed `maxBytes` by one byte, which shows that it is too large.
    private func step(_ message: ByteBuffer, maxStepBytes: Int) -> Int32 {
        let inputBytes = min(maxStepBytes, message.readableBytes - consumedBytes)
        let outputBytes = min(maxStepBytes - 1, maxBytes - output.readableBytes, max(255, output.readableBytes)) + 1
        let (stream, offset) = (stream, consumedBytes)
        var status = Z_OK
        message.withUnsafeReadableBytes { input in
            _ = output.writeWithUnsafeMutableBytes(minimumWritableBytes: outputBytes) { free in
                let next = input.baseAddress?.advanced(by: offset).assumingMemoryBound(to: UInt8.self)
                stream.pointee.next_in = UnsafeMutablePointer(mutating: next)
                stream.pointee.avail_in = UInt32(inputBytes)
                stream.pointee.next_out = free.baseAddress?.assumingMemoryBound(to: UInt8.self)
                stream.pointee.avail_out = UInt32(outputBytes)
                status = inflate(stream, Z_NO_FLUSH)
                return outputBytes - Int(stream.pointee.avail_out)
            }
        }
        consumedBytes += inputBytes - Int(stream.pointee.avail_in)
        return status
    }
}
