import HTTPTransport
import TestSupport
import Testing

/// Closing while the client is still sending would reset the connection. Its next write would fail, and it would never
/// read the response.
@Suite("Lingering close after a partly read request")
struct LingerTests {
    private static let head = "PUT /a HTTP/1.1\r\nHost: x\r\nContent-Length: 100000000\r\n\r\n"
    private static let chunk = String(filledWith: "b", count: 1 << 20)

    private func makeServer(_ isEncrypted: Bool) throws -> TestServer {
        var limits = HTTPServerLimits()
        limits.maxBodyBytes = 1000
        return try TestServer(limits, isEncrypted: isEncrypted)
    }

    @Test("After the response and the half-close, further input is read and discarded", arguments: [false, true])
    func inputAfterResponseIsDiscardedWithoutReset(isEncrypted: Bool) throws {
        let server = try makeServer(isEncrypted)
        let client = try server.client()
        client.send(Self.head)
        #expect(try client.receiveAll().hasSuffix("put /a tooLarge 0"))
        // More than the buffers of both sockets hold.
        for _ in 1...16 { #expect(client.send(Self.chunk), "the connection was reset") }
        #expect(try server.onLoop { listener, _ in listener.connectionCount } == 1)
    }

    @Test(
        "Lingering ends at once when the client half-closes, and otherwise after a timeout", arguments: [false, true])
    func lingerEndsOnHalfCloseOrTimeout(isEncrypted: Bool) throws {
        let server = try makeServer(isEncrypted)
        let lingering = try server.client()
        lingering.send(Self.head)
        _ = try lingering.receiveAll()
        let halfClosing = try server.client()
        halfClosing.send(Self.head)
        _ = try halfClosing.receiveAll()
        #expect(try server.onLoop { listener, _ in listener.connectionCount } == 2)
        halfClosing.endOutput()
        #expect(try server.eventually { listener, _ in listener.connectionCount == 1 })
        #expect(try server.afterTimeout { listener, _ in listener.connectionCount == 0 })
    }

    @Test("Lingering ends even if the client keeps sending", arguments: [false, true])
    func lingerEndsEvenIfClientKeepsSending(isEncrypted: Bool) throws {
        let server = try makeServer(isEncrypted)
        let client = try server.client()
        client.send(Self.head)
        _ = try client.receiveAll()
        for round in 1...400 where try server.onLoop({ listener, _ in listener.connectionCount }) > 0 {
            client.send(Self.chunk)
            if round <= 10 { try server.skipSecond() }
            pause(milliseconds: 50)
        }
        #expect(try server.eventually { listener, _ in listener.connectionCount == 0 })
    }
}
