import HTTPTransport
import NIOCore

/// HTTP/2 frame types (RFC 9113 §6).
enum FrameType {
    static let data: UInt8 = 0
    static let headers: UInt8 = 1
    static let priority: UInt8 = 2
    static let reset: UInt8 = 3
    static let settings: UInt8 = 4
    static let pushPromise: UInt8 = 5
    static let ping: UInt8 = 6
    static let goAway: UInt8 = 7
    static let windowUpdate: UInt8 = 8
    static let continuation: UInt8 = 9
}

enum FrameFlag {
    /// On SETTINGS and PING frames this bit is ACK.
    static let endStream: UInt8 = 1
    static let endHeaders: UInt8 = 4
    static let padded: UInt8 = 8
    static let priority: UInt8 = 32
}

/// SETTINGS parameter identifiers (RFC 9113 §6.5.2).
enum FrameSetting {
    static let headerTableSize: UInt16 = 1
    static let enablePush: UInt16 = 2
    static let maxConcurrentStreams: UInt16 = 3
    static let initialWindowSize: UInt16 = 4
    static let maxFrameSize: UInt16 = 5
    static let maxHeaderListSize: UInt16 = 6
}

/// The error codes of RST_STREAM and GOAWAY (RFC 9113 §7).
enum FrameErrorCode: UInt32 {
    case none = 0
    case protocolError = 1
    case internalError = 2
    case flowControl = 3
    case streamClosed = 5
    case frameSize = 6
    case refusedStream = 7
    case cancel = 8
    case compression = 9
    case enhanceYourCalm = 11
}

/// The nine-byte header of an HTTP/2 frame (RFC 9113 §4.1).
struct FrameHeader {
    static let byteCount = 9

    let length: Int
    let type: UInt8
    let flags: UInt8
    let stream: UInt32

    /// Peeks at the header without consuming it; nil if it is incomplete.
    init?(_ input: ByteBuffer) {
        guard let start = input.getInteger(at: input.readerIndex, as: UInt64.self),
            let last = input.getInteger(at: input.readerIndex + 8, as: UInt8.self)
        else { return nil }
        length = Int(start >> 40)
        type = UInt8(truncatingIfNeeded: start >> 32)
        flags = UInt8(truncatingIfNeeded: start >> 24)
        stream = UInt32(truncatingIfNeeded: start << 8) & 0x7fff_ff00 | UInt32(last)
    }

    func has(_ flag: UInt8) -> Bool { flags & flag != 0 }
}

extension OutputRawSpan {
    mutating func append(bigEndian number: some FixedWidthInteger) {
        withUnsafeBytes(of: number.bigEndian) { append(copying: $0) }
    }

    mutating func append(frameHeader length: Int, _ type: UInt8, _ flags: UInt8, _ stream: UInt32) {
        append(
            bigEndian: UInt64(truncatingIfNeeded: length) << 40 | UInt64(type) << 32 | UInt64(flags) << 24 | UInt64(stream >> 8))
        append(UInt8(truncatingIfNeeded: stream))
    }
}

extension ByteBuffer {
    /// Consumes a frame and returns its payload; nil if the frame is incomplete.
    mutating func readPayload(of header: FrameHeader) -> ByteBuffer? {
        guard let payload = getSlice(at: readerIndex + FrameHeader.byteCount, length: header.length) else { return nil }
        moveReaderIndex(forwardBy: FrameHeader.byteCount + header.length)
        return payload
    }

    mutating func writeFrameHeader(_ length: Int, _ type: UInt8, _ flags: UInt8 = 0, _ stream: UInt32 = 0) {
        writeWithOutputRawSpan(minimumWritableBytes: FrameHeader.byteCount) {
            $0.append(frameHeader: length, type, flags, stream)
        }
    }

    mutating func writeWindowUpdate(_ bytes: Int, stream: UInt32) {
        writeFrameHeader(4, FrameType.windowUpdate, 0, stream)
        writeInteger(UInt32(bytes))
    }

    /// Writes the prefix of a gRPC Length-Prefixed-Message: the compressed flag (always 0) and the length.
    mutating func writeMessagePrefix(_ length: Int) {
        writeInteger(0 as UInt8)
        writeInteger(UInt32(truncatingIfNeeded: length))
    }
}
