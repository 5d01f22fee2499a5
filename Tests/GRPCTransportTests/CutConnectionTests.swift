import HTTPTransport
import NIOCore
import NIOEmbedded
import Testing

@testable import GRPCTransport

/// Starts a response that never ends, and that the exchange's own callback retains.
private final class StreamingResponder: HTTPResponder {
    var openCount = 0

    func respond(to request: HTTPRequest, on exchange: HTTPExchange) {
        openCount += 1
        exchange.onClose { [self] in if !exchange.isOpen { openCount -= 1 } }
        exchange.startStream(.ok, .text)
        exchange.push(ByteBuffer(repeating: 0x61, count: 100))
    }
}

/// Every stream retains its connection, and the connection owns the memory of nghttp2. So nothing is left once the
/// connection is freed.
@Suite("An HTTP/2 connection that is cut after any byte")
struct CutConnectionTests {
    /// The obstacle that holds back the responses.
    enum Obstacle: CaseIterable { case nothing, window, socket }

    private static var clientBytes: [UInt8] {
        let frame = TestClient.frame
        let message = TestClient.message(Array("20000".utf8))
        let frames: [[UInt8]] = [
            // A call with a deadline, whose head and message come in parts. It is cancelled below.
            frame(1, 0, 1, TestClient.headerBlock("/t/Hold")), frame(9, 4, 1, TestClient.field("grpc-timeout", "1H")),
            frame(0, 0, 1, Array(message[..<7])), frame(0, 8, 1, [1] + Array(message[7...]) + [0]),
            // A response of two frames.
            frame(1, 4, 3, TestClient.headerBlock("/t/Large")), frame(0, 1, 3, message),
            // `GET /`, and `POST /` with a body and trailers.
            frame(1, 5, 5, [0x82, 0x86, 0x84]), frame(1, 4, 7, [0x83, 0x86, 0x84]), frame(0, 0, 7, [1, 2]),
            frame(1, 5, 7, TestClient.field("a", "b")),
            // A malformed request.
            frame(1, 4, 9, TestClient.field("A", "b")),
            frame(8, 0, 3, [0, 0, 0, 9]), frame(3, 0, 1, [0, 0, 0, 8]), frame(7, 0, 0, [0, 0, 0, 0, 0, 0, 0, 0, 1]),
            // An error of the connection.
            frame(1, 4, 11, [0x80]),
        ]
        return Array(frames.joined())
    }

    private static var serverBytes: [UInt8] {
        let frame = TestClient.frame
        let frames: [[UInt8]] = [
            // A window that holds back most of the request.
            frame(4, 0, 0, [0, 4, 0, 0, 0, 2]), frame(4, 1, 0, []), frame(8, 0, 1, [0, 0, 0, 1]),
            frame(1, 0, 1, [0x88]), frame(9, 4, 1, TestClient.field("a", "b")),
            frame(0, 0, 1, TestClient.message([1, 2])), frame(7, 0, 0, [0, 0, 0, 1, 0, 0, 0, 0]),
            frame(1, 5, 1, TestClient.field("grpc-status", "0")),
        ]
        return Array(frames.joined())
    }

    @Test(arguments: Obstacle.allCases)
    func serverEndsAllRequestsAndFreesTheConnection(obstacle: Obstacle) throws {
        let bytes = Self.clientBytes
        for count in 0...bytes.count {
            let http = StreamingResponder()
            let client = try TestClient(initialSettings: obstacle == .window ? [0, 4, 0, 0, 0, 0] : [], http: http)
            weak let connection = try client.channel.pipeline.syncOperations.handler(type: HTTP2Connection.self)
            client.channel.isWritable = obstacle != .socket
            try client.send(raw: Array(bytes[..<count]))
            if count == bytes.count - 1 { #expect(http.openCount == 2 && client.responder.endedCount == 1) }

            client.channel.close(promise: nil)
            client.channel.embeddedEventLoop.run()
            try #require(http.openCount == 0 && client.responder.endedCount == client.responder.held.count, "\(count)")
            client.responder.held = []
            try #require(connection == nil && client.server.budget.usedBytes == 0, "\(count)")
        }
    }

    @Test func clientEndsItsCallAndFreesTheConnection() throws {
        let bytes = Self.serverBytes
        let url = try HTTPURL(parsing: "http://server/t/Echo")
        let keepAlive = GRPCClient.KeepAlive(interval: .seconds(10), timeout: .seconds(10))
        for count in 0...bytes.count {
            let channel = EmbeddedChannel(handler: GRPCClientConnection(to: url, keepAlive: keepAlive))
            try channel.connect(to: SocketAddress(ipAddress: "127.0.0.1", port: 1)).wait()
            weak let connection = try channel.pipeline.syncOperations.handler(type: GRPCClientConnection.self)
            let call = GRPCClientCall(url, [:], [[1]], halfCloses: true, maxMessageBytes: 100)
            connection?.begin(call, until: .distantFuture)
            for byte in bytes[..<count] { try channel.writeInbound(ByteBuffer(integer: byte)) }

            channel.close(promise: nil)
            channel.embeddedEventLoop.run()
            try #require(connection == nil, "\(count)")
            let outcome = Result { while try call.nextMessages(on: channel.eventLoop).wait() != nil {} }
            let isSuccess = if case .success = outcome { true } else { false }
            try #require(isSuccess == (count == bytes.count), "\(count)")
        }
    }
}
