import NIOConcurrencyHelpers
import NIOCore
import NIOHTTP1

/// The connection that an `HTTPClient` keeps open for a run of requests to one server.
final class KeptConnection: Sendable {
    struct Connection: Sendable {
        let channel: any Channel
        /// Outlives the pipeline, so that it can still tell why that has ended.
        fileprivate let collector: NIOLoopBound<ResponseCollector>

        /// Called on the channel's loop.
        init(_ channel: any Channel) throws {
            self.channel = channel
            collector = NIOLoopBound(ResponseCollector(), eventLoop: channel.eventLoop)
            try channel.pipeline.syncOperations.addHandler(collector.value)
        }
    }

    private struct Idle {
        let connection: Connection
        let origin: HTTPURL
        let since: NIODeadline
    }

    /// Servers and proxies close idle connections, and a write that meets the close must not be repeated. None does so
    /// this early.
    private static let maxIdleTime: TimeAmount = .milliseconds(500)

    private let idle: NIOLockedValueBox<Idle?> = NIOLockedValueBox(nil)

    /// Returns the connection if it leads to the server of `url`, and has just been used.
    func take(for url: HTTPURL) -> Connection? {
        guard let kept = idle.withLockedValue({ $0.take() }) else { return nil }
        if kept.origin == url.with(target: ""), kept.connection.channel.isActive, .now() - kept.since < Self.maxIdleTime
        {
            return kept.connection
        }
        kept.connection.channel.close(promise: nil)
        return nil
    }

    func keep(_ connection: Connection, to url: HTTPURL) {
        let new: Idle = Idle(connection: connection, origin: url.with(target: ""), since: .now())
        idle.withLockedValue { exchange(&$0, with: new) }?.connection.channel.close(promise: nil)
    }
}

extension HTTPClient {
    /// As `response(to:maxBodyBytes:)`, on a connection that stays open unless the request fails.
    func response(to request: HTTPClientRequest, maxBodyBytes: Int, on kept: KeptConnection) async throws
        -> HTTPClientResponse
    {
        let start: NIODeadline = .now()
        let reused: KeptConnection.Connection? = kept.take(for: request.url)
        let connection: KeptConnection.Connection =
            if let reused { reused } else {
                try await connect(request, start: start) { try KeptConnection.Connection($0) }
            }
        let channel: any Channel = connection.channel
        let exchanged: EventLoopFuture<ResponseCollector.Response> = eventLoop.flatSubmit {
            let response: EventLoopFuture = connection.collector.value.expectResponse(
                maxBodyBytes: maxBodyBytes, on: eventLoop)
            if reused != nil {
                channel.pipeline.fireUserInboundEventTriggered(Self.deadlines(of: request, from: start))
            }
            for part in Self.parts(of: request, closes: false) { channel.write(part, promise: nil) }
            channel.flush()
            return response
        }
        do {
            let (response, isKeepAlive) = try await withTaskCancellationHandler {
                try await exchanged.get()
            } onCancel: {
                channel.close(promise: nil)
            }
            if isKeepAlive { kept.keep(connection, to: request.url) } else { channel.close(promise: nil) }
            return response
        } catch {
            channel.close(promise: nil)
            try Task.checkCancellation()
            throw error
        }
    }
}

/// Joins the parts of each response. It follows `ResponseDeadlines`, which reports every failure as an error.
private final class ResponseCollector: ChannelInboundHandler {
    typealias InboundIn = HTTPClientResponsePart
    typealias Response = (HTTPClientResponse, isKeepAlive: Bool)

    private var promise: EventLoopPromise<Response>?
    private var maxBodyBytes: Int = 0
    private var head: HTTPResponseHead?
    private var body: [UInt8] = []
    /// A handshake can fail before the request is written.
    private var failure: (any Error)?

    func expectResponse(maxBodyBytes: Int, on loop: any EventLoop) -> EventLoopFuture<Response> {
        if let failure { return loop.makeFailedFuture(failure) }
        let promise: EventLoopPromise<Response> = loop.makePromise()
        self.promise = promise
        self.maxBodyBytes = maxBodyBytes
        return promise.futureResult
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch unwrapInboundIn(data) {
        case .head(let head): self.head = head
        case .body(let buffer) where buffer.readableBytes > maxBodyBytes - body.count:
            errorCaught(context: context, error: HTTPClientError.bodyTooLarge(maxBytes: maxBodyBytes))
        case .body(let buffer): body += buffer.readableBytesView
        case .end:
            guard let head = head.take() else { return }
            let response: HTTPClientResponse = HTTPClientResponse(
                status: Int(head.status.code), headers: HTTPClientHeaders(fields: Array(head.headers)),
                body: exchange(&body, with: []))
            promise.take()?.succeed((response, head.isKeepAlive))
        }
    }

    func channelInactive(context: ChannelHandlerContext) {
        errorCaught(context: context, error: HTTPClientError.closedEarly(headReceived: head != nil))
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        failure = failure ?? error
        promise.take()?.fail(error)
    }
}
