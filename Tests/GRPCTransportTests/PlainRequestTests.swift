import HTTPTransport
import NIOCore
import NIOEmbedded
import Testing

@testable import GRPCTransport

/// Describes the request in its response, except for `/hold`, which it leaves to the test.
private final class DescribingResponder: HTTPResponder {
    var requestCount = 0
    var held: [HTTPExchange] = []
    var closedCount = 0

    func respond(to request: HTTPRequest, on exchange: HTTPExchange) {
        requestCount += 1
        if request.target == "/hold" {
            exchange.onClose { [self] in closedCount += 1 }
            return held.append(exchange)
        }
        let names = [request.bytes(of: .host) ?? [], request.commonName].map { String(decoding: $0, as: UTF8.self) }
        let words =
            [request.method, request.target] + names + ["\(request.bodyState)", "\(request.body.readableBytes)"]
        exchange.respond(.ok, .text, body: ByteBuffer(string: words.joined(separator: " ")))
    }
}

@Suite("Plain HTTP requests over HTTP/2")
struct PlainRequestTests {
    private let http = DescribingResponder()

    private static func head(_ method: String, _ path: String, _ fields: [(String, String)] = []) -> [UInt8] {
        ([(":method", method), (":scheme", "http"), (":path", path), (":authority", "h")] + fields).flatMap {
            TestClient.field($0.0, $0.1)
        }
    }

    private static func body(_ frames: [TestFrame], _ stream: UInt32) -> String {
        String(decoding: frames.filter { $0.type == 0 && $0.stream == stream }.flatMap(\.payload), as: UTF8.self)
    }

    @Test func requestIsServedBesideCallWithHostAndIdentity() throws {
        let client = try TestClient(http: http)
        try client.send(1, 5, 1, Self.head("GET", "/a?b"))
        try client.call("/t/Echo", "call", stream: 3)
        let frames = try client.frames()
        let fields = try #require(frames.first?.fields)
        #expect(fields.hasPrefix(":status: 200\ncontent-type: text/plain") && !fields.contains("connection"))
        #expect(Self.body(frames, 1) == "GET /a?b h ann none 0" && frames.last { $0.stream == 1 }?.flags == 1)
        #expect(TestClient.response(frames, stream: 3).text == "call" && client.server.budget.usedBytes == 0)
    }

    @Test(arguments: [true, false])
    func bodyLargerThanWindowArrives(hasLength: Bool) throws {
        let client = try TestClient(http: http)
        try client.send(1, 4, 1, Self.head("PUT", "/a", hasLength ? [("content-length", "640000")] : []))
        for _ in 0..<40 { try client.send(0, 0, 1, [UInt8](repeating: 0x61, count: 16_000)) }
        if !hasLength { try client.send(0, 1, 1, []) }
        #expect(Self.body(try client.frames(), 1) == "PUT /a h ann complete 640000")
    }

    @Test func bodyLimitOfListenerApplies() throws {
        let client = try TestClient(http: http)
        try client.send(1, 4, 1, Self.head("PUT", "/a", [("content-length", "2000000")]))
        let frames = try client.frames()
        #expect(Self.body(frames, 1) == "PUT /a h ann tooLarge 0")
        #expect(frames.last == TestFrame(type: 3, flags: 0, stream: 1, payload: [0, 0, 0, 0]))
    }

    /// By default, nghttp2 drops a header block above 64 KiB.
    @Test func responseMayHaveLongFields() throws {
        let client = try TestClient(http: http)
        try client.send(1, 5, 1, Self.head("GET", "/hold"))
        _ = try client.frames()
        try #require(http.held.first).respond(.ok, nil, fields: [("Location", String(repeating: "X", count: 100_000))])
        client.channel.embeddedEventLoop.run()
        var sentBytes = 0
        while let bytes = try client.channel.readOutbound(as: ByteBuffer.self) { sentBytes += bytes.readableBytes }
        #expect(sentBytes > 100_000)
    }

    @Test func smugglingAttemptIsResetBeforeResponder() throws {
        let client = try TestClient(http: http)
        let fields = [
            ("x", "y\r\nz: 1"), ("x: y", "z"), ("host", "other"), ("transfer-encoding", "chunked"),
            ("upgrade", "websocket"),
            ("connection", "close"), ("content-length", "+3"), ("content-length", "2"), ("content-length", "4"),
            (":path", "/b"),
        ]
        let heads =
            [Self.head("GET /b", "/a"), Self.head("GET", "/a HTTP/1.0"), Self.head("GET", "http://other/a")]
            + fields.map { Self.head("PUT", "/a", [$0]) }
        for (index, head) in heads.enumerated() {
            let stream = UInt32(2 * index + 1)
            try client.send(raw: TestClient.frame(1, 4, stream, head) + TestClient.frame(0, 1, stream, [1, 2, 3]))
            #expect(
                try client.frames() == [TestFrame(type: 3, flags: 0, stream: stream, payload: [0, 0, 0, 1])], "\(index)"
            )
        }
        #expect(http.requestCount == 0 && client.server.budget.usedBytes == 0)
    }

    @Test func emptyResponseIsChargedUntilTheWindowLetsItEnd() throws {
        let client = try TestClient(initialSettings: [0, 4, 0, 0, 0, 0], http: http)
        try client.send(1, 5, 1, Self.head("HEAD", "/a"))
        #expect(try client.frames().map(\.type) == [1] && client.server.budget.usedBytes > 0)
        try client.send(8, 0, 1, [0, 0, 0, 1])
        #expect(try client.frames() == [TestFrame(type: 0, flags: 1, stream: 1, payload: [])])
        #expect(client.server.budget.usedBytes == 0)
    }

    @Test func limitOfListenerOnHeaderFieldsApplies() throws {
        let client = try TestClient(http: http)
        try client.send(1, 5, 1, Self.head("GET", "/a", Array(repeating: ("x", "y"), count: 257)))
        #expect(try client.frames().map(\.type) == [3] && http.requestCount == 0)
    }

    @Test func incompleteHeaderFieldIsCharged() throws {
        let client = try TestClient(http: http)
        // A literal name of 16,511 bytes, of which 16,000 arrive.
        try client.send(1, 0, 1, [0, 0x7f, 0x80, 0x80, 0x01] + [UInt8](repeating: 0x61, count: 16_000))
        #expect(client.server.budget.usedBytes >= 16_000)
    }

    @Test(arguments: [false, true])
    func escapedHeadIsChargedAtItsSizeInMemory(isComplete: Bool) throws {
        let client = try TestClient(http: http)
        // 10,000 bytes beyond ASCII, which are escaped once the block is complete.
        let fields = Array(repeating: ("x", String(repeating: "é", count: 50)), count: 100)
        try client.send(1, isComplete ? 5 : 1, 1, Self.head("GET", "/hold", fields))
        #expect(client.server.budget.usedBytes >= (isComplete ? 30_000 : 10_000))
    }

    @Test func streamIsNotChunkedAndResetClosesIt() throws {
        let client = try TestClient(http: http)
        try client.send(1, 5, 1, Self.head("GET", "/hold"))
        let exchange = try #require(http.held.first)
        exchange.startStream(.ok, .json)
        exchange.push(ByteBuffer(string: "event"))
        exchange.flush()
        #expect(Self.body(try client.frames(), 1) == "event")
        try client.send(3, 0, 1, [0, 0, 0, 8])
        #expect(http.closedCount == 1 && !exchange.isOpen && client.channel.isActive)
    }

    @Test func unreadStreamIsResetAndOthersContinue() throws {
        let client = try TestClient(http: http)
        try client.send(8, 0, 0, [0, 0x20, 0, 0])
        try client.send(1, 5, 1, Self.head("GET", "/hold"))
        let exchange = try #require(http.held.first)
        exchange.startStream(.ok, .json)
        let chunk = ByteBuffer(repeating: 0x61, count: 100_000)
        for _ in 0..<3 { exchange.push(chunk) }
        exchange.flush()
        try client.send(1, 5, 3, Self.head("GET", "/a"))
        let frames = try client.frames()
        #expect(Self.body(frames, 1).utf8.count == 65_535 && Self.body(frames, 3) == "GET /a h ann none 0")
        #expect(client.bufferedBytes > 0)
        for _ in 0..<10 { exchange.push(chunk) }
        #expect(try client.frames() == [TestFrame(type: 3, flags: 0, stream: 1, payload: [0, 0, 0, 8])])
        #expect(http.closedCount == 1 && client.server.budget.usedBytes == 0)
    }

    @Test(arguments: [10_000, 60_000])
    func streamsOfOneConnectionCannotOverdrawBudget(responseBytes: Int) throws {
        let budget = MemoryBudget(maxBytes: 1 << 20)
        let client = try TestClient(initialSettings: [0, 4, 0, 0, 0, 0], budget: budget, http: http)
        for stream in stride(from: UInt32(1), to: 400, by: 2) {
            try client.send(1, 5, stream, Self.head("GET", "/hold"))
        }
        for exchange in http.held {
            exchange.respond(.ok, .text, body: ByteBuffer(repeating: 0x61, count: responseBytes))
        }
        let heads = try client.frames().filter { $0.type == 1 }
        #expect((1..<200).contains(heads.count) && heads.allSatisfy { $0.fields.hasPrefix(":status: 200") })
        #expect(budget.usedBytes < 2 << 20)
        client.server.close()
        client.channel.embeddedEventLoop.run()
        #expect(budget.usedBytes == 0)
    }

    @Test func streamEndsOnceItsNegativeWindowIsOpened() throws {
        let client = try TestClient(http: http)
        try client.send(1, 5, 1, Self.head("GET", "/hold"))
        let exchange = try #require(http.held.first)
        exchange.startStream(.ok, .json)
        exchange.push(ByteBuffer(string: "event"))
        try client.send(4, 0, 0, [0, 4, 0, 0, 0, 5])
        try client.send(4, 0, 0, [0, 4, 0, 0, 0, 0])
        exchange.endStream()
        try client.send(8, 0, 1, [0, 0, 0, 6])
        let frames = try client.frames()
        #expect(Self.body(frames, 1) == "event" && (frames.last?.flags ?? 0) & 1 == 1)
    }

    @Test func connectionThatTakesAllStreamsDoesNotLockOutAnother() throws {
        let client = try TestClient(budget: MemoryBudget(maxBytes: 100_000), http: http)
        for stream in stride(from: UInt32(1), to: 60, by: 2) {
            try client.send(1, 5, stream, Self.head("GET", "/hold"))
        }
        #expect(try client.frames().last == TestFrame(type: 3, flags: 0, stream: 59, payload: [0, 0, 0, 7]))
        let admitted = http.held.count
        let other = EmbeddedChannel(loop: client.channel.embeddedEventLoop)
        try other.connect(to: SocketAddress(ipAddress: "127.0.0.1", port: 2)).wait()
        let socket = AcceptedSocket(isEncrypted: false, commonName: [], listener: client.listener) {
            other.close(promise: nil)
        }
        try client.server.adopt(other, socket)
        let request = TestClient.frame(4, 0, 0, []) + TestClient.frame(1, 5, 1, Self.head("GET", "/hold"))
        try other.writeInbound(ByteBuffer(bytes: request))
        #expect(http.held.count == admitted + 1)
    }

    @Test func drainWaitsForResponse() throws {
        let client = try TestClient(http: http)
        try client.send(1, 5, 1, Self.head("GET", "/hold"))
        client.listener?.drain()
        client.server.drain()
        #expect(try client.frames().map(\.type) == [7] && client.channel.isActive)
        http.held.first?.respond(.ok, .text, body: ByteBuffer(string: "late"))
        #expect(Self.body(try client.frames(), 1) == "late" && !client.channel.isActive)
    }

    @Test func requestIsServedBeforeMemberIsReady() throws {
        let client = try TestClient(http: http, isServing: false)
        #expect(try client.frames(all: true).isEmpty)
        try client.send(1, 5, 1, Self.head("GET", "/health"))
        let frames = try client.frames(all: true)
        #expect(frames.first?.type == 4 && Self.body(frames, 1) == "GET /health h ann none 0")
    }
}
