import HTTPTransport
import NIOCore
import TestSupport
import Testing

/// Echoes its input in upper case.
private final class UppercaseEcho: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let text = String(buffer: unwrapInboundIn(data)).uppercased()
        context.writeAndFlush(wrapOutboundOut(ByteBuffer(string: text)), promise: nil)
    }
}

@Suite("Two protocols on one port")
struct SharedPortTests {
    private static func server(_ limits: HTTPServerLimits = HTTPServerLimits(), isEncrypted: Bool = false) throws
        -> TestServer
    {
        let server = try TestServer(limits, isEncrypted: isEncrypted)
        try server.onLoop { listener, _ in
            listener.secondaryProtocol = SecondaryProtocol(preface: Array("SHOUT\n".utf8)) { channel, _ in
                try channel.pipeline.syncOperations.addHandler(UppercaseEcho())
            }
        }
        return server
    }

    @Test("The first bytes select the protocol, however they are fragmented")
    func prefaceSelectsProtocolHoweverFragmented() throws {
        let server = try Self.server()
        for fragments in [
            ["SHOUT\nhello"], ["SHO", "UT\nhel", "lo"], ["S", "H", "O", "U", "T", "\n", "h", "e", "l", "l", "o"],
        ] {
            let client = try server.client()
            for fragment in fragments {
                client.send(fragment)
                pause(milliseconds: 2)
            }
            #expect(try client.receive(5) == Array("HELLO".utf8))
            client.send("more")
            #expect(try client.receive(4) == Array("MORE".utf8))
        }
        for fragments in [
            ["GET /a HTTP/1.1\r\nHost: x\r\n\r\n"], ["G", "ET /a HTTP/1.1\r\nHost: x\r\n\r\n"],
            ["SHARE", " /a HTTP/1.1\r\n\r\n"],
        ] {
            let client = try server.client()
            for fragment in fragments {
                client.send(fragment)
                pause(milliseconds: 2)
            }
            #expect(try client.receiveResponse().hasPrefix("HTTP/1.1 "))
        }
        let client = try server.client()
        client.send("GET /a HTTP/1.1\r\nHost: x\r\n\r\n")
        #expect(try client.receiveResponse().hasSuffix("get /a none 0"))
        // Once HTTP is selected, it keeps the connection whatever follows.
        client.send("SHOUT\nhello\r\n\r\n")
        #expect(try client.receiveResponse().hasPrefix("HTTP/1.1 400 "))
    }

    @Test("A half-closed client is served and then closed, with either protocol")
    func halfClosedClientIsServedThenClosedByEitherProtocol() throws {
        let server = try Self.server()
        for (text, expected) in [
            ("GET /a HTTP/1.0\r\n\r\n", "HTTP/1.0 200 OK"), ("SHOUT\nhello", "HELLO"), ("SHOUT", ""), ("", ""),
            ("SH /a HTTP/1.0\r\n\r\n", "HTTP/1.0 "),
        ] {
            let client = try server.client()
            client.send(text)
            client.endOutput()
            #expect(try client.receiveAll().hasPrefix(expected), "\(text)")
        }
        #expect(try server.eventually { listener, _ in listener.connectionCount == 0 })
    }

    @Test("Connections of both protocols are counted and close with the listener")
    func allConnectionsAreCountedAndCloseWithListener() throws {
        var limits = HTTPServerLimits()
        limits.maxConnections = 3
        let server = try Self.server(limits)
        let undecided = try server.client()
        let shouting = try server.client()
        shouting.send("SHOUT\na")
        #expect(try shouting.receive(1) == Array("A".utf8))
        let http = try server.client()
        http.send("GET /a HTTP/1.1\r\nHost: x\r\n\r\n")
        #expect(try http.receiveResponse().hasSuffix("get /a none 0"))
        #expect(try server.onLoop { listener, _ in listener.connectionCount } == 3)

        // Draining closes the undecided and idle connections, and leaves those of the secondary protocol to their
        // owner.
        try server.onLoop { listener, _ in listener.drain() }
        #expect(try undecided.receiveAll() == "")
        #expect(try http.receiveAll() == "")
        shouting.send("b")
        #expect(try shouting.receive(1) == Array("B".utf8))
        try server.onLoop { listener, _ in listener.close() }
        #expect(try shouting.receiveAll() == "")
        #expect(try server.eventually { listener, _ in listener.connectionCount == 0 })
    }

    @Test("Secondary-protocol connections are never evicted: a port full of them rejects new ones")
    func secondaryConnectionsAreNeverEvicted() throws {
        var limits = HTTPServerLimits()
        limits.maxConnections = 2
        let server = try Self.server(limits)
        let secondaries = try (0..<2).map { _ in try server.client() }
        for secondary in secondaries {
            secondary.send("SHOUT\na")
            #expect(try secondary.receive(1) == Array("A".utf8))
        }
        let tooMany = try server.client()
        #expect(try tooMany.receiveAll() == "")
        #expect(try server.onLoop { listener, _ in listener.connectionCount } == 2)
        #expect(try server.onLoop { listener, _ in listener.rejectedConnectionsTotal } == 1)
        withExtendedLifetime(secondaries) {}
    }

    @Test("A connection without a protocol is subject to the head timeout")
    func silentConnectionGetsHeadTimeout() throws {
        var limits = HTTPServerLimits()
        limits.headTimeoutSeconds = 1
        let server = try Self.server(limits)
        let silent = try server.client()
        let half = try server.client()
        half.send("SHO")
        let shouting = try server.client()
        shouting.send("SHOUT\na")
        #expect(try silent.receiveAll() == "")
        #expect(try half.receiveAll() == "")
        shouting.send("b")
        #expect(try shouting.receive(2) == Array("AB".utf8))
    }

    @Test("A timeout never fires early, whenever the connection started", arguments: [true, false])
    func timeoutNeverFiresEarly(isShared: Bool) throws {
        var limits = HTTPServerLimits()
        limits.headTimeoutSeconds = 1
        let server = isShared ? try Self.server(limits) : try TestServer(limits)
        for _ in 0..<Soak.count(1, soak: 4) {
            // Connect between two ticks of the listener's timer.
            pause(milliseconds: 270)
            let start = ContinuousClock.now
            #expect(try server.client().receiveAll() == "")
            #expect(ContinuousClock.now - start >= .milliseconds(990))
        }
    }

    @Test("A full port evicts silent and idle connections, but not secondary or busy ones", arguments: [false, true])
    func fullPortEvictsOnlySilentAndIdleConnections(isEncrypted: Bool) throws {
        var limits = HTTPServerLimits()
        limits.maxConnections = 4
        let server = try Self.server(limits, isEncrypted: isEncrypted)
        let secondary = try server.client()
        secondary.send("SHOUT\na")
        #expect(try secondary.receive(1) == Array("A".utf8))
        let busy = try server.client()
        busy.send("GET /hold HTTP/1.1\r\nHost: x\r\n\r\n")
        #expect(try server.eventually { _, responder in responder.held.count == 1 })
        let idle = try server.client()
        idle.send("GET /a HTTP/1.1\r\nHost: x\r\n\r\n")
        #expect(try idle.receiveResponse().hasSuffix("get /a none 0"))
        var silent: [RawClient] = []
        for _ in 0..<20 { silent.append(try server.client()) }
        let late = try server.client()
        late.send("SHOUT\nb")
        #expect(try late.receive(1) == Array("B".utf8))
        #expect(try server.onLoop { listener, _ in listener.connectionCount } <= 4)
        secondary.send("c")
        #expect(try secondary.receive(1) == Array("C".utf8))
        try server.onLoop { _, responder in
            for exchange in responder.held { exchange.respond(.ok, .text, body: ByteBuffer(string: "held")) }
        }
        #expect(try busy.receiveResponse().hasSuffix("held"))
    }

    @Test("A port full of idle connections admits every new one", arguments: [false, true])
    func portFullOfIdleConnectionsAdmitsNewOnes(isEncrypted: Bool) throws {
        var limits = HTTPServerLimits()
        limits.maxConnections = 2
        let server = try Self.server(limits, isEncrypted: isEncrypted)
        var clients: [RawClient] = []
        for _ in 0..<6 {
            let client = try server.client()
            client.send("GET /a HTTP/1.1\r\nHost: x\r\n\r\n")
            #expect(try client.receiveResponse().hasSuffix("get /a none 0"))
            clients.append(client)
        }
        #expect(try server.onLoop { listener, _ in listener.rejectedConnectionsTotal } == 0)
        withExtendedLifetime(clients) {}
    }

    @Test func fullPortEvictsTheLongestIdleConnectionAndNoDownload() throws {
        var limits = HTTPServerLimits()
        limits.maxConnections = 4
        let server = try TestServer(limits)
        func isServed(_ client: RawClient) throws -> Bool {
            client.send("GET /a HTTP/1.1\r\nHost: x\r\n\r\n")
            return try client.receiveResponse().hasSuffix("get /a none 0")
        }
        let download = try server.client()
        let used = try server.client()
        let unused = try server.client()
        download.send("GET /huge HTTP/1.1\r\nHost: x\r\n\r\n")
        _ = try download.receive(through: "\r\n\r\n")
        #expect(try isServed(unused) && isServed(used))
        let silent = try server.client()
        #expect(try isServed(server.client()))
        #expect(try unused.receiveAll() == "")
        #expect(try isServed(used) && isServed(silent))
    }

    @Test("Eviction also works for many connections accepted in one event-loop tick")
    func evictionWorksForBurstAcceptedInOneTick() throws {
        var limits = HTTPServerLimits()
        limits.maxConnections = 2
        let server = try Self.server(limits)
        let secondary = try server.client()
        secondary.send("SHOUT\na")
        #expect(try secondary.receive(1) == Array("A".utf8))
        let (silent, late) = try server.whileLoopIsBlocked {
            let silent = try (0..<10).map { _ in try server.client() }
            let late = try server.client()
            late.send("SHOUT\nb")
            return (silent, late)
        }
        #expect(try late.receive(1) == Array("B".utf8))
        #expect(try server.onLoop { listener, _ in listener.rejectedConnectionsTotal } == 0)
        for client in silent { #expect(try client.receiveAll() == "") }
    }
}
