import HTTPTransport
import NIOCore
import TestSupport
import Testing

/// Clients that send requests and do not read the responses must not grow the server's memory.
@Suite("Unread responses")
struct UnreadTests {
    private static func get(_ target: String) -> String { "GET \(target) HTTP/1.1\r\nHost: x\r\n\r\n" }

    @Test(
        "Pipelined requests wait while responses are unread, and resume once they are read", arguments: [false, true])
    func pipelinedRequestsWaitWhileResponsesAreUnread(isEncrypted: Bool) throws {
        let server = try TestServer(isEncrypted: isEncrypted)
        let client = try server.client()
        client.send(String(repeating: Self.get("/large"), count: 40))
        #expect(try server.eventually { listener, _ in listener.requestsTotal > 0 })
        // The kernel accepts a few megabytes, and one 3 MB response waits in the server, in a buffer of 4 MiB.
        for _ in 0..<20 {
            pause(milliseconds: 20)
            #expect(try server.onLoop { listener, _ in listener.budget.usedBytes } < 4_300_000)
        }
        #expect(try server.onLoop { listener, _ in listener.requestsTotal } < 10)
        for _ in 0..<40 {
            #expect(try client.receive(through: "\r\n\r\n").contains("Content-Length: 3000000\r\n"))
            _ = try client.receive(3_000_000)
        }
        #expect(try server.eventually { listener, _ in listener.budget.usedBytes == 0 })
    }

    @Test("Unread small responses also apply backpressure to endless pipelining", arguments: [false, true])
    func unreadSmallResponsesApplyBackpressure(isEncrypted: Bool) throws {
        let server = try TestServer(isEncrypted: isEncrypted)
        let client = try server.client()
        let requests = String(repeating: Self.get("/\(String(repeating: "a", count: 2000))"), count: 20_000)
        client.sendUntilBlocked(Array(requests.utf8), seconds: 1)
        // Less than 300,000 bytes, in buffers whose capacity is a power of two.
        #expect(try server.onLoop { listener, _ in listener.budget.usedBytes } < 600_000)
        #expect(try server.onLoop { listener, _ in listener.requestsTotal } < 20_000)
    }

    @Test("Buffered input barely exceeds the pipelining limit, however much arrives at once")
    func bufferedInputBarelyExceedsPipeliningLimit() throws {
        let server = try TestServer()
        let client = try RawClient(port: server.port, seconds: 2)
        // NIO's adaptive allocator makes large reads only after earlier large ones.
        let body = String(filledWith: "a", count: 4_000_000)
        client.send("POST /a HTTP/1.1\r\nHost: x\r\nContent-Length: \(body.utf8.count)\r\n\r\n" + body)
        _ = try client.receiveResponse()
        client.send(Self.get("/hold") + String(repeating: Self.get("/a"), count: 2000))
        #expect(
            try server.eventually { listener, responder in
                responder.held.count == 1 && listener.budget.usedBytes > 32 << 10
            })
        let sender = BackgroundSender(client, String(repeating: Self.get("/a"), count: 200_000))
        // Block the event loop while the data arrives.
        try server.onLoop { _, _ in pause(milliseconds: 300) }
        #expect(try server.eventually { listener, _ in listener.budget.usedBytes > 32 << 10 })
        // The budget counts the capacity of the input buffer.
        #expect(try server.onLoop { listener, _ in listener.budget.usedBytes } < 270_000)
        // Ends the blocked send.
        client.hangUp()
        sender.join()
    }

    @Test("A growing backlog is not progress: a client that reads nothing is closed", arguments: [false, true])
    func growingBacklogDoesNotCountAsProgress(isEncrypted: Bool) throws {
        var limits = HTTPServerLimits()
        limits.maxUnsentStreamBytes = 1 << 30
        limits.writeTimeoutSeconds = 2
        let server = try TestServer(limits, isEncrypted: isEncrypted)
        let stuck = try server.client()
        stuck.send(Self.get("/watch"))
        _ = try stuck.receive(through: "\r\n\r\n")
        let writer = try server.client()
        for round in 0..<300 {
            if try server.onLoop({ _, responder in responder.closedCount }) > 0 { break }
            writer.send(Self.get("/large-tick"))
            #expect(try writer.receiveResponse().hasSuffix("tick"))
            // The backlog grows in every second. The skipped time is less than the default write timeout.
            if round % 5 == 4, round < 200 { try server.skipSecond() }
            pause(milliseconds: round < 200 ? 5 : 100)
        }
        #expect(try server.onLoop { _, responder in responder.closedCount } == 1)
        withExtendedLifetime(stuck) {}
    }

    @Test(
        "A small response that the socket accepts only in part is completed before the next ones",
        arguments: [false, true])
    func partlyWrittenResponseIsCompletedInOrder(isEncrypted: Bool) throws {
        let server = try TestServer(isEncrypted: isEncrypted)
        let client = try RawClient(port: server.port, receiveBytes: 4096)
        // Send one request at a time until the server blocks, because pipelined requests do not use direct writes.
        var sent = 0
        var isServed = true
        while isServed, sent < 5000 {
            client.send(Self.get("/page"))
            sent += 1
            isServed = false
            for _ in 0..<300 where !isServed {
                isServed = try server.onLoop { _, responder in responder.ticks } == sent
                if !isServed { pause(milliseconds: 1) }
            }
        }
        #expect(!isServed)
        for number in 1...sent {
            let letter = Character(UnicodeScalar(UInt8(ascii: "a") + UInt8(number % 26)))
            try #require(
                try client.receiveResponse().hasSuffix("\n\n" + String(repeating: letter, count: 15_000)),
                "response \(number)")
        }
    }

    @Test("Even a small unread backlog on a stream triggers the write timeout", arguments: [false, true])
    func smallUnreadBacklogTriggersWriteTimeout(isEncrypted: Bool) throws {
        var limits = HTTPServerLimits()
        limits.writeTimeoutSeconds = 2
        let server = try TestServer(limits, isEncrypted: isEncrypted)
        let stuck = try server.client()
        stuck.send(Self.get("/watch"))
        _ = try stuck.receive(through: "\r\n\r\n")
        let writer = try server.client()
        var isClosed = false
        var skippedSeconds = 0
        for _ in 0..<2000 where !isClosed {
            // Add nothing to an existing backlog. The kernel may accept a little of it later, although the client reads
            // nothing.
            if try server.onLoop({ listener, _ in listener.budget.usedBytes }) == 0 {
                writer.send(Self.get("/large-tick"))
                _ = try writer.receiveResponse()
            } else {
                if skippedSeconds < 20 { try server.skipSecond() }
                skippedSeconds += 1
                pause(milliseconds: 10)
            }
            isClosed = try server.onLoop { _, responder in responder.closedCount } == 1
        }
        #expect(isClosed)
        withExtendedLifetime(stuck) {}
    }

    @Test(
        "An exhausted budget delays large responses, serves small ones and evicts stalled clients",
        arguments: [false, true])
    func exhaustedBudgetDelaysLargeResponsesAndEvictsStalledClients(isEncrypted: Bool) throws {
        var limits = HTTPServerLimits()
        limits.maxBufferedBytes = 20_000_000
        let server = try TestServer(limits, isEncrypted: isEncrypted)
        let clients = try (0..<2).map { _ in try server.client() }
        for client in clients { client.send(Self.get("/huge")) }
        #expect(try server.eventually { listener, _ in listener.budget.usedBytes >= 10_000_000 })
        let client = try server.client()
        client.send(Self.get("/small"))
        #expect(try client.receiveResponse().hasPrefix("HTTP/1.1 200"))
        let late = try (0..<2).map { _ in try RawClient(port: server.port, seconds: 60) }
        for client in late {
            client.send(Self.get("/huge"))
            #expect(try client.receive(through: "\r\n\r\n").hasPrefix("HTTP/1.1 200"))
        }
        #expect(try server.eventually { listener, _ in listener.budget.evictedTotal > 0 })
        withExtendedLifetime(clients) {}
    }

    @Test("An event buffered for many non-reading clients is stored and charged once", arguments: [false, true])
    func sharedEventIsChargedOnce(isEncrypted: Bool) throws {
        var limits = HTTPServerLimits()
        limits.maxUnsentStreamBytes = 2_000_000
        let server = try TestServer(limits, isEncrypted: isEncrypted)
        let clients = try (0..<40).map { _ in try server.client() }
        for client in clients {
            client.send(Self.get("/watch"))
            _ = try client.receive(through: "\r\n\r\n")
        }
        let writer = try server.client()
        var peakBytes = 0
        // The kernel accepts a few megabytes per client, and then the limit on unsent bytes closes the stream.
        for _ in 0..<400 where try server.onLoop({ _, responder in responder.closedCount }) < 20 {
            writer.send(Self.get("/large-tick"))
            #expect(try writer.receiveResponse().hasSuffix("tick"))
            peakBytes = max(peakBytes, try server.onLoop { listener, _ in listener.budget.usedBytes })
        }
        // Unshared, it would be 40 times as much. Clients with larger kernel buffers hold a few of the later events.
        #expect(peakBytes > 500_000 && peakBytes < 20_000_000, "\(peakBytes)")
        #expect(try server.onLoop { listener, _ in listener.budget.evictedTotal } == 0)
        withExtendedLifetime(clients) {}
    }

    @Test(arguments: [("PUT /", " HTTP/1.1"), ("PUT / HTTP/1.1\r\nX-Field: ", "")])
    func headWithInvalidUTF8IsChargedAtItsDecodedSize(before: String, after: String) throws {
        let server = try TestServer()
        let client = try server.client()
        client.send(before)
        client.send([UInt8](repeating: 0xff, count: 100_000))
        client.send(after + "\r\nHost: x\r\nContent-Length: 1\r\n\r\n")
        #expect(try server.eventually { listener, _ in listener.budget.usedBytes >= 300_000 })
        withExtendedLifetime(client) {}
    }

    @Test("An exhausted budget rejects large heads that are still arriving", arguments: [false, true])
    func exhaustedBudgetRejectsPartialHeads(isEncrypted: Bool) throws {
        var limits = HTTPServerLimits()
        limits.maxBufferedBytes = 2_000_000
        let server = try TestServer(limits, isEncrypted: isEncrypted)
        let text = "GET /a HTTP/1.1\r\nHost: x\r\nX-Field: " + String(repeating: "b", count: 700_000)
        var clients: [RawClient] = []
        for _ in 0..<10 {
            let client = try server.client()
            client.send(text)
            clients.append(client)
            #expect(try server.onLoop { listener, _ in listener.budget.usedBytes } < 3_000_000)
        }
        // An admitted client gets no response, and the connection of another is closed.
        var isRejected = false
        for _ in 0..<1500 where !isRejected {
            pause(milliseconds: 10)
            isRejected = clients.contains(where: \.isReadable)
        }
        #expect(isRejected)
    }

    @Test(
        "The responder is notified once of a half-close, even one that came before it registered",
        arguments: [false, true])
    func responderIsNotifiedOnceOfHalfClose(isEncrypted: Bool) throws {
        let server = try TestServer(isEncrypted: isEncrypted)
        let client = try server.client()
        client.send(Self.get("/hold"))
        #expect(try server.eventually { _, responder in responder.held.count == 1 })
        #expect(try server.onLoop { _, responder in responder.inputClosedCount } == 0)
        client.endOutput()
        #expect(try server.eventually { _, responder in responder.inputClosedCount == 1 })
        let other = try server.client()
        other.send("GET /hold HTTP/1.1\r\nHost: x\r\n\r\n")
        other.endOutput()
        #expect(try server.eventually { _, responder in responder.inputClosedCount == 2 })
        // A half-closed client can still read.
        try server.onLoop { _, responder in
            for exchange in responder.held { exchange.respond(.ok, .text, body: ByteBuffer(string: "held")) }
        }
        #expect(try other.receiveAll().hasSuffix("held"))
    }
}
