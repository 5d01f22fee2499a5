import NIOCore

/// Hides from nghttp2 a client's RST_STREAM for a stream that the client has not opened.
///
/// gRPC's C core, on which the clients for Python, C++ and Ruby are built, sends one when a call is cancelled before
/// its headers are written (https://github.com/grpc/grpc/issues/19655). etcd ignores it. nghttp2 would end the
/// connection with all its calls and watches, as RFC 9113 §6.4 says, and has no option against that.
struct EarlyResetFilter {
    private var lastStream: UInt32 = 0
    /// The bytes of the current frame that have not arrived yet.
    private var remainingBytes = 0
    private var partialHeader: [UInt8] = []

    private static let headersType: UInt8 = 1
    private static let resetType: UInt8 = 3
    /// A frame of an unknown type is ignored (RFC 9113 §5.5).
    private static let unknownType: UInt8 = 0xff
    private static let typeOffset = 3

    /// Changes the type of such frames in the next bytes of the connection. An incomplete frame header is held back
    /// until the next call.
    mutating func apply(to bytes: inout ByteBuffer) {
        if !partialHeader.isEmpty {
            var joined = ByteBuffer(bytes: exchange(&partialHeader, with: []))
            joined.writeImmutableBuffer(bytes)
            bytes = joined
        }
        var start = bytes.readerIndex + remainingBytes
        while let (lengthAndType, _, stream) = bytes.getMultipleIntegers(at: start, as: (UInt32, UInt8, UInt32).self) {
            switch UInt8(truncatingIfNeeded: lengthAndType) {
            case Self.headersType: lastStream = max(lastStream, stream)
            case Self.resetType where stream > lastStream:
                bytes.setInteger(Self.unknownType, at: start + Self.typeOffset)
            default: break
            }
            start += HTTP2Session.frameHeaderBytes + Int(lengthAndType >> 8)
        }
        remainingBytes = max(0, start - bytes.writerIndex)
        guard start < bytes.writerIndex else { return }
        partialHeader = Array(bytes.readableBytesView[start...])
        bytes.moveWriterIndex(to: start)
    }
}
