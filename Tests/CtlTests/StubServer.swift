import NIOCore
import NIOHTTP1
import NIOPosix
import Synchronization

@testable import HTTPTransport

/// An in-process HTTP server. It passes each request to a closure, writes the returned bytes without validation, and
/// closes the connection.
final class StubServer: Sendable {
    struct Request: Sendable, Equatable {
        var line: String
        var body: String
        var authorization: String?
    }

    enum StubResponse: Sendable {
        case bytes(String)
        case json(Int, String, index: Int = 0)
        /// Never responds.
        case noResponse
        /// Sends the first part immediately, and the rest after a delay.
        case delayed(String, rest: String, after: TimeAmount)
    }

    private let channel: any Channel
    private let received: Log

    final class Log: Sendable {
        let requests = Mutex<[Request]>([])
    }

    var requests: [Request] { received.requests.withLock { $0 } }
    var lines: [String] { requests.map { $0.body.isEmpty ? $0.line : "\($0.line) \($0.body)" } }
    var port: Int { channel.localAddress?.port ?? 0 }
    var url: String { "http://127.0.0.1:\(port)" }

    private init(channel: any Channel, received: Log) {
        self.channel = channel
        self.received = received
    }

    /// Runs `body` with a server on a free port or a Unix socket.
    @discardableResult
    static func run<Result: Sendable>(
        socketPath: String? = nil, host: String = "127.0.0.1",
        respond: @escaping @Sendable (Request, _ number: Int) -> StubResponse,
        _ body: (StubServer) async throws -> Result
    ) async throws -> Result {
        let received = Log()
        let bootstrap = ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandler(ByteToMessageHandler(HTTPRequestDecoder()))
                    try channel.pipeline.syncOperations.addHandler(Handler(received: received, respond: respond))
                }
            }
        let channel =
            if let socketPath {
                try await bootstrap.bind(unixDomainSocketPath: socketPath).get()
            } else {
                try await bootstrap.bind(host: host, port: 0).get()
            }
        let server = StubServer(channel: channel, received: received)
        let result: Result
        do {
            result = try await body(server)
        } catch {
            try await channel.close()
            throw error
        }
        try await channel.close()
        return result
    }

    private final class Handler: ChannelInboundHandler {
        typealias InboundIn = HTTPServerRequestPart
        typealias OutboundOut = ByteBuffer

        private let received: Log
        private let respond: @Sendable (Request, Int) -> StubResponse
        private var request = Request(line: "", body: "")

        init(received: Log, respond: @escaping @Sendable (Request, Int) -> StubResponse) {
            self.received = received
            self.respond = respond
        }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            switch unwrapInboundIn(data) {
            case .head(let head):
                request.line = "\(head.method.rawValue) \(head.uri)"
                request.authorization = head.headers.first(name: "Authorization")
            case .body(let buffer): request.body += String(buffer: buffer)
            case .end:
                let number = received.requests.withLock { requests in
                    requests.append(request)
                    return requests.count
                }
                write(respond(request, number), context: context)
            }
        }

        private func write(_ response: StubResponse, context: ChannelHandlerContext) {
            let text: String
            switch response {
            case .noResponse: return
            case .delayed(let beginning, let rest, let pause):
                context.writeAndFlush(wrapOutboundOut(ByteBuffer(string: beginning)), promise: nil)
                context.eventLoop.assumeIsolated().scheduleTask(in: pause) {
                    self.write(.bytes(rest), context: context)
                }
                return
            case .bytes(let bytes): text = bytes
            case .json(let status, let body, let index):
                text = """
                    HTTP/1.1 \(status) X\r\nX-Etcd-Index: \(index)\r
                    Content-Length: \(body.utf8.count)\r\n\r\n\(body)
                    """
            }
            let channel = context.channel
            context.writeAndFlush(wrapOutboundOut(ByteBuffer(string: text))).whenComplete { _ in
                channel.close(promise: nil)
            }
        }

        func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }
    }
}

/// Returns a port without a listener, by binding a free port and closing it.
func closedPort() async throws -> Int {
    let channel = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
        .bind(host: "127.0.0.1", port: 0).get()
    let port = channel.localAddress?.port ?? 0
    try await channel.close()
    return port
}

/// Runs `body` with the URL of a port that accepts connections and never responds, like that of a frozen member.
func withFrozenEndpoint(_ body: (String) async throws -> Void) async throws {
    let channel = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton).bind(
        host: "127.0.0.1", port: 0
    ).get()
    defer { channel.close(promise: nil) }
    try await body("http://127.0.0.1:\(channel.localAddress?.port ?? 0)")
}
