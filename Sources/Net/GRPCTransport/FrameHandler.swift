import NIOCore
import NIOHTTP2

/// Connects a `GRPCConnection` to swift-nio-http2, which parses and encodes the frames. Confined to the event loop.
///
/// The pipeline is `GRPCConnection`, `NIOHTTP2Handler`, `FrameHandler`. The library thus never sees the socket: it writes into the
/// connection's buffer, which always accepts bytes, and the connection decides when they leave.
final class FrameHandler: ChannelInboundHandler, NIOHTTP2FrameDelegate {
    typealias InboundIn = HTTP2Frame
    typealias OutboundOut = HTTP2Frame

    /// Nil until `start` and after the handler's removal.
    private var connection: GRPCConnection?
    private var context: ChannelHandlerContext?

    /// The client's preface, an empty SETTINGS frame and a SETTINGS acknowledgement.
    private static let handshake = ByteBuffer(
        bytes: Array(GRPCServer.preface.utf8) + [0, 0, 0, 4, 0, 0, 0, 0, 0] + [0, 0, 0, 4, 1, 0, 0, 0, 0])

    /// Adds the library and this handler after `connection`, and writes the server's preface.
    ///
    /// The library applies the server's settings only once they are acknowledged, and until then closes a connection that opens
    /// more than 100 streams, which RFC 9113 §6.5.2 allows. It is therefore given a whole handshake first, and its replies are
    /// discarded. The client then receives and acknowledges the same settings.
    func start(after connection: GRPCConnection, in pipeline: ChannelPipeline.SynchronousOperations) throws {
        let limits = connection.server.limits
        let settings = [
            HTTP2Setting(parameter: .maxConcurrentStreams, value: limits.maxCalls),
            HTTP2Setting(parameter: .initialWindowSize, value: GRPCLimits.streamWindow),
            HTTP2Setting(parameter: .maxHeaderListSize, value: limits.maxHeaderListBytes),
        ]
        try pipeline.addHandlers([makeCodec(settings), self])
        connection.context?.fireChannelRead(NIOAny(Self.handshake))
        connection.out.clear()
        self.connection = connection
        connection.writeFrame(0, .settings(.settings(settings)))
        connection.writeWindowUpdate(0, GRPCLimits.connectionWindow - 65_535)
    }

    private func makeCodec(_ settings: HTTP2Settings) -> NIOHTTP2Handler {
        var (connection, stream) = (NIOHTTP2Handler.ConnectionConfiguration(), NIOHTTP2Handler.StreamConfiguration())
        connection.initialSettings = settings
        // `RequestHeaders` and `PlainRequest` check both.
        (connection.headerBlockValidation, connection.contentLengthValidation) = (.disabled, .disabled)
        connection.maximumSequentialContinuationFrames = 15
        // DATA for a stream that was reset longer ago is a connection error.
        connection.maximumRecentlyResetStreams = 255
        // `GRPCConnection.countOverheadFrame` replaces the library's flood limits. Those are fixed rates or lifetime totals,
        // which a busy client exceeds: gRPC sends a PING after a response and RST_STREAM for each cancelled call. A higher count
        // would be allocated for every connection, so the windows are made empty instead.
        (connection.maximumSequentialEmptyDataFrames, connection.maximumConnectionGlitches) = (.max, .max)
        let empty = (count: 1, window: TimeAmount.nanoseconds(-1))
        (connection.controlFrameRateLimit.maximumCount, connection.controlFrameRateLimit.windowLength) = empty
        (stream.streamResetFrameRateLimit.maximumCount, stream.streamResetFrameRateLimit.windowLength) = empty
        (stream.streamErrorRateLimit.maximumCount, stream.streamErrorRateLimit.windowLength) = empty
        return NIOHTTP2Handler(
            mode: .server, frameDelegate: self, connectionConfiguration: connection, streamConfiguration: stream)
    }

    func handlerAdded(context: ChannelHandlerContext) { self.context = context }

    func handlerRemoved(context: ChannelHandlerContext) { (self.context, connection) = (nil, nil) }

    func write(_ frame: HTTP2Frame) { context?.write(NIOAny(frame), promise: nil) }

    /// Makes the library encode the DATA frame that it was given.
    func flush() { context?.flush() }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) { connection?.handleFrame(unwrapInboundIn(data)) }

    /// Only the library knows the connection's receive window, because DATA for a reset stream uses it up and is not passed on.
    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        guard let connection, connection.receivedBytes >= GRPCLimits.connectionWindow / 2,
            let update = event as? NIOHTTP2WindowUpdatedEvent, update.streamID == .rootStream,
            let window = update.inboundWindowSize
        else { return }
        connection.receivedBytes = 0
        if window < GRPCLimits.connectionWindow { connection.writeWindowUpdate(0, GRPCLimits.connectionWindow - window) }
    }

    /// The library answers a client's error with RST_STREAM or GOAWAY. Its errors do not say which, so this is where they count.
    func wroteFrame(_ frame: HTTP2Frame) {
        switch frame.payload {
        case .rstStream: connection?.handleWrittenReset(UInt32(Int(frame.streamID)))
        case .goAway(_, let error, _): connection?.fail(error)
        default: break
        }
    }

    /// A frame that could not be encoded has left the HPACK table out of step with the client's.
    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        if error is NIOHTTP2Errors.UnableToSerializeFrame { connection?.fail(.internalError) }
    }
}
