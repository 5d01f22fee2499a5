import HTTPTransport
import NIOCore
import NIOHTTP1

/// Forwards one request to a member and streams the response back with backpressure: the next chunk is read once the
/// client has accepted the last.
///
/// A request that may have reached a member is retried on another only if it is read-only, because a write could
/// otherwise be applied twice. (etcd's proxy retries writes too.) Confined to the proxy's event loop.
final class Forwarding: MemberConnection.ResponseDelegate {
    private let proxy: ProxyHandler
    private let request: HTTPRequest
    /// Kept only for writes. The body of other requests is never read, and they may last for hours.
    private var body: ByteBuffer
    private let exchange: HTTPExchange
    private let endpoints: [HTTPURL]
    private let start = NIODeadline.now()
    private var next = 0
    private var connection: MemberConnection?
    private var hasResponseStarted = false
    private var isFinished = false
    private let head: HTTPRequestHead

    init(_ request: HTTPRequest, on exchange: HTTPExchange, to endpoints: [HTTPURL], proxy: ProxyHandler) {
        switch request.verb {
        case .put, .post, .delete: body = request.body
        // NIO writes the body of a TRACE without a length, and a member would read it as the next request.
        case .get, .head, .options, .other: body = ByteBuffer()
        }
        var request = request
        request.body = ByteBuffer()
        self.request = request
        self.exchange = exchange
        self.endpoints = endpoints
        self.proxy = proxy
        head = ForwardedFields.head(of: request, bodyBytes: body.readableBytes, via: proxy.via)
    }

    func begin() {
        // The closure retains this object until the exchange closes; there is no other owner.
        exchange.onClose { self.end(closing: true) }
        // These wait without a time limit, and the member cancels them only when it sees the connection close.
        let waitingPaths = ["/lock/lock", "/election/campaign", "/election/observe"]
        if request.verb == .post, waitingPaths.contains(where: { request.target.hasSuffix($0) }) {
            exchange.onInputClosed { [exchange] in exchange.abort() }
        }
        tryNext()
    }

    private func tryNext() {
        guard exchange.isOpen, !isFinished else { return end(closing: true) }
        guard next < endpoints.count else { return giveUp(endpoints.count) }
        let url = endpoints[next]
        next += 1
        proxy.connections.connect(to: url) { [self] result in
            switch result {
            case .success(let established):
                guard exchange.isOpen, !isFinished else { return proxy.connections.release(established) }
                connection = established
                established.send(head(for: url), body, for: self)
            case .failure(.tooMany):
                proxy.metrics.recordDrop(request.verb, .failedSending)
                reject(.serviceUnavailable, "too many connections")
            case .failure(.failed(let reason)):
                proxy.metrics.recordDrop(request.verb, .failedSending)
                proxy.endpoints.markUnavailable(url, because: reason)
                tryNext()
            }
        }
    }

    /// An HTTP/1.0 client may omit `Host`, which the member requires.
    private func head(for url: HTTPURL) -> HTTPRequestHead {
        guard head.headers[canonicalForm: "host"].isEmpty else { return head }
        var head = head
        head.headers.add(name: "Host", value: url.hostHeader)
        return head
    }

    func responseReceived(_ update: MemberConnection.ResponseUpdate) {
        guard exchange.isOpen, !isFinished else { return end(closing: true) }
        if let head = update.head {
            if head.status == .loopDetected, let url = connection?.url {
                connection.take()?.close()
                proxy.endpoints.demote(
                    url, because: "it leads back to this proxy; correct the member's --advertise-client-urls")
                return tryNext()
            }
            hasResponseStarted = true
            // A stream's request is no longer charged, and is never sent again.
            body = ByteBuffer()
            proxy.metrics.recordResponse(request.verb, status: UInt16(head.status.code), after: .now() - start)
            if update.isEnd, !isHeadResponse(head) { return respondWhole(head, update.body) }
            startStream(head)
        }
        guard update.body.readableBytes > 0 else {
            if update.isEnd { return finish() }
            exchange.flush()
            connection?.read()
            return
        }
        let forwarding = NIOLoopBound(self, eventLoop: exchange.eventLoop)
        let isEnd = update.isEnd
        exchange.send(update.body) { isSent in
            let forwarding = forwarding.value
            guard isSent, !forwarding.isFinished else { return forwarding.end(closing: true) }
            if isEnd { forwarding.finish() } else { forwarding.connection?.read() }
        }
    }

    func requestFailed(_ reason: String, isUnsent: Bool, isMemberFault isAtFault: Bool) {
        guard !isFinished else { return }
        let failed = connection.take()
        guard !hasResponseStarted else {
            isFinished = true
            return exchange.abort()
        }
        proxy.metrics.recordDrop(request.verb, .failedSending)
        guard isAtFault, request.verb != .other else { return giveUp(1) }
        // A pooled connection may have just been closed, which says nothing about the member's health.
        if let failed, !failed.isUsed { proxy.endpoints.demote(failed.url, because: reason) }
        let isReadOnly = [.get, .head, .options].contains(request.verb)
        guard isUnsent || isReadOnly else { return giveUp(1) }
        // A stale pooled connection does not count as an attempt.
        if failed?.isUsed == true { next -= 1 }
        tryNext()
    }

    /// Sends a complete response in one write.
    private func respondWhole(_ head: HTTPResponseHead, _ body: ByteBuffer) {
        let fields = ForwardedFields.responseFields(head.headers)
        exchange.respond(HTTPStatus(UInt16(head.status.code)), nil, body: body, fields: fields)
        end(closing: false)
    }

    private func startStream(_ head: HTTPResponseHead) {
        let length = head.headers.first(name: "Content-Length").flatMap { UInt64($0) }
        let fields = ForwardedFields.responseFields(head.headers)
        exchange.startStream(HTTPStatus(UInt16(head.status.code)), nil, contentLength: length, fields: fields)
    }

    /// Whether this is a response to HEAD, whose `Content-Length` describes a body that is not sent.
    private func isHeadResponse(_ head: HTTPResponseHead) -> Bool {
        request.verb == .head && !HTTPStatus(UInt16(head.status.code)).hasNoBody
    }

    private func finish() {
        exchange.endStream()
        end(closing: false)
    }

    private func giveUp(_ count: Int) {
        proxy.metrics.recordDrop(request.verb, .failedGetting)
        reject(.badGateway, "unable to get response from \(count) endpoint(s)")
    }

    private func reject(_ status: HTTPStatus, _ reason: String) {
        ProxyHandler.reject(exchange, status, reason)
        end(closing: true)
    }

    private func end(closing isClosing: Bool) {
        isFinished = true
        guard let connection = connection.take() else { return }
        if isClosing { connection.close() } else { proxy.connections.release(connection) }
    }
}
