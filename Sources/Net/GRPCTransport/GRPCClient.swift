import HTTPTransport
import NIOCore

/// A minimal gRPC client for small unary calls. Each call has a connection of its own, so it needs no flow control or keep-alive.
package struct GRPCClient: Sendable {
    /// A status other than OK.
    package struct Failure: Error, Equatable, Sendable {
        package let code: Int
        package let message: String
    }

    private let http: HTTPClient
    private let serverName: String?
    private let dialTimeout: Duration
    private let callTimeout: Duration

    /// - Parameters:
    ///   - http: Opens the connections. Its TLS policy must offer HTTP/2.
    ///   - serverName: The name that the server's certificate must have; nil for the host of the URL.
    ///   - callTimeout: Starts when the connection is established.
    package init(http: HTTPClient, serverName: String?, dialTimeout: Duration, callTimeout: Duration) {
        (self.http, self.serverName, self.dialTimeout, self.callTimeout) = (http, serverName, dialTimeout, callTimeout)
    }

    /// Sends one message and returns the response message.
    ///
    /// - Parameter token: etcd's authentication token.
    /// - Throws: `Failure`, `HTTPClientError`.
    package func call(_ method: String, at url: HTTPURL, token: String?, _ message: [UInt8]) async throws -> [UInt8] {
        let fields: [PlainField] =
            [
                (":method", "POST"), (":scheme", url.isEncrypted ? "https" : "http"), (":authority", url.hostHeader),
                (":path", method), ("content-type", "application/grpc"), ("te", "trailers"),
            ] + (token.map { [("token", $0)] } ?? [])
        let request = try UnaryCall.request(fields, message)
        let channel: any Channel
        do {
            channel = try await http.dial(
                url, timeout: TimeAmount(dialTimeout), serverName: serverName, speaksHTTP1: false,
                options: { $0 },
                initialize: { try $0.pipeline.syncOperations.addHandler(UnaryCall()) }
            ).get()
        } catch {
            throw HTTPClientError(dialling: error, to: url)
        }
        let response = channel.eventLoop.makePromise(of: [UInt8].self)
        let timer = channel.eventLoop.scheduleTask(in: TimeAmount(callTimeout)) {
            response.fail(HTTPClientError.timedOut(.total, address: url.text))
        }
        defer {
            timer.cancel()
            channel.close(promise: nil)
        }
        channel.eventLoop.execute {
            guard let call = try? channel.pipeline.syncOperations.handler(type: UnaryCall.self) else {
                return response.fail(HTTPClientError.closedEarly(headReceived: false))
            }
            call.start(request, on: channel, response)
        }
        return try await response.futureResult.get()
    }
}

/// The client side of an HTTP/2 connection that carries one call, on stream 1.
private final class UnaryCall: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    /// HTTP/2's initial limit, in both directions.
    private static let maxFrameBytes = 16384
    /// Limits everything that the server sends. The flow-control windows are opened this far at the start.
    private static let maxResponseBytes = 4 << 20

    private var response: EventLoopPromise<[UInt8]>?
    /// The first error, which may precede `start`.
    private var failure: (any Error)?
    private var receivedBytes = 0
    private var input = ByteBuffer()
    private var body = ByteBuffer()
    private var headerBlock: [UInt8] = []
    private var isStreamEnded = false
    private var decoder = HeaderDecoder()

    init() { decoder.maxListBytes = 1 << 16 }

    /// The connection preface and the whole request.
    static func request(_ fields: [PlainField], _ message: [UInt8]) throws(HTTPClientError) -> ByteBuffer {
        var (writer, block) = (HPACKWriter(), ByteBuffer())
        writer.write(fields, into: &block)
        guard block.readableBytes <= maxFrameBytes, message.count + 5 <= maxFrameBytes else {
            throw .connectionBroken(reason: "the request is longer than \(maxFrameBytes) bytes")
        }
        var out = ByteBuffer(string: "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
        out.writeFrameHeader(12, FrameType.settings)
        out.writeMultipleIntegers(FrameSetting.enablePush, UInt32(0), FrameSetting.initialWindowSize, UInt32(maxResponseBytes))
        out.writeFrameHeader(4, FrameType.windowUpdate)
        out.writeInteger(UInt32(maxResponseBytes))
        out.writeFrameHeader(block.readableBytes, FrameType.headers, FrameFlag.endHeaders, 1)
        out.writeBuffer(&block)
        out.writeFrameHeader(message.count + 5, FrameType.data, FrameFlag.endStream, 1)
        out.writeMessagePrefix(message.count)
        out.writeBytes(message)
        return out
    }

    func start(_ request: ByteBuffer, on channel: any Channel, _ response: EventLoopPromise<[UInt8]>) {
        self.response = response
        if let failure { return response.fail(failure) }
        channel.writeAndFlush(request, promise: nil)
        handleInput(on: channel)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        var bytes = Self.unwrapInboundIn(data)
        receivedBytes += bytes.readableBytes
        guard receivedBytes <= Self.maxResponseBytes else {
            return fail(HTTPClientError.bodyTooLarge(maxBytes: Self.maxResponseBytes))
        }
        input.writeBuffer(&bytes)
        // The server's SETTINGS may come first, but their acknowledgement must follow the preface.
        if response != nil { handleInput(on: context.channel) }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        fail(HTTPClientError.connectionBroken(reason: "\(error)"))
    }

    func channelInactive(context: ChannelHandlerContext) { fail(HTTPClientError.closedEarly(headReceived: false)) }

    private func fail(_ error: any Error) {
        failure = failure ?? error
        response?.fail(error)
    }

    private func handleInput(on channel: any Channel) {
        do {
            while failure == nil, let header = FrameHeader(input) {
                guard header.length <= Self.maxFrameBytes else { throw Self.notGRPC }
                guard let payload = input.readPayload(of: header) else { return }
                try handle(header, payload, on: channel)
            }
        } catch {
            fail(error)
        }
    }

    private static let notGRPC = HTTPClientError.connectionBroken(reason: "the server does not speak gRPC")

    private func handle(_ header: FrameHeader, _ payload: ByteBuffer, on channel: any Channel) throws {
        switch header.type {
        case FrameType.settings where !header.has(FrameFlag.endStream), FrameType.ping where !header.has(FrameFlag.endStream):
            let echo = header.type == FrameType.ping ? payload : ByteBuffer()
            var acknowledgement = ByteBuffer()
            acknowledgement.writeFrameHeader(echo.readableBytes, header.type, FrameFlag.endStream)
            acknowledgement.writeImmutableBuffer(echo)
            channel.writeAndFlush(acknowledgement, promise: nil)
        case FrameType.data:
            body.writeImmutableBuffer(try Self.contents(of: payload, header))
            if header.has(FrameFlag.endStream) { throw Self.notGRPC }
        case FrameType.headers:
            isStreamEnded = header.has(FrameFlag.endStream)
            headerBlock = Array(buffer: try Self.contents(of: payload, header))
            if header.has(FrameFlag.endHeaders) { try handleHeaderBlock() }
        case FrameType.continuation:
            headerBlock += payload.readableBytesView
            if header.has(FrameFlag.endHeaders) { try handleHeaderBlock() }
        case FrameType.reset:
            throw HTTPClientError.connectionBroken(reason: "the server reset the stream")
        default:
            break
        }
    }

    /// The payload of a DATA or HEADERS frame without its padding and priority.
    private static func contents(of payload: ByteBuffer, _ header: FrameHeader) throws -> ByteBuffer {
        var payload = payload
        let padding = header.has(FrameFlag.padded) ? payload.readInteger(as: UInt8.self) : 0
        let priorityBytes = header.type == FrameType.headers && header.has(FrameFlag.priority) ? 5 : 0
        guard let padding, payload.readSlice(length: priorityBytes) != nil, Int(padding) <= payload.readableBytes,
            let contents = payload.readSlice(length: payload.readableBytes - Int(padding))
        else { throw notGRPC }
        return contents
    }

    private func handleHeaderBlock() throws {
        var unused = RequestHeaders()
        let block = headerBlock
        headerBlock = []
        decoder.discardFields()
        do { try decoder.decode(block.span, into: &unused) } catch { throw Self.notGRPC }
        guard isStreamEnded else { return }
        func value(_ name: String) -> String? { decoder.fields.first { $0.name == name }?.value }
        guard let code = value("grpc-status").flatMap({ Int($0) }) else { throw Self.notGRPC }
        // The message stays percent-encoded, which keeps control characters out of the log.
        guard code == 0 else { throw GRPCClient.Failure(code: code, message: value("grpc-message") ?? "") }
        guard let (isCompressed, length) = body.readMultipleIntegers(as: (UInt8, UInt32).self), isCompressed == 0,
            let message = body.readBytes(length: Int(length))
        else { throw Self.notGRPC }
        response?.succeed(message)
    }
}
