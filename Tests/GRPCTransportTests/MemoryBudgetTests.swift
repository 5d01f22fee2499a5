import HTTPTransport
import NIOCore
import NIOEmbedded
import Testing

@testable import GRPCTransport

@Suite("The memory budget")
struct MemoryBudgetTests {
    private static let zeroWindow: [UInt8] = [0, 4, 0, 0, 0, 0]

    @Test func requestsWaitWhileResponsesAreUnread() throws {
        let client = try TestClient(initialSettings: Self.zeroWindow)
        try client.send(1, 4, 1, TestClient.headerBlock("/t/EchoAll"))
        let requests = Array([[UInt8]](repeating: TestClient.message([1, 2]), count: 2000).joined())
        var window = client.server.firstWindow
        var sentBytes = 0
        while window >= requests.count {
            try #require(sentBytes < 200_000, "the window stays closed while the responses are unread")
            try client.send(0, 0, 1, requests)
            sentBytes += requests.count
            let updates = try client.frames(all: true).filter { $0.type == 8 && $0.stream == 1 }
            window += updates.map { $0.payload.reduce(0) { $0 << 8 | Int($1) } }.reduce(0, +) - requests.count
        }
        try client.send(0, 1, 1, [])
        #expect(client.server.receivedBytes < 20_000, "responses stop at one call's limit on unsent bytes")
        #expect((sentBytes..<300_000).contains(client.bufferedBytes))
        for stream: UInt32 in [0, 1] { try client.send(8, 0, stream, [0, 0x20, 0, 0]) }
        let frames = try client.frames()
        #expect(
            frames.filter { $0.type == 0 }.map(\.payload.count).reduce(0, +) == sentBytes && frames.last?.flags == 5)
        #expect(client.server.budget.usedBytes == 0)
    }

    @Test func cancelledCallsAreReleasedWhileWindowIsClosed() throws {
        var limits = GRPCLimits()
        limits.maxCalls = 30
        let client = try TestClient(limits, initialSettings: [0, 4, 0, 0x10, 0, 0])
        for stream in stride(from: UInt32(1), through: 59, by: 2) {
            try client.call("/t/Large", "100000", stream: stream)
        }
        for stream in stride(from: UInt32(33), through: 59, by: 2) { try client.send(3, 0, stream, [0, 0, 0, 8]) }
        client.channel.embeddedEventLoop.advanceTime(by: .seconds(1))
        try client.call("/t/Hold", "x", stream: 61)
        #expect(client.responder.held.count == 1)
    }

    @Test func responderIsNotifiedWhenTransportAbortsCall() throws {
        let client = try TestClient()
        try client.send(1, 4, 1, TestClient.headerBlock("/t/Hold"))
        #expect(client.server.budget.usedBytes > 0)
        try client.send(0, 0, 1, [0, 0x7f, 0, 0, 0])
        #expect(client.responder.endedCount == 1 && client.server.budget.usedBytes == 0)
    }

    @Test func streamBeyondItsShareIsRefusedAtItsHeaderAndAnotherConnectionIsServed() throws {
        let budget = MemoryBudget(maxBytes: 1 << 20)
        let greedy = try TestClient(budget: budget)
        let other = try TestClient(budget: budget)
        for stream in stride(from: UInt32(1), to: 1000, by: 2) {
            try greedy.send(1, 4, stream, TestClient.headerBlock("/t/Hold"))
        }
        let refused = try greedy.frames().count { $0.type == 3 && $0.payload == [0, 0, 0, 7] }
        #expect(refused > 0 && refused + greedy.responder.held.count == 500 && budget.usedBytes < budget.maxBytes)
        try other.call("/t/Echo", "served", stream: 1)
        #expect(TestClient.response(try other.frames(), stream: 1).text == "served")
    }

    @Test func largeMessageGetsNoWindowUntilItsTurn() throws {
        let client = try TestClient(budget: MemoryBudget(maxBytes: 1 << 20))
        for stream: UInt32 in [1, 3] {
            try client.send(1, 4, stream, TestClient.headerBlock("/t/Hold"))
            try client.send(0, 0, stream, [0, 0, 0x10, 0, 0])
            try client.send(0, 0, stream, [UInt8](repeating: 0, count: 16_000))
        }
        func updatedStreams() throws -> [UInt32] {
            try client.frames(all: true).filter { $0.type == 8 && $0.stream > 0 }.map(\.stream)
        }
        #expect(try updatedStreams() == [1])
        client.channel.embeddedEventLoop.advanceTime(by: .seconds(7))
        #expect(try updatedStreams() == [] && client.responder.endedCount == 0)
        // The stalled call loses its reservation only when another connection waits too.
        let other = MemoryAccount(
            ConnectionMemory(client.server.budget, of: client.channel, commonName: Array("ann".utf8)))
        _ = other.reserve(.request, 2 << 20, orLater: other.close)
        client.channel.embeddedEventLoop.advanceTime(by: .seconds(2))
        #expect(try updatedStreams() == [3] && client.responder.endedCount == 1)
    }
}
