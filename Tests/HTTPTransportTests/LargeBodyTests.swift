import HTTPTransport
import NIOCore
import TestSupport
import Testing

/// A large request costs several times its size in memory, so large bodies queue for a reservation.
@Suite("Large bodies")
struct LargeBodyTests {
    private static let body = String(repeating: "b", count: 150_000)

    private static func put(_ target: String, _ fields: String = "Content-Length: 150000\r\n") -> String {
        "PUT \(target) HTTP/1.1\r\nHost: x\r\n\(fields)\r\n"
    }

    /// Limits that admit one large body at a time.
    private static var limits: HTTPServerLimits {
        var limits = HTTPServerLimits()
        limits.maxBufferedBytes = 400_000
        return limits
    }

    @Test("A large body stays unread until the previous one has its response")
    func largeBodyStaysUnreadUntilPreviousResponse() throws {
        let server = try TestServer(Self.limits)
        let first = try server.client()
        let second = try server.client()
        first.send(Self.put("/hold") + Self.body)
        #expect(try server.eventually { _, responder in responder.held.count == 1 })
        let sender = BackgroundSender(second, Self.put("/b") + Self.body)
        for _ in 0..<20 {
            pause(milliseconds: 10)
            // At most one socket read is buffered.
            #expect(try server.onLoop { listener, _ in listener.budget.usedBytes } <= 2 * 150_000 + 70_000)
        }
        #expect(try server.onLoop { listener, _ in listener.requestsTotal } == 1)
        // Small requests are not affected.
        let third = try server.client()
        third.send("GET /release HTTP/1.1\r\nHost: x\r\n\r\n")
        #expect(try third.receiveResponse().hasSuffix("released 1"))
        #expect(try first.receiveResponse().hasSuffix("held"))
        #expect(try second.receiveResponse().hasSuffix("put /b complete 150000"))
        sender.join()
    }

    @Test("An ordinary body does not wait for huge bodies that never finish")
    func ordinaryBodyDoesNotWaitForStalledHugeBodies() throws {
        var limits = Self.limits
        limits.maxBufferedBytes = 4 << 20
        let server = try TestServer(limits)
        let stuck = try (0..<10).map { _ in try server.client() }
        for client in stuck { client.send(Self.put("/a", "Content-Length: 4000000\r\n") + Self.body.prefix(10_000)) }
        #expect(try server.eventually { listener, _ in listener.budget.usedBytes > 0 })
        let other = try server.client()
        other.send(Self.put("/b") + Self.body)
        #expect(try other.receiveResponse().hasSuffix("put /b complete 150000"))
        // No connection was evicted.
        #expect(try server.onLoop { listener, _ in listener.connectionCount } == 11)
        withExtendedLifetime(stuck) {}
    }

    @Test("A client that disconnects releases its reservation or its position in the queue")
    func disconnectReleasesReservationOrQueueSlot() throws {
        let server = try TestServer(Self.limits)
        var first: RawClient? = try server.client()
        first?.send(Self.put("/a") + Self.body.prefix(10_000))
        #expect(try server.eventually { listener, _ in listener.connectionCount == 1 })
        pause(milliseconds: 50)
        var second: RawClient? = try server.client()
        second?.send(Self.put("/b") + Self.body.prefix(10_000))
        pause(milliseconds: 50)
        let third = try server.client()
        let sender = BackgroundSender(
            third, Self.put("/c", "Transfer-Encoding: chunked\r\n") + "249f0\r\n" + Self.body + "\r\n0\r\n\r\n")
        pause(milliseconds: 50)
        #expect(try server.onLoop { listener, _ in listener.requestsTotal } == 0)
        second = nil
        first = nil
        #expect(try third.receiveResponse().hasSuffix("put /c complete 150000"))
        sender.join()
        withExtendedLifetime((first, second)) {}
    }

    @Test("Expect: 100-continue is granted at once and reserves nothing until the body arrives")
    func expectContinueReservesNothingUntilBodyArrives() throws {
        let server = try TestServer(Self.limits)
        let silent = try (0..<20).map { _ in try server.client() }
        for client in silent {
            client.send(Self.put("/a", "Content-Length: 150000\r\nExpect: 100-continue\r\n"))
            #expect(try client.receive(through: "\r\n\r\n").hasPrefix("HTTP/1.1 100 "))
        }
        let other = try server.client()
        let sender = BackgroundSender(other, Self.put("/b") + Self.body)
        #expect(try other.receiveResponse().hasSuffix("put /b complete 150000"))
        sender.join()
        // No connection was evicted.
        for client in silent {
            client.send(Self.body)
            #expect(try client.receiveResponse().hasSuffix("put /a complete 150000"))
        }
    }

    @Test("A client that stalls in a large body is closed when others are waiting")
    func stalledBodyIsClosedWhenOthersWait() throws {
        let server = try TestServer(Self.limits)
        let stalled = try server.client()
        stalled.send(Self.put("/a") + Self.body.prefix(10_000))
        #expect(try server.eventually { listener, _ in listener.budget.usedBytes > 150_000 })
        let other = try server.client()
        let sender = BackgroundSender(other, Self.put("/b") + Self.body)
        #expect(try other.receiveResponse().hasSuffix("put /b complete 150000"))
        #expect(try stalled.receiveAll().isEmpty)
        sender.join()
    }

    @Test("A stream does not keep the reservation of its request", arguments: ["GET /watch", "POST /watch"])
    func longRunningRequestGivesUpReservation(request: String) throws {
        let server = try TestServer(Self.limits)
        let watcher = try server.client()
        let second = try server.client()
        watcher.send("\(request) HTTP/1.1\r\nHost: x\r\nContent-Length: 150000\r\n\r\n" + Self.body)
        #expect(try server.eventually { listener, _ in listener.requestsTotal == 1 })
        second.send(Self.put("/b") + Self.body)
        #expect(try second.receiveResponse().hasSuffix("put /b complete 150000"))
        withExtendedLifetime(watcher) {}
    }
}
