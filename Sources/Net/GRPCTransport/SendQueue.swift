import DequeModule
import HTTPTransport
import NIOCore

/// The bytes of one call that wait for flow control or for the socket.
///
/// Small messages are copied into shared chunks, because a separate buffer would cost a tiny message many times its size.
struct SendQueue {
    /// Each buffer counts in full until its last byte is sent.
    private(set) var allocatedBytes = 0

    private var buffers = Deque<(bytes: ByteBuffer, allocated: Int, hold: OutputPiece.Hold?)>()

    private static let maxChunkBytes = 4 << 10

    mutating func append(_ message: ByteBuffer, hold: OutputPiece.Hold? = nil) {
        if message.readableBytes == 0 { return }
        if hold != nil { return buffers.append((message, 0, hold)) }
        let last = buffers.count - 1
        guard last >= 0, buffers[last].hold == nil, buffers[last].bytes.writerIndex + message.readableBytes <= Self.maxChunkBytes
        else {
            buffers.append((message, message.allocatedBytes, nil))
            allocatedBytes += message.allocatedBytes
            return
        }
        buffers[last].bytes.writeImmutableBuffer(message)
        let allocated = buffers[last].bytes.allocatedBytes
        allocatedBytes += allocated - buffers[last].allocated
        buffers[last].allocated = allocated
    }

    /// Moves up to `count` bytes to `out`.
    mutating func move(_ count: Int, to out: inout ByteBuffer) {
        var rest = count
        while rest > 0, !buffers.isEmpty {
            let length = min(rest, buffers[0].bytes.readableBytes)
            if let chunk = buffers[0].bytes.readSlice(length: length) { out.writeImmutableBuffer(chunk) }
            rest -= length
            guard buffers[0].bytes.readableBytes == 0 else { break }
            allocatedBytes -= buffers.removeFirst().allocated
        }
    }
}
