import HTTPTransport
import NIOCore
import NIOHTTP1

/// A reusable connection to a member that carries one request at a time. It reads only on demand, so a slow client
/// exerts backpressure on the member. Confined to the proxy's event loop.
final class MemberConnection: ChannelInboundHandler {
    typealias InboundIn = HTTPClientResponsePart
    typealias OutboundOut = HTTPClientRequestPart

    /// Receives the response to the current request.
    protocol ResponseDelegate: AnyObject {
        /// Delivers everything that arrived in one read. Call `read` for more.
        func responseReceived(_ update: MemberConnection.ResponseUpdate)
        /// Reports that the request failed; no further calls follow.
        ///
        /// - Parameter isUnsent: No byte of the request can have reached the member.
        /// - Parameter isMemberFault: The member may be unhealthy. False if the request was too large or invalid.
        func requestFailed(_ reason: String, isUnsent: Bool, isMemberFault isAtFault: Bool)
    }

    /// The parts of a response that arrived in one read.
    struct ResponseUpdate {
        var head: HTTPResponseHead?
        var body = ByteBuffer()
        var isEnd = false

        var isEmpty: Bool { head == nil && body.readableBytes == 0 && !isEnd }
    }

    let url: HTTPURL
    /// Whether the connection has already carried a response.
    private(set) var isUsed = false
    /// The time at which it was last returned to the pool.
    var idleSince = NIODeadline.now()
    private(set) var isReusable = true
    private weak var delegate: (any ResponseDelegate)?
    private let configuration: ProxyConfiguration
    private let onClose: (MemberConnection) -> Void
    private var context: ChannelHandlerContext?
    private var update = ResponseUpdate()
    private var readTimer: Scheduled<Void>?
    private var isAwaitingResponse = false

    /// - Parameter onClose: Called once, when the connection closes.
    init(_ url: HTTPURL, _ configuration: ProxyConfiguration, onClose: @escaping (MemberConnection) -> Void) {
        self.url = url
        self.configuration = configuration
        self.onClose = onClose
    }

    /// Sends a request and delivers its response to `delegate`. No other request may be in flight.
    func send(_ head: HTTPRequestHead, _ body: ByteBuffer, for delegate: any ResponseDelegate) {
        guard let context, context.channel.isActive else {
            return delegate.requestFailed("connection closed", isUnsent: true, isMemberFault: true)
        }
        self.delegate = delegate
        isAwaitingResponse = true
        update = ResponseUpdate()
        context.write(wrapOutboundOut(.head(head)), promise: nil)
        if body.readableBytes > 0 { context.write(wrapOutboundOut(.body(.byteBuffer(body))), promise: nil) }
        let timeout = context.eventLoop.assumeIsolated().scheduleTask(in: configuration.writeTimeout) {
            // A member may queue large bodies, so their timeout is not counted against it.
            self.fail("write: i/o timeout", isMemberFault: body.readableBytes <= MemberConnection.maxSmallBodyBytes)
        }
        let promise = context.eventLoop.makePromise(of: Void.self)
        promise.futureResult.assumeIsolated().whenComplete { result in
            timeout.cancel()
            if case .failure(let error) = result {
                self.fail("write: \(error)", isMemberFault: !Self.isCausedByRequest(error))
            }
        }
        context.writeAndFlush(wrapOutboundOut(.end(nil)), promise: promise)
        read()
    }

    /// Requests more data.
    func read() {
        guard let context else { return }
        if isAwaitingResponse, let timeout = configuration.readTimeout {
            readTimer?.cancel()
            readTimer = context.eventLoop.assumeIsolated().scheduleTask(in: timeout) { self.fail("read: i/o timeout") }
        }
        context.read()
    }

    /// Marks the connection idle after a complete response. It keeps reading in order to detect a close.
    func becomeIdle() {
        delegate = nil
        isAwaitingResponse = false
        isUsed = true
        readTimer?.cancel()
        read()
    }

    func close() {
        delegate = nil
        context?.close(promise: nil)
    }

    // MARK: Channel events

    func handlerAdded(context: ChannelHandlerContext) { self.context = context }

    func handlerRemoved(context: ChannelHandlerContext) { self.context = nil }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch unwrapInboundIn(data) {
        case .head(let head):
            update.head = head
            if head.version != .http1_1
                || head.headers[canonicalForm: "connection"].contains(where: { $0.lowercased() == "close" })
            {
                isReusable = false
            }
        case .body(var chunk):
            if update.body.readableBytes == 0 { update.body = chunk } else { update.body.writeBuffer(&chunk) }
        case .end:
            update.isEnd = true
            readTimer?.cancel()
        }
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        guard isAwaitingResponse else {
            // No request is in flight, so any data is unexpected.
            if update.isEmpty { read() } else { close() }
            return
        }
        if update.isEmpty { return read() }
        readTimer?.cancel()
        deliver()
    }

    private func deliver() {
        let received = update
        let delegate = delegate
        update = ResponseUpdate()
        if received.isEnd {
            // Later events on the connection do not belong to this response.
            self.delegate = nil
            isAwaitingResponse = false
        }
        delegate?.responseReceived(received)
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        fail("\(error)", isMemberFault: !Self.isCausedByRequest(error))
    }

    /// Whether NIO rejected the request, or a response that echoes too much of it. The same would happen with any
    /// member.
    private static func isCausedByRequest(_ error: any Error) -> Bool {
        [.invalidHeaderToken, .headerOverflow].contains(error as? HTTPParserError)
    }

    private static let maxSmallBodyBytes = 64 << 10

    func channelInactive(context: ChannelHandlerContext) {
        // Deliver data that arrived with the close before reporting it.
        if !update.isEmpty, isAwaitingResponse { deliver() }
        fail("EOF")
        onClose(self)
        context.fireChannelInactive()
    }

    private func fail(_ reason: String, isMemberFault isAtFault: Bool = true) {
        readTimer?.cancel()
        isReusable = false
        let current = delegate.take()
        context?.close(promise: nil)
        current?.requestFailed(reason, isUnsent: false, isMemberFault: isAtFault)
    }
}
