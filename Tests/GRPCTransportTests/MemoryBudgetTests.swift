import HTTPTransport
import NIOCore
import NIOEmbedded
import Testing

@testable import GRPCTransport

@Suite("The memory budget")
struct MemoryBudgetTests {
    private static let zeroWindow: [UInt8] = [0, 4, 0, 0, 0, 0]

    /// Closes the accounts and lets the budget's timers expire.
    private func finish(_ loop: EmbeddedEventLoop, _ accounts: MemoryAccount...) {
        for account in accounts { account.close() }
        loop.advanceTime(by: .seconds(2))
    }

    @Test func requestsWaitWhileResponsesAreUnread() throws {
        let client = try TestClient(initialSettings: Self.zeroWindow)
        try client.send(1, 4, 1, TestClient.headerBlock("/t/EchoAll"))
        let requests = Array([[UInt8]](repeating: TestClient.message([1, 2]), count: 2000).joined())
        for _ in 0..<10 { try client.send(0, 0, 1, requests) }
        try client.send(0, 1, 1, [])
        client.runTurns()
        #expect(client.server.receivedBytes < 20_000, "responses stop at one call's limit on unsent bytes")
        #expect((140_000..<300_000).contains(client.server.bufferedBytes))
        for stream: UInt32 in [0, 1] { try client.send(8, 0, stream, [0, 0x20, 0, 0]) }
        client.runTurns()
        let frames = try client.frames()
        #expect(frames.filter { $0.type == 0 }.map(\.payload.count).reduce(0, +) == 140_000 && frames.last?.flags == 5)
        #expect(client.server.budget.usedBytes == 0)
    }

    @Test(arguments: ["/t/Large", "/t/LargeInTurn"])
    func cancelledCallsAreReleasedWhileWindowIsClosed(path: String) throws {
        var limits = GRPCLimits()
        limits.maxCalls = 30
        let client = try TestClient(limits, initialSettings: [0, 4, 0, 0x10, 0, 0])
        for stream in stride(from: UInt32(1), through: 59, by: 2) { try client.call(path, "100000", stream: stream) }
        // The first 16 calls keep the limiter full.
        for stream in stride(from: UInt32(33), through: 59, by: 2) { try client.send(3, 0, stream, [0, 0, 0, 8]) }
        client.channel.embeddedEventLoop.advanceTime(by: .seconds(1))
        try client.call("/t/Hold", "x", stream: 61)
        #expect(client.responder.held.count == 1)
    }

    @Test func responderIsNotifiedWhenTransportAbortsCall() throws {
        let client = try TestClient()
        try client.send(1, 4, 1, TestClient.headerBlock("/t/Hold"))
        #expect(client.server.budget.stateBytes > 0)
        try client.send(0, 0, 1, [0, 0x7f, 0, 0, 0])
        #expect(client.responder.endedCount == 1 && client.server.budget.usedBytes == 0)
    }

    @Test func smallCallIsServedWhileBudgetIsExhausted() throws {
        let loop = EmbeddedEventLoop()
        let budget = MemoryBudget(maxBytes: 1 << 20, loop: loop)
        let other = MemoryAccount(budget: budget)
        other.addBuffered(2 << 20)
        let client = try TestClient(budget: budget)
        let message = TestClient.message(Array("split".utf8))
        try client.send(1, 4, 1, TestClient.headerBlock("/t/Echo"))
        try client.send(0, 0, 1, Array(message[..<7]))
        try client.send(0, 1, 1, Array(message[7...]))
        #expect(TestClient.response(try client.frames(), stream: 1).text == "split")
        finish(loop, other)
    }

    @Test func pausedStreamResumesWhenMemoryIsFree() throws {
        let loop = EmbeddedEventLoop()
        let budget = MemoryBudget(maxBytes: 1 << 20, loop: loop)
        let other = MemoryAccount(budget: budget)
        let client = try TestClient(budget: budget)
        try client.send(1, 4, 1, TestClient.headerBlock("/t/Hold"))
        let call = try #require(client.responder.held.first)
        var resumed = 0
        call.onWritable = { resumed += 1 }
        other.addBuffered(2 << 20)
        #expect(!call.isWritable)
        loop.advanceTime(by: .seconds(1))
        #expect(resumed == 0)
        finish(loop, other)
        #expect(resumed == 1 && call.isWritable)
    }

    @Test func largeMessageGetsNoWindowUntilItsTurn() throws {
        let loop = EmbeddedEventLoop()
        let budget = MemoryBudget(maxBytes: 4 << 20, loop: loop)
        let other = MemoryAccount(budget: budget)
        other.addBuffered(3 << 20)
        let client = try TestClient(budget: budget)
        for stream: UInt32 in [1, 3] {
            try client.send(1, 4, stream, TestClient.headerBlock("/t/Hold"))
            try client.send(0, 0, stream, [0, 0, 0x10, 0, 0])
            for _ in 0..<9 { try client.send(0, 0, stream, [UInt8](repeating: 0, count: 16_000)) }
        }
        func updatedStreams() throws -> [UInt32] {
            try client.frames(all: true).filter { $0.type == 8 && $0.stream > 0 }.map(\.stream)
        }
        #expect(try updatedStreams() == [1])
        // The first call stalls and loses its reservation.
        client.channel.embeddedEventLoop.advanceTime(by: .seconds(15))
        loop.run()
        client.channel.embeddedEventLoop.run()
        #expect(try updatedStreams() == [3] && client.responder.endedCount == 1)
        finish(loop, other)
    }
}
