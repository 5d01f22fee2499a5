import MVCC
import NIOCore
import TestSupport
import Testing

@testable import ClientAPI
@testable import V3API

@Suite("WebSockets")
struct WebSocketTests {
    /// Builds a masked frame, as a client sends it.
    private func frame(_ kind: UInt8, _ text: String, isLast: Bool = true) -> [UInt8] {
        let mask: [UInt8] = [1, 2, 3, 4]
        let data = Array(text.utf8)
        let length = data.count < 126 ? [UInt8(data.count)] : [126, UInt8(data.count >> 8), UInt8(data.count & 0xff)]
        return [(isLast ? 0x80 : 0) | kind, 0x80 | length[0]] + length.dropFirst() + mask
            + data.enumerated().map { $1 ^ mask[$0 & 3] }
    }

    private func connect(to server: APIServer, receiveBytes: Int32? = nil, seconds: Int = 30) throws -> RawClient {
        let client = try RawClient(port: server.port, seconds: seconds, receiveBytes: receiveBytes)
        client.send("GET /v3/watch HTTP/1.1\r\nHost: x\r\nUpgrade: websocket\r\nSec-WebSocket-Key: a\r\n\r\n")
        try #require(try client.receive(through: "\r\n\r\n").hasPrefix("HTTP/1.1 101 "))
        return client
    }

    private func nextFrame(_ client: RawClient) throws -> (opcode: UInt8, data: [UInt8]) {
        let head = try client.receive(2)
        var length = Int(head[1])
        if length == 126 { length = try client.receive(2).reduce(0) { $0 << 8 | Int($1) } }
        return (head[0] & 0xf, try client.receive(length))
    }

    private func create(_ id: Int, padding: Int = 0) -> String {
        #"{"create_request":{"key":"YQ==","watch_id":"\#(id)"}\#(String(repeating: " ", count: padding))}"#
    }

    @Test(arguments: [("https://good.example", 101), ("http://x", 101), ("https://evil.example", 403)])
    func handshakeNeedsAnOriginThatCORSAllows(origin: String, status: Int) throws {
        var configuration = ClientAPIConfiguration()
        configuration.corsOrigins = ["https://good.example"]
        let server = try APIServer(configuration)
        let client = try RawClient(port: server.port)
        client.send(
            "GET /v3/watch HTTP/1.1\r\nHost: x\r\nOrigin: \(origin)\r\nUpgrade: websocket\r\nSec-WebSocket-Key: a\r\n\r\n"
        )
        #expect(try client.receive(through: "\r\n\r\n").hasPrefix("HTTP/1.1 \(status) "))
        withExtendedLifetime(server) {}
    }

    @Test("Messages are reassembled regardless of how they arrive, and served in order", arguments: [1, 7, 100_000])
    func fragmentsAreReassembledInOrder(step: Int) throws {
        let server = try APIServer()
        let client = try connect(to: server)
        var bytes = frame(1, String(create(1).prefix(9)), isLast: false) + frame(9, "still there?")
        bytes += frame(0, String(create(1).dropFirst(9)))
        // The second is parsed on another thread, the third is not.
        bytes += frame(1, create(2, padding: 20_000)) + frame(1, create(3))
        for start in stride(from: 0, to: bytes.count, by: step) {
            client.send(Array(bytes[start..<min(start + step, bytes.count)]))
        }
        let pong = try nextFrame(client)
        #expect(pong.opcode == 10 && pong.data == Array("still there?".utf8))
        for id in 1...3 {
            #expect(String(decoding: try nextFrame(client).data, as: UTF8.self).contains(#""watch_id":"\#(id)""#))
        }
        #expect(try server.eventuallyAtListener { $0.budget.usedBytes == 3 * KeyRange([0x61]).watchBytes })
        client.send(frame(8, ""))
        #expect(try nextFrame(client).opcode == 8)
        #expect(try server.eventually { $0.openStreams == 0 })
    }

    @Test(
        "An invalid frame closes the connection with its status code",
        arguments: [
            // Not masked; a reserved bit; an unknown opcode; a continuation without a first fragment.
            ([0x81, 0x01, 0x61], 1002), ([0xc1, 0x80, 0, 0, 0, 0], 1002), ([0x83, 0x80, 0, 0, 0, 0], 1002),
            ([0x80, 0x80, 0, 0, 0, 0], 1002),
            // A ping of 126 bytes; a fragmented ping; a length of 2^63.
            ([0x89, 0xfe, 0, 126, 0, 0, 0, 0], 1002), ([0x09, 0x80, 0, 0, 0, 0], 1002),
            ([0x81, 0xff, 0x80, 0, 0, 0, 0, 0, 0, 0], 1009),
        ] as [([UInt8], Int)])
    func invalidFrameClosesConnection(bytes: [UInt8], code: Int) throws {
        let server = try APIServer()
        let client = try connect(to: server)
        client.send(bytes)
        let close = try nextFrame(client)
        #expect(close.opcode == 8 && close.data == [UInt8(code >> 8), UInt8(code & 0xff)])
        #expect(try client.receiveAll().isEmpty)
    }

    @Test("The server stops reading from a client that pings and never reads")
    func unreadPongsStopTheInput() throws {
        let server = try APIServer()
        let client = try connect(to: server, receiveBytes: 4096, seconds: 2)
        let pings = Array([[UInt8]](repeating: frame(9, String(repeating: "x", count: 125)), count: 8000).joined())
        var megabytes = 0
        while megabytes < 64, client.sendUntilBlocked(pings, seconds: 2) { megabytes += 1 }
        #expect(megabytes < 64)
        #expect(try server.eventuallyAtListener { (1..<1 << 20).contains($0.budget.usedBytes) })
    }

    @Test("An open stream accepts further requests, and closing it ends its watches")
    func streamAcceptsMoreRequestsAndCloseEndsWatches() throws {
        let server = try APIServer()
        let client = try server.client()
        client.send(
            "GET /v3/watch HTTP/1.1\r\nHost: x\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
                + "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Version: 13\r\n\r\n")
        let head = try client.receive(through: "\r\n\r\n")
        // The example of RFC 6455 §1.3.
        #expect(
            head.hasPrefix("HTTP/1.1 101 ") && head.contains("Sec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n"),
            "\(head)")
        for id in ["", #","watch_id":"7""#] {
            client.send(frame(1, #"{"create_request":{"key":"YQ=="\#(id)}}"#))
            #expect(try client.receive(through: "}}").contains(#""created":true"#))
        }
        _ = try server.send("POST", "/v3/kv/put", form: #"{"key":"YQ=="}"#)
        #expect(try client.receive(through: "}}]}}").contains(#""key":"YQ==""#))
        client.hangUp()
        #expect(try server.eventually { $0.openStreams == 0 })
    }

    @Test("A body is split into objects, and an incomplete remainder is kept")
    func bodyIsSplitIntoObjectsWithRemainder() {
        let body = #"  {"a":"}\"{"} {"b":[{}]}"# + "\n{\"c\""
        #expect(
            JSONObjects.split(ByteBuffer(string: body)).map { String(buffer: $0) } == [
                #"{"a":"}\"{"}"#, #"{"b":[{}]}"#, "{\"c\"",
            ])
        #expect(JSONObjects.split(ByteBuffer(string: " \n")).isEmpty)
        let escaped = #"{"\u006bey":"Pz8\/","x":"\\u0041\u0022\n"}"#
        #expect(
            String(decoding: JSONObjects.withoutNeedlessEscapes(Array(escaped.utf8)), as: UTF8.self)
                == #"{"key":"Pz8/","x":"\\u0041\u0022\n"}"#)
    }
}
