import HTTPTransport
import NIOCore
import TestSupport
import Testing

@testable import GRPCTransport

@Suite("Flow control and floods")
struct FlowTests {
    @Test("A call sends no more than its window, and other calls continue")
    func exhaustedStreamWindowBlocksOnlyThatCall() throws {
        let client = try TestClient()
        // Enlarge the connection's window, but not that of the streams.
        try client.send(8, 0, 0, [0, 0x20, 0, 0])
        try client.call("/t/Large", "100000", stream: 1)
        var frames = try client.frames()
        #expect(frames.filter { $0.type == 0 }.map(\.payload.count).reduce(0, +) == 65_535)
        #expect(frames.allSatisfy { $0.payload.count <= 16_384 })
        try client.call("/t/Echo", "other", stream: 3)
        #expect(TestClient.response(try client.frames(), stream: 3).text == "other")
        try client.send(8, 0, 1, [0, 1, 0, 0])
        frames = try client.frames()
        #expect(frames.filter { $0.type == 0 }.map(\.payload.count).reduce(0, +) == 100_005 - 65_535)
        #expect(frames.last?.flags == 5 && client.bufferedBytes == 0)
    }

    @Test func smallResponseOvertakesALargeOneOfAnOlderStream() throws {
        let client = try TestClient(initialSettings: [0, 4, 0, 0x20, 0, 0])
        try client.send(8, 0, 0, [0, 0x20, 0, 0])
        for stream: UInt32 in [1, 3] { try client.send(1, 4, stream, TestClient.headerBlock("/t/Hold")) }
        for (call, bytes) in zip(client.responder.held, [500_000, 1]) {
            call.send(ByteBuffer(repeating: 1, count: bytes))
        }
        let streams = try client.frames().filter { $0.type == 0 }.map(\.stream)
        #expect(streams.count > 30 && streams.prefix(2).contains(3))
    }

    @Test func largeResponseIsNotStarvedBySmallOnesThatFillEachWrite() throws {
        let settings = HTTP2Session.Settings(streamWindow: 1 << 20, connectionWindow: 1 << 20, maxHeaderListBytes: 4096)
        let session = HTTP2Session(.server, settings)
        session.receive(ByteBuffer(bytes: TestClient.frame(4, 0, 0, [])))
        _ = session.takeOutput(into: ByteBuffer(), maxBytes: 1000)
        func respond(on stream: UInt32, bytes: Int) -> SendQueue {
            session.receive(ByteBuffer(bytes: TestClient.frame(1, 5, stream, TestClient.headerBlock("/t/Hold"))))
            session.sendHeaders(GRPCStatus.head, on: StreamID(stream), endsStream: false)
            let queue = SendQueue()
            queue.append(OutputPiece(ByteBuffer(repeating: 1, count: bytes)))
            session.send(queue, on: StreamID(stream))
            _ = session.takeOutput(into: ByteBuffer(), maxBytes: 100)
            return queue
        }
        let large = respond(on: 1, bytes: 300)
        for index in 1...20 { _ = respond(on: UInt32(2 * index + 1), bytes: 100) }
        #expect(large.unsentBytes == 0)
    }

    @Test("SETTINGS adjusts the windows of open streams, even below zero")
    func settingsAdjustOpenStreamWindowsEvenBelowZero() throws {
        let client = try TestClient()
        try client.send(1, 4, 1, TestClient.headerBlock("/t/Hold"))
        let call = try #require(client.responder.held.first)
        call.send(ByteBuffer(repeating: 1, count: 995))
        #expect(try client.frames().filter { $0.type == 0 }.count == 1)
        try client.send(4, 0, 0, [0, 4, 0, 0, 0, 100])
        call.send(ByteBuffer(repeating: 2, count: 95))
        try client.send(8, 0, 1, [0, 0, 3, 0x84])
        #expect(try client.frames().isEmpty)
        try client.send(8, 0, 1, [0, 0, 0, 100])
        #expect(try client.frames().map(\.payload.count) == [100])
    }

    @Test("A call with many unsent bytes is not writable, and is notified when it is again")
    func callAboveHighWatermarkIsNotifiedWhenWritable() throws {
        let client = try TestClient()
        try client.send(1, 4, 1, TestClient.headerBlock("/t/Hold"))
        let call = try #require(client.responder.held.first)
        var notifications = 0
        call.onWritable = { notifications += 1 }
        call.send(ByteBuffer(repeating: 1, count: 65_530))
        #expect(try client.frames().filter { $0.type == 0 }.map(\.payload.count).reduce(0, +) == 65_535)
        while call.isWritable { call.send(ByteBuffer(repeating: 1, count: 10_000)) }
        #expect(call.stream.unsentBytes > GRPCLimits.writeHighWatermark)
        try client.send(8, 0, 0, [0, 0x20, 0, 0])
        #expect(notifications == 0)
        try client.send(8, 0, 1, [0, 0x20, 0, 0])
        #expect(notifications == 1 && call.isWritable && call.stream.unsentBytes == 0)
    }

    @Test("A client whose socket is full at every tick but drains in between does not time out")
    func intermittentlyWritableClientDoesNotTimeOut() throws {
        var limits = GRPCLimits()
        limits.writeTimeoutSeconds = 3
        let client = try TestClient(limits)
        let channel = client.channel
        func set(_ isWritable: Bool) {
            channel.isWritable = isWritable
            channel.pipeline.fireChannelWritabilityChanged()
            channel.embeddedEventLoop.run()
        }
        for _ in 0..<10 {
            // Writable for a moment between two ticks.
            set(true)
            set(false)
            channel.embeddedEventLoop.advanceTime(by: .seconds(1))
        }
        #expect(!client.wasClosedByServer)
        channel.embeddedEventLoop.advanceTime(by: .seconds(6))
        #expect(client.wasClosedByServer)
    }

    @Test("A message larger than the window arrives, because the server sends WINDOW_UPDATE")
    func messageLargerThanWindowGetsWindowUpdates() throws {
        let client = try TestClient()
        let message = TestClient.message([UInt8](repeating: 0x61, count: 1_500_000))
        try client.send(1, 4, 1, TestClient.headerBlock("/t/Hold"))
        var window = client.server.firstWindow
        var offset = 0
        while offset < message.count {
            let count = min(16_384, message.count - offset, window)
            try #require(count > 0)
            try client.send(0, 0, 1, Array(message[offset..<offset + count]))
            offset = offset + count
            window = window - count
            for frame in try client.frames(all: true) where frame.type == 8 && frame.stream == 1 {
                window += frame.payload.reduce(0) { $0 << 8 | Int($1) }
            }
        }
        #expect(client.responder.events.count == 2 && client.bufferedBytes == 0)
    }

    @Test("A PING after a response is acknowledged at once")
    func pingAfterResponseIsAcknowledgedAtOnce() throws {
        let client = try TestClient()
        for number: UInt8 in [1, 3, 5] {
            try client.call("/t/Short", "a", stream: UInt32(number))
            try client.send(6, 0, 0, [number, 0, 0, 0, 0, 0, 0, 9])
            #expect(try client.frames(all: true).filter { $0.type == 6 }.map { $0.payload[0] } == [number])
        }
    }

    @Test("With a minimum ping interval, the third early PING closes an idle connection", arguments: [true, false])
    func earlyPingsCloseIdleConnection(isIdle: Bool) throws {
        var limits = GRPCLimits()
        limits.minPingNanoseconds = 3_600_000_000_000
        let client = try TestClient(limits)
        for stream: UInt32 in [1, 3, 5, 7] {
            #expect(client.channel.isActive)
            if !isIdle { try client.call("/t/Short", "a", stream: stream) }
            client.channel.embeddedEventLoop.advanceTime(by: .seconds(1))
            try client.send(6, 0, 0, [0, 0, 0, 0, 0, 0, 0, 0])
        }
        #expect(client.channel.isActive == !isIdle)
    }

    @Test("An idle client is pinged, and closed unless it acknowledges", arguments: [true, false])
    func idleClientIsClosedUnlessItAcknowledgesPing(acknowledges: Bool) throws {
        var limits = GRPCLimits()
        limits.keepAliveSeconds = 5
        limits.keepAliveTimeoutSeconds = 2
        let client = try TestClient(limits)
        func pings(after seconds: Int64) throws -> [TestFrame] {
            client.channel.embeddedEventLoop.advanceTime(by: .seconds(seconds))
            return try client.frames(all: true).filter { $0.type == 6 && $0.flags == 0 }
        }
        #expect(try pings(after: 5).isEmpty)
        let ping = try #require(try pings(after: 2).first)
        #expect(!client.wasClosedByServer)
        if acknowledges { try client.send(6, 1, 0, ping.payload) }
        client.channel.embeddedEventLoop.advanceTime(by: .seconds(1))
        #expect(client.wasClosedByServer == !acknowledges)
    }

    @Test func pingIsAcknowledgedWithItsPayload() throws {
        let client = try TestClient()
        try client.send(6, 0, 0, [1, 2, 3, 4, 5, 6, 7, 8])
        #expect(
            try client.frames(all: true).last
                == TestFrame(type: 6, flags: 1, stream: 0, payload: [1, 2, 3, 4, 5, 6, 7, 8]))
    }

    /// By default, nghttp2 would end the connection after 1,000 of either.
    @Test func cancellationsAndFramesForEndedStreamsKeepTheConnection() throws {
        let client = try TestClient()
        let streams = stride(from: UInt32(1), to: 2500, by: 2)
        try client.send(raw: streams.flatMap { TestClient.frame(1, 4, $0, TestClient.headerBlock("/t/Hold")) })
        try client.send(raw: streams.flatMap { TestClient.frame(3, 0, $0, [0, 0, 0, 8]) })
        try client.send(raw: streams.flatMap { TestClient.frame(0, 0, $0, [0]) })
        #expect(client.responder.endedCount == 1250)
        try client.call("/t/Echo", "served", stream: 2501)
        #expect(TestClient.response(try client.frames(), stream: 2501).text == "served")
    }

    @Test(arguments: [1, 2, 7, 10, 1000])
    func resetOfAStreamThatWasNeverOpenedIsIgnored(bytesPerRead: Int) throws {
        let client = try TestClient()
        let cancel: [UInt8] = [0, 0, 0, 8]
        // The same bytes inside a message must stay as they are.
        let message = TestClient.message(TestClient.frame(3, 0, 7, cancel))
        let frames: [[UInt8]] = [
            TestClient.frame(3, 0, 3, cancel), TestClient.frame(1, 4, 1, TestClient.headerBlock("/t/Hold")),
            TestClient.frame(3, 0, 1, cancel), TestClient.frame(1, 4, 5, TestClient.headerBlock("/t/Echo")),
            TestClient.frame(0, 1, 5, message),
        ]
        let bytes = Array(frames.joined())
        for start in stride(from: 0, to: bytes.count, by: bytesPerRead) {
            try client.send(raw: Array(bytes[start...].prefix(bytesPerRead)))
        }
        #expect(try client.frames().first { $0.type == 0 }?.payload == message)
        #expect(client.responder.endedCount == 1 && client.channel.isActive)
    }

    /// By default, nghttp2 1.52 keeps them for as long as the connection lasts.
    @Test func closedStreamIsForgotten() throws {
        let client = try TestClient()
        try client.call("/t/Echo", "x", stream: 1)
        try client.call("/t/Hold", "x", stream: 3)
        let session = try #require(client.responder.held.first).stream.connection.session
        #expect(!session.remembers(1) && session.remembers(3))
    }

    @Test("A cancelled call counts against the limit while the responder holds it")
    func cancelledCallCountsWhileResponderHoldsIt() throws {
        var limits = GRPCLimits()
        limits.maxCalls = 3
        let client = try TestClient(limits)
        for stream: UInt32 in [1, 3, 5] {
            try client.send(1, 4, stream, TestClient.headerBlock("/t/Hold"))
            try client.send(3, 0, stream, [0, 0, 0, 8])
        }
        try client.call("/t/Echo", "x", stream: 7)
        #expect(try client.frames() == [TestFrame(type: 3, flags: 0, stream: 7, payload: [0, 0, 0, 7])])
        client.responder.held = []
        try client.call("/t/Echo", "x", stream: 9)
        #expect(TestClient.response(try client.frames(), stream: 9).text == "x")
    }

    /// The seed appears in the test's name, so a failure can be reproduced.
    @Test(
        "Random frames neither crash the server nor leak memory",
        arguments: [1, 2, 3, UInt64.random(in: 4...UInt64.max)])
    func randomFramesNeitherCrashNorLeak(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        for _ in 0..<600 {
            let client = try TestClient(initialSettings: random.once(in: 20) ? nil : [])
            var stream: UInt32 = 1
            for _ in 0..<1 + random.below(12) where client.channel.isActive {
                var bytes: [UInt8]
                switch random.below(8) {
                case 0:
                    let type = UInt8(random.below(11))
                    let flags = random.pick([0, 1, 4, 5, 8, 0x2c, 255] as [UInt8])
                    bytes = TestClient.frame(type, flags, UInt32(random.below(8)), random.bytes(random.below(20)))
                case 1:
                    bytes = TestClient.frame(
                        8, 0, UInt32(random.below(6)), [random.pick([0, 0x7f]), 0xff, 0xff, random.pick([0, 255])])
                case 2: bytes = TestClient.frame(4, 0, 0, [0, UInt8(random.below(7))] + random.bytes(4))
                case 3:
                    bytes =
                        TestClient.frame(1, 0, stream, TestClient.headerBlock("/t/Echo"))
                        + TestClient.frame(9, 4, stream, random.bytes(random.below(5)))
                default:
                    let path = random.pick(["/t/Echo", "/t/EchoAll", "/t/Large", "/t/Hold", "/t/Fail", "/t/None"])
                    bytes = TestClient.frame(1, 4, stream, TestClient.headerBlock(path, [("grpc-timeout", "1S")]))
                    bytes += TestClient.frame(
                        0, random.pick([0, 1, 8]), stream, TestClient.message(Array("70000".utf8)))
                    stream += 2
                }
                for _ in 0..<random.below(3) where !bytes.isEmpty {
                    bytes[random.below(bytes.count)] = random.pick([
                        0, 1, 127, 128, 255, UInt8(truncatingIfNeeded: random.next()),
                    ])
                }
                try client.send(raw: bytes)
            }
            // The responses are not decoded: random SETTINGS allow a header table that the test's decoder does not
            // have.
            client.channel.embeddedEventLoop.run()
            if client.channel.isActive { client.channel.close(promise: nil) }
            client.channel.embeddedEventLoop.run()
            #expect(client.bufferedBytes == 0 && client.server.connectionCount == 0)
        }
    }
}
