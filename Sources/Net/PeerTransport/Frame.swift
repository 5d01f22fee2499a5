import Codec
import NIOCore

/// The type of a frame, stored in the first byte of its body. The raw values are part of the wire format; never
/// renumber them.
enum FrameKind: UInt8, Sendable {
    case handshake = 1
    case handshakeReply = 2
    /// Consecutive messages encoded by `PeerMessageCodec`.
    case messages = 3
    /// A 64-bit value that the peer echoes in a pong.
    case ping = 4
    case pong = 5
    case snapshotHeader = 6
    case snapshotReply = 7
    case snapshotChunk = 8
    case snapshotEnd = 9
    /// The sender's `ClockReading`.
    case time = 10
    /// The sender's peer URLs: a count byte followed by the URLs.
    case addresses = 11
    /// A fragment of a `messages` body without its kind: a byte that is 1 for the last fragment and otherwise 0, then
    /// the data. Fragments are sent in order, and never interleaved with those of another body.
    case part = 12
    /// The sender's disk was full and has free space again. No payload.
    case diskSpaceAvailable = 13
    /// A snapshot's header again, after its connection broke.
    case snapshotResume = 14
    /// The sender has a snapshot, and asks for a reverse connection to send it on. No payload.
    case snapshotWaiting = 15
}

/// The peer protocol's framing: body length (u32, little-endian), CRC32C of the body (likewise), then the body.
enum Frame {
    static let headerBytes = 8

    /// - Parameters:
    ///   - body: The frame body, starting with the kind.
    ///   - rest: Continues the body, so that a large payload need not be copied behind its kind first.
    static func wrap(_ body: [UInt8], followedBy rest: [UInt8] = []) -> ByteBuffer {
        var checksum = CRC32C()
        checksum.update(body)
        checksum.update(rest)
        var frame = ByteBufferAllocator().buffer(capacity: headerBytes + body.count + rest.count)
        frame.writeMultipleIntegers(UInt32(clamping: body.count + rest.count), checksum.value, endianness: .little)
        frame.writeBytes(body.span.bytes)
        if !rest.isEmpty { frame.writeBytes(rest.span.bytes) }
        return frame
    }

    static func wrap(_ kind: FrameKind, _ fill: (inout ByteWriter) -> Void) -> ByteBuffer {
        var writer = ByteWriter()
        writer.write(kind.rawValue)
        fill(&writer)
        return wrap(writer.bytes)
    }
}

/// Buffers socket input and extracts frames. Memory grows with the bytes received, not with the announced length.
struct PeerFrameDecoder {
    enum Next {
        case incomplete
        /// The body starts with the kind.
        case frame(FrameKind, [UInt8])
        /// A complete frame with a valid checksum, of a kind that this version does not know.
        case unknown(UInt8)
        case invalid(String)
    }

    private var input = ByteBuffer()

    var isEmpty: Bool { input.readableBytes == 0 }

    func starts(with text: String) -> Bool { input.readableBytesView.starts(with: text.utf8) }

    mutating func append(_ buffer: ByteBuffer) {
        if input.readableBytes == 0 {
            input = buffer
        } else {
            if input.readerIndex > 64 << 10 { input.discardReadBytes() }
            input.writeImmutableBuffer(buffer)
        }
    }

    mutating func next(maxBytes: Int) -> Next {
        guard let length = input.getInteger(at: input.readerIndex, endianness: .little, as: UInt32.self) else {
            if input.readableBytes == 0 { input = ByteBuffer() }
            return .incomplete
        }
        guard length > 0 else { return .invalid("empty frame") }
        guard Int(length) <= maxBytes else { return .invalid("frame of \(length) bytes is too long") }
        guard input.readableBytes >= Frame.headerBytes + Int(length),
            let checksum = input.getInteger(at: input.readerIndex + 4, endianness: .little, as: UInt32.self)
        else { return .incomplete }
        input.moveReaderIndex(forwardBy: Frame.headerBytes)
        guard let body = input.readBytes(length: Int(length)), let first = body.first else {
            return .invalid("empty frame")
        }
        var actual = CRC32C()
        actual.update(body)
        guard actual.value == checksum else { return .invalid("frame checksum mismatch") }
        guard let kind = FrameKind(rawValue: first) else { return .unknown(first) }
        return .frame(kind, body)
    }
}
