import DequeModule
import HTTPTransport
import NIOCore

/// The bytes of one stream that wait for flow control or for the socket, and what follows them.
///
/// Small pieces are copied into shared chunks, because a separate buffer would cost a tiny message many times its size.
final class SendQueue {
    /// The way in which the stream ends after its last byte.
    enum Ending {
        /// With the flag of the last DATA frame.
        case data
        /// With a HEADERS frame: the trailers, or the only head of a response without a body.
        case headers(OutgoingHeaders)
    }

    private struct Chunk {
        /// The unsent bytes of a gRPC message's prefix, which precede `bytes`. A buffer for them would cost more.
        var prefix: (length: Int, unsentBytes: Int) = (0, 0)
        var bytes: ByteBuffer
        var allocated: Int
        let hold: OutputPiece.Hold?

        /// Returns the number of bytes that were moved, and whether they were the last.
        mutating func move(upTo limit: Int, to output: inout ByteBuffer) -> (count: Int, isLast: Bool) {
            // The flag of compression is the zero byte above the four of the length.
            let prefixBytes = withUnsafeBytes(of: UInt64(prefix.length).bigEndian) { [unsent = prefix.unsentBytes] in
                output.writeBytes(UnsafeRawBufferPointer(rebasing: $0.suffix(unsent).prefix(limit)))
            }
            prefix.unsentBytes -= prefixBytes
            let count = bytes.readWithUnsafeReadableBytes {
                output.writeBytes(UnsafeRawBufferPointer(rebasing: $0.prefix(limit - prefixBytes)))
            }
            return (prefixBytes + count, prefix.unsentBytes == 0 && bytes.readableBytes == 0)
        }
    }

    /// Nil while more bytes may follow.
    var ending: Ending?
    private(set) var unsentBytes = 0
    /// Each buffer counts in full until its last byte is sent.
    private(set) var allocatedBytes = 0
    private var buffers = Deque<Chunk>()

    static let maxChunkBytes = 4 << 10

    /// - Parameter messageBytes: The length of the gRPC message that the piece begins, whose prefix is then added.
    func append(_ piece: OutputPiece, beginningMessageOf messageBytes: Int? = nil) {
        let prefixBytes: Int = messageBytes == nil ? 0 : ByteBuffer.messagePrefixBytes
        let count = prefixBytes + piece.bytes.readableBytes
        if count == 0 { return }
        unsentBytes += count
        let last = buffers.count - 1
        guard piece.hold == nil, last >= 0, buffers[last].hold == nil,
            buffers[last].bytes.writerIndex + count <= Self.maxChunkBytes
        else {
            let allocated: Int = piece.hold == nil ? piece.bytes.allocatedBytes : 0
            buffers.append(
                Chunk(
                    prefix: (messageBytes ?? 0, prefixBytes), bytes: piece.bytes, allocated: allocated, hold: piece.hold
                ))
            allocatedBytes += allocated
            return
        }
        if let messageBytes { buffers[last].bytes.writeMessagePrefix(messageBytes) }
        buffers[last].bytes.writeImmutableBuffer(piece.bytes)
        let allocated = buffers[last].bytes.allocatedBytes
        allocatedBytes += allocated - buffers[last].allocated
        buffers[last].allocated = allocated
    }

    /// Moves the first `count` bytes to `output`.
    func move(_ count: Int, to output: inout ByteBuffer) {
        precondition(count <= unsentBytes, "http2: a frame takes only queued bytes")
        unsentBytes -= count
        var rest = count
        while rest > 0 {
            let moved = buffers[0].move(upTo: rest, to: &output)
            rest -= moved.count
            if moved.isLast { allocatedBytes -= buffers.removeFirst().allocated }
        }
    }

    func removeAll() {
        buffers = []
        unsentBytes = 0
        allocatedBytes = 0
    }
}

extension ByteBuffer {
    /// The size of the prefix of a gRPC message: a flag for compression, and the length.
    static let messagePrefixBytes = 5

    /// Writes the prefix of a gRPC message that is not compressed.
    mutating func writeMessagePrefix(_ length: Int) {
        writeMultipleIntegers(0 as UInt8, UInt32(truncatingIfNeeded: length))
    }
}
