import Glibc
import NIOCore
import NIOHTTP1
import NIOPosix
import TLS

/// A small HTTP/1.1 client that follows no redirects. By default it opens one connection per request.
package struct HTTPClient: Sendable {
    package let eventLoop: any EventLoop
    package let tls: TLSPolicy
    private(set) var serverName: String?
    let localAddress: SocketAddress?
    private var kept: KeptConnection?

    /// - Parameters:
    ///   - eventLoop: Runs all connections. The caller remains responsible for shutting it down.
    ///   - tls: The trust roots and client certificate for `https` and `unixs`.
    ///   - localAddress: The source address of TCP connections; nil leaves the choice to the system.
    package init(eventLoop: any EventLoop, tls: TLSPolicy = .system, localAddress: SocketAddress? = nil) {
        self.localAddress = localAddress
        self.eventLoop = eventLoop
        self.tls = tls
    }

    /// Returns a copy that uses another TLS policy.
    package func with(_ tls: TLSPolicy) -> HTTPClient {
        HTTPClient(eventLoop: eventLoop, tls: tls, localAddress: localAddress)
    }

    /// Returns a copy that requires this name in the server's certificate; nil means the host of the URL.
    package func with(serverName: String?) -> HTTPClient {
        var client = self
        client.serverName = serverName
        client.kept = nil
        return client
    }

    /// Returns a copy on which consecutive calls of `response` share a connection.
    package func keepingConnection() -> HTTPClient {
        var client: HTTPClient = self
        client.kept = KeptConnection()
        return client
    }

    /// Sends a request and buffers the whole response.
    ///
    /// - Parameter maxBodyBytes: A longer body fails with `bodyTooLarge`.
    /// - Throws: `HTTPClientError`, or `CancellationError` when the task is cancelled.
    package func response(
        to request: HTTPClientRequest, maxBodyBytes: Int = 64 << 20
    ) async throws -> HTTPClientResponse {
        if let kept { return try await response(to: request, maxBodyBytes: maxBodyBytes, on: kept) }
        return try await withResponse(to: request) { head, body in
            var collected: [UInt8] = []
            for try await chunk in body {
                guard chunk.count <= maxBodyBytes - collected.count else {
                    throw HTTPClientError.bodyTooLarge(maxBytes: maxBodyBytes)
                }
                collected.append(contentsOf: chunk)
            }
            return HTTPClientResponse(status: head.status, headers: head.headers, body: collected)
        }
    }

    /// Sends a request and streams the response to `consume`. The connection stays open while `consume` runs. A slow
    /// consumer applies backpressure to the server, so memory is bounded for any body length.
    ///
    /// - Throws: `HTTPClientError`, `CancellationError`, or the error of `consume`.
    package func withResponse<Result: Sendable>(
        to request: HTTPClientRequest,
        _ consume: (HTTPClientResponseHead, HTTPClientBody) async throws -> Result
    ) async throws -> Result {
        let start = NIODeadline.now()
        let channel = try await connect(request, start: start) { try AsyncChannel(wrappingChannelSynchronously: $0) }
        return try await channel.executeThenClose { inbound, outbound in
            // A server may respond and close before it has read the whole request, which fails only the write. The read
            // side always reports the cause, so write errors are ignored.
            try? await outbound.write(contentsOf: Self.parts(of: request, closes: true))
            var iterator = inbound.makeAsyncIterator()
            guard case .head(let head)? = try await iterator.next() else {
                try Task.checkCancellation()
                throw HTTPClientError.closedEarly(headReceived: false)
            }
            let headers = HTTPClientHeaders(fields: Array(head.headers))
            let response = HTTPClientResponseHead(
                status: Int(head.status.code), reason: head.status.reasonPhrase, headers: headers)
            return try await consume(response, HTTPClientBody(parts: iterator))
        }
    }

    private typealias AsyncChannel = NIOAsyncChannel<HTTPClientResponsePart, HTTPClientRequestPart>

    static func deadlines(of request: HTTPClientRequest, from start: NIODeadline) -> ResponseDeadlines.Deadlines {
        let deadlines = request.deadlines
        return ResponseDeadlines.Deadlines(
            head: deadlines.head.map { start + TimeAmount($0) },
            total: deadlines.total.map { start + TimeAmount($0) },
            handshake: request.url.isEncrypted ? start + TimeAmount(deadlines.connect) : nil,
            address: request.url.address.description)
    }

    /// - Parameter finish: Adds the handlers that receive the response.
    func connect<Connection: Sendable>(
        _ request: HTTPClientRequest, start: NIODeadline, finish: @escaping @Sendable (any Channel) throws -> Connection
    ) async throws -> Connection {
        let deadlines = request.deadlines
        let responseDeadlines = Self.deadlines(of: request, from: start)
        let limits: [(Duration, HTTPClientError.Phase)] = [
            (deadlines.connect, .connect), deadlines.head.map { ($0, .head) }, deadlines.total.map { ($0, .total) },
        ].compactMap { $0 }
        let (timeout, phase) = limits.min { $0.0 < $1.0 } ?? (deadlines.connect, .connect)
        var bootstrap = ClientBootstrap(group: eventLoop).connectTimeout(TimeAmount(timeout))
            .channelOption(.tcpOption(.tcp_nodelay), value: 1)
            // A long poll or a download sends nothing, so it would never notice that the server's host has lost power.
            .channelOption(.socketOption(.so_keepalive), value: 1)
            .channelOption(.tcpOption(.init(rawValue: TCP_KEEPIDLE)), value: 10)
            .channelOption(.tcpOption(.init(rawValue: TCP_KEEPINTVL)), value: 10)
            .channelOption(.tcpOption(.init(rawValue: TCP_KEEPCNT)), value: 3)
        if let localAddress { bootstrap = bootstrap.bind(to: localAddress) }
        let url = request.url
        let tls = tls
        let serverName = serverName ?? request.url.serverName
        @Sendable func initialize(_ channel: any Channel) -> EventLoopFuture<Connection> {
            channel.eventLoop.makeCompletedFuture {
                if let target = url.tunnelTarget {
                    try channel.pipeline.syncOperations.addHandler(
                        ProxyTunnel(to: target, via: url.address, until: start + TimeAmount(deadlines.connect)))
                }
                if url.isEncrypted { try tls.addClientHandlers(to: channel.pipeline.syncOperations, host: serverName) }
                try channel.pipeline.syncOperations.addHTTPClientHandlers()
                try channel.pipeline.syncOperations.addHandler(ResponseDeadlines(responseDeadlines))
                return try finish(channel)
            }
        }
        do {
            switch request.url.address {
            case .host(let host, let port):
                return try await bootstrap.resolver(HostAddresses(host, on: eventLoop))
                    .connect(host: host, port: port, channelInitializer: initialize)
            case .unixSocket(let path):
                return try await ClientBootstrap(group: eventLoop).connectTimeout(TimeAmount(timeout))
                    .connect(unixDomainSocketPath: path, channelInitializer: initialize)
            }
        } catch let error as CancellationError {
            throw error
        } catch {
            throw HTTPClientError(connecting: error, to: request.url.address, limitedBy: phase)
        }
    }

    static func parts(of request: HTTPClientRequest, closes: Bool) -> [HTTPClientRequestPart] {
        var headers = HTTPHeaders([("Host", request.url.hostHeader)])
        for field in request.headers.fields { headers.add(name: field.name, value: field.value) }
        if let body = request.body { headers.replaceOrAdd(name: "Content-Length", value: String(body.count)) }
        if closes { headers.replaceOrAdd(name: "Connection", value: "close") }
        let target = request.url.target.isEmpty ? "/" : request.url.target
        let head = HTTPRequestHead(
            version: .http1_1, method: HTTPMethod(rawValue: request.method), uri: target, headers: headers)
        guard let body = request.body, !body.isEmpty else { return [.head(head), .end(nil)] }
        return [.head(head), .body(.byteBuffer(ByteBuffer(bytes: body))), .end(nil)]
    }
}

/// A streamed response body, in chunks of any size. It can be iterated only once.
package struct HTTPClientBody: AsyncSequence, AsyncIteratorProtocol {
    fileprivate var parts: NIOAsyncChannelInboundStream<HTTPClientResponsePart>.AsyncIterator

    package func makeAsyncIterator() -> Self { self }

    package mutating func next() async throws -> [UInt8]? {
        while let part = try await parts.next() {
            switch part {
            case .head: continue
            case .body(let buffer): return Array(buffer.readableBytesView)
            case .end: return nil
            }
        }
        try Task.checkCancellation()
        throw HTTPClientError.closedEarly(headReceived: true)
    }
}
