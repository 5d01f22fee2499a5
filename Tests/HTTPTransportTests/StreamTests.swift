import HTTPTransport
import TestSupport
import Testing

@Suite("Streamed responses")
struct StreamTests {
    @Test("A stream is chunked and the connection is reused afterwards", arguments: [false, true])
    func streamIsChunkedAndConnectionIsReused(isEncrypted: Bool) throws {
        let server = try TestServer(isEncrypted: isEncrypted)
        let client = try server.client()
        client.send("GET /stream HTTP/1.1\r\nHost: x\r\n\r\nGET /after HTTP/1.1\r\nHost: x\r\n\r\n")
        #expect(try client.receive(through: "\r\n\r\n").contains("Transfer-Encoding: chunked\r\n"))
        #expect(try client.receive(through: "0\r\n\r\n") == "4\r\none\n\r\n4\r\ntwo\n\r\n0\r\n\r\n")
        #expect(try client.receiveResponse().hasSuffix("get /after none 0"))
    }

    @Test("The responder is notified when a watcher disconnects", arguments: [false, true])
    func responderIsNotifiedWhenWatcherDisconnects(isEncrypted: Bool) throws {
        let server = try TestServer(isEncrypted: isEncrypted)
        let client = try server.client()
        client.send("GET /watch HTTP/1.1\r\nHost: x\r\n\r\n")
        _ = try client.receive(through: "\r\n\r\n")
        client.endOutput()
        #expect(try server.eventually { _, responder in responder.closedCount == 1 })
        #expect(try server.onLoop { listener, _ in listener.connectionCount } == 0)
    }

    @Test(
        "Events reach hundreds of streams, each in order", arguments: [3, Soak.count(300, soak: 600)], [false, true])
    func eventsFanOutToHundredsOfStreamsInOrder(count: Int, isEncrypted: Bool) throws {
        let server = try TestServer(isEncrypted: isEncrypted)
        var watchers: [RawClient] = []
        for _ in 0..<count {
            let watcher = try server.client()
            watcher.send("GET /watch HTTP/1.1\r\nHost: x\r\n\r\n")
            _ = try watcher.receive(through: "\r\n\r\n")
            watchers.append(watcher)
        }
        let writer = try server.client()
        for _ in 0..<3 {
            writer.send("GET /tick HTTP/1.1\r\nHost: x\r\n\r\n")
            #expect(try writer.receiveResponse().hasSuffix("tick"))
        }
        for watcher in watchers {
            let ticks = ["b", "c", "d"].map { "a\r\n\(String(repeating: $0, count: 10))\r\n" }.joined()
            #expect(try watcher.receive(ticks.utf8.count) == Array(ticks.utf8))
        }
    }

    @Test("Chunks that a full socket does not accept arrive later, in order", arguments: [false, true])
    func chunksForFullSocketArriveLaterInOrder(isEncrypted: Bool) throws {
        var limits = HTTPServerLimits()
        limits.maxUnsentStreamBytes = 64 << 20
        let server = try TestServer(limits, isEncrypted: isEncrypted)
        let watcher = try server.client()
        watcher.send("GET /watch HTTP/1.1\r\nHost: x\r\n\r\n")
        _ = try watcher.receive(through: "\r\n\r\n")
        let writer = try server.client()
        // More than the kernel's buffers hold.
        for _ in 0..<150 {
            writer.send("GET /large-tick HTTP/1.1\r\nHost: x\r\n\r\n")
            #expect(try writer.receiveResponse().hasSuffix("tick"))
        }
        for number in 1...150 {
            let letter = UnicodeScalar(UInt8(ascii: "a") + UInt8(number % 26))
            let expected = "186a0\r\n\(String(filledWith: letter, count: 100_000))\r\n"
            #expect(
                try String(decoding: watcher.receive(expected.utf8.count), as: UTF8.self) == expected, "chunk \(number)"
            )
        }
    }

    @Test("A client that reads nothing is closed at the limit on unsent bytes", arguments: [false, true])
    func nonReadingClientIsClosedAtUnsentLimit(isEncrypted: Bool) throws {
        let server = try TestServer(isEncrypted: isEncrypted)
        let client = try server.client()
        client.send("GET /flood HTTP/1.1\r\nHost: x\r\n\r\n")
        #expect(try server.eventually { _, responder in responder.closedCount > 0 })
        // The kernel accepts a few megabytes, and the server buffers half a megabyte more.
        #expect(try server.onLoop { _, responder in responder.closedCount } < 200)
        #expect(try server.eventually { listener, _ in listener.connectionCount == 0 })
        // `onClose` must not re-enter the code that is pushing.
        #expect(try server.onLoop { _, responder in responder.wasInterrupted } == false)
    }

    @Test(
        "A large response continues while the client reads, and times out when it stalls",
        arguments: ["keep-alive", "close"],
        [false, true])
    func writeTimeoutClosesOnlyStalledReader(connection: String, isEncrypted: Bool) throws {
        var limits = HTTPServerLimits()
        limits.writeTimeoutSeconds = 3
        limits.idleTimeoutSeconds = 3
        let server = try TestServer(limits, isEncrypted: isEncrypted)
        let request = "GET /huge HTTP/1.1\r\nHost: x\r\nConnection: \(connection)\r\n\r\n"
        let client = try server.client()
        client.send(request)
        let stuck = try server.client()
        stuck.send(request)
        _ = try client.receive(through: "\r\n\r\n")
        // The transfer outlasts both timeouts.
        for round in 0..<40 {
            _ = try client.receive(1_000_000)
            if round % 8 == 7 { try server.skipSecond() }
        }
        #expect(try server.afterTimeout { listener, _ in listener.connectionCount == 0 })
        withExtendedLifetime(stuck) {}
    }

    @Test("Draining closes idle connections and lets busy ones finish", arguments: [false, true])
    func drainClosesIdleConnectionsAndLetsBusyOnesFinish(isEncrypted: Bool) throws {
        let server = try TestServer(isEncrypted: isEncrypted)
        let idle = try server.client()
        idle.send("GET /a HTTP/1.1\r\nHost: x\r\n\r\n")
        _ = try idle.receiveResponse()
        let busy = try server.client()
        busy.send("GET /hold HTTP/1.1\r\nHost: x\r\n\r\n")
        #expect(try server.eventually { _, responder in responder.held.count == 1 })
        try server.onLoop { listener, _ in listener.drain() }
        #expect(try idle.receiveAll().isEmpty)
        try server.onLoop { _, responder in
            for exchange in responder.held { exchange.respond(.ok, .text) }
        }
        #expect(try busy.receiveAll().contains("Connection: close\r\n"))
        // The tunnel in front of the TLS port still accepts connections.
        if isEncrypted {
            #expect(try server.client().receiveAll().isEmpty)
        } else {
            #expect(throws: (any Error).self) { try server.client() }
        }
    }
}
