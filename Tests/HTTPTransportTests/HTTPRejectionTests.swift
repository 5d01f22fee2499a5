import HTTPTransport
import TestSupport
import Testing

@Suite("Invalid and oversized requests")
struct HTTPRejectionTests {
    private func response(_ text: String, _ change: (inout HTTPServerLimits) -> Void = { _ in }) throws -> String {
        var limits = HTTPServerLimits()
        change(&limits)
        let server = try TestServer(limits)
        return try withExtendedLifetime(server) {
            let client = try server.client()
            client.send(text)
            return try client.receiveAll()
        }
    }

    @Test(
        "A malformed request gets 400 and the connection is closed",
        arguments: [
            "\u{0}\u{1}\u{2}\r\n\r\n",
            "GET\r\n\r\n",
            "GET /a\r\n\r\n",
            "GET foo HTTP/1.1\r\nHost: x\r\n\r\n",
            "GET /a HTTP/1.1 \r\nHost: x\r\n\r\n",
            "GET /a b HTTP/1.1\r\nHost: x\r\n\r\n",
            "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
            "G(T /a HTTP/1.1\r\nHost: x\r\n\r\n",
            "GET /a HTTP/1.1\r\n\r\n",
            "GET /a HTTP/1.1\r\nHost: x\r\nHost: y\r\n\r\n",
            "GET /a HTTP/1.1\r\nHost : x\r\n\r\n",
            "GET /a HTTP/1.1\r\nHost: x\r\n folded\r\n\r\n",
            "GET /a HTTP/1.1\r\nHost: x\r\nA: \u{1}\r\n\r\n",
            "GET /a HTTP/1.1\r\nHost: x\r\n: b\r\n\r\n",
            "PUT /a HTTP/1.1\r\nHost: x\r\nContent-Length: 3\r\nContent-Length: 4\r\n\r\nabc",
            "PUT /a HTTP/1.1\r\nHost: x\r\nContent-Length: -3\r\n\r\n",
            "PUT /a HTTP/1.1\r\nHost: x\r\nContent-Length: +3\r\n\r\nabc",
            "PUT /a HTTP/1.1\r\nHost: x\r\nContent-Length: 99999999999999999999\r\n\r\n",
            "PUT /a HTTP/1.1\r\nHost: x\r\nContent-Length: 3\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
            "PUT /a HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n",
            "PUT /a HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabcd\r\n",
            "PUT /a HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n3\nabc\r\n",
            "PUT /a HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\nfffffffffffffffff\r\n",
            "PUT /a HTTP/1.0\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
        ])
    func malformedRequestGets400AndClose(_ text: String) throws {
        let response = try response(text)
        #expect(response.hasPrefix("HTTP/1.1 400 Bad Request\r\n"))
        #expect(response.hasSuffix("Connection: close\r\n\r\n400 Bad Request"))
    }

    @Test("An unsupported transfer coding gets 501")
    func unsupportedCodingGets501() throws {
        #expect(try response("PUT /a HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: gzip\r\n\r\n").hasPrefix("HTTP/1.1 501"))
        let both = "PUT /a HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: gzip, chunked\r\n\r\n0\r\n\r\n"
        #expect(try response(both).hasPrefix("HTTP/1.1 501"))
    }

    @Test("A head that is too long or has too many fields gets 431")
    func oversizedHeadGets431() throws {
        let endless = String(repeating: "a", count: 5000)
        let long = try response("GET /\(endless) HTTP/1.1\r\nHost: x\r\n\r\n") { $0.maxHeadBytes = 4000 }
        #expect(long.hasPrefix("HTTP/1.1 431 "))
        let unfinished = try response("GET /\(endless)") { $0.maxHeadBytes = 4000 }
        #expect(unfinished.hasPrefix("HTTP/1.1 431 "))
        let fields = String(repeating: "a: b\r\n", count: 20)
        let many = try response("GET / HTTP/1.1\r\nHost: x\r\n\(fields)\r\n") { $0.maxHeadFields = 20 }
        #expect(many.hasPrefix("HTTP/1.1 431 "))
    }

    @Test("A long target within the limit is served")
    func longTargetWithinLimitIsServed() throws {
        let path = String(repeating: "a", count: 500_000)
        #expect(
            try response("GET /\(path) HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n").hasSuffix("\(path) none 0"))
    }

    @Test("An oversized body is flagged as tooLarge, and the client can read the response while still sending")
    func oversizedBodyIsFlaggedAndResponseIsReadable() throws {
        let body = String(filledWith: "b", count: 4_000_000)
        let head = "PUT /a HTTP/1.1\r\nHost: x\r\n"
        let counted = try response("\(head)Content-Length: 4000000\r\n\r\n\(body)") { $0.maxBodyBytes = 1000 }
        #expect(counted.hasSuffix("put /a tooLarge 0"))
        let chunked = try response("\(head)Transfer-Encoding: chunked\r\n\r\n3d0900\r\n\(body)\r\n0\r\n\r\n") {
            $0.maxBodyBytes = 1000
        }
        #expect(chunked.hasSuffix("put /a tooLarge 0"))
        let exact = try response("\(head)Connection: close\r\nContent-Length: 1000\r\n\r\n\(body.prefix(1000))") {
            $0.maxBodyBytes = 1000
        }
        #expect(exact.hasSuffix("put /a complete 1000"))
    }

    @Test("While all are busy, connections above the limit are closed, and accepted again once a slot is free")
    func connectionsAboveLimitAreClosedUntilSlotIsFree() throws {
        var limits = HTTPServerLimits()
        limits.maxConnections = 2
        let server = try TestServer(limits)
        var clients = [try server.client(), try server.client()]
        for client in clients { client.send("GET /watch HTTP/1.1\r\nHost: x\r\n\r\n") }
        #expect(try server.eventually { _, responder in responder.held.count == 2 })
        #expect(try server.client().receiveAll().isEmpty)
        clients.removeFirst()
        #expect(try server.eventually { listener, _ in listener.connectionCount == 1 })
        let next = try server.client()
        next.send("GET /a HTTP/1.1\r\nHost: x\r\n\r\n")
        #expect(try next.receiveResponse().hasPrefix("HTTP/1.1 200"))
    }

    @Test("The head, body and idle timeouts close the connection")
    func headBodyAndIdleTimeoutsCloseConnection() throws {
        var limits = HTTPServerLimits()
        limits.headTimeoutSeconds = 1
        limits.bodyTimeoutSeconds = 1
        let server = try TestServer(limits)
        let unfinished = try ["", "GET /", "PUT /a HTTP/1.1\r\nHost: x\r\nContent-Length: 3\r\n\r\na"].map { text in
            let client = try server.client()
            client.send(text)
            return client
        }
        limits = HTTPServerLimits()
        limits.idleTimeoutSeconds = 1
        let idleServer = try TestServer(limits)
        let idle = try idleServer.client()
        idle.send("GET /a HTTP/1.1\r\nHost: x\r\n\r\n")
        // These timeouts run on the real clock, side by side.
        for client in unfinished { #expect(try client.receiveAll().isEmpty) }
        #expect(try idle.receiveAll().hasSuffix("get /a none 0"))
        withExtendedLifetime((server, idleServer)) {}
    }
}
