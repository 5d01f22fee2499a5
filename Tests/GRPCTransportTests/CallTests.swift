import Glibc
import HTTPTransport
import NIOCore
import NIOEmbedded
import Testing

@testable import GRPCTransport

@Suite("gRPC calls")
struct CallTests {
    @Test("A unary response is headers, message and trailers; from the second one the header blocks take three bytes")
    func unaryCallUsesIndexedHeadersFromSecondResponse() throws {
        let client = try TestClient()
        try client.call("/t/Echo", "hello", stream: 1)
        let first = try client.frames()
        #expect(first.map(\.type) == [1, 0, 1] && first.map(\.stream) == [1, 1, 1] && first.last?.flags == 5)
        #expect(TestClient.response(first, stream: 1) == ("hello", "grpc-status: 0"))
        try client.call("/t/Echo", "again", stream: 3)
        let second = try client.frames()
        #expect(second.first?.payload == [0x88, 0xbf] && second.last?.payload == [0xbe])
        #expect(client.bufferedBytes == 0)
    }

    @Test("A client without a dynamic table gets a table size update and literal headers")
    func clientWithoutDynamicTableGetsLiteralHeaders() throws {
        let client = try TestClient(initialSettings: [0, 1, 0, 0, 0, 0])
        for stream: UInt32 in [1, 3] {
            try client.call("/t/Echo", "x", stream: stream)
            let frames = try client.frames()
            #expect(frames.first?.payload.starts(with: stream == 1 ? [0x20, 0x88] : [0x88]) == true)
            #expect(frames.first?.fields == ":status: 200\ncontent-type: application/grpc")
            #expect(TestClient.response(frames, stream: stream) == ("x", "grpc-status: 0"))
        }
    }

    @Test(arguments: [nil, 100])
    func limitOnStreamsIsAnnouncedOnlyIfItIsConfigured(limit: Int?) throws {
        var limits = GRPCLimits()
        limits.announcedMaxCalls = limit
        let settings = try #require(try TestClient(limits).frames(all: true).first).payload
        let names = stride(from: 0, to: settings.count, by: 6).map { settings[$0 + 1] }
        #expect(names.contains(3) == (limit != nil))
    }

    @Test("Responses that complete together are sent in one write")
    func simultaneousResponsesShareOneWrite() throws {
        let client = try TestClient()
        _ = try client.frames()
        for stream in 0..<64 { try client.send(1, 4, UInt32(2 * stream + 1), TestClient.headerBlock("/t/Hold")) }
        _ = try client.frames()
        for call in client.responder.held {
            call.send(ByteBuffer(string: "x"))
            call.finish(.ok)
        }
        client.channel.embeddedEventLoop.run()
        let write = try #require(try client.channel.readOutbound(as: ByteBuffer.self))
        #expect(write.readableBytes > 64 * 20)
        #expect(try client.channel.readOutbound(as: ByteBuffer.self) == nil)
    }

    @Test("An error is a Trailers-Only response with a percent-encoded message")
    func errorIsTrailersOnlyWithPercentEncodedMessage() throws {
        let client = try TestClient()
        try client.call("/t/Fail", "", stream: 1)
        let frames = try client.frames()
        #expect(frames.first?.type == 1 && frames.first?.flags == 5)
        let status = "grpc-status: 5\ngrpc-message: etcdserver: requested lease not found: 100%25 %C3%BC"
        #expect(TestClient.response(frames, stream: 1).trailers.hasSuffix(status))
    }

    @Test("Fragmented messages, several messages per frame and padded frames are decoded")
    func fragmentedCoalescedAndPaddedMessagesAreDecoded() throws {
        let client = try TestClient()
        let messages =
            TestClient.message([0x61]) + TestClient.message(Array(repeating: 0x62, count: 300)) + TestClient.message([])
            + TestClient.message([0x63])
        var bytes = TestClient.frame(1, 4, 1, TestClient.headerBlock("/t/EchoAll"))
        for byte in messages { bytes += TestClient.frame(0, 8, 1, [2, byte, 0, 0]) }
        bytes += TestClient.frame(0, 1, 1, [])
        for byte in bytes { try client.send(raw: [byte]) }
        let frames = try client.frames()
        #expect(frames.filter { $0.type == 0 }.flatMap(\.payload) == messages)
        #expect(frames.last?.flags == 5)
        try client.send(
            raw: TestClient.frame(1, 4, 3, TestClient.headerBlock("/t/EchoAll")) + TestClient.frame(0, 1, 3, messages))
        #expect(try client.frames().filter { $0.type == 0 }.flatMap(\.payload) == messages)
    }

    @Test("Metadata and the client's common name reach the responder")
    func metadataAndCommonNameReachResponder() throws {
        let client = try TestClient()
        try client.call(
            "/t/Metadata", "", stream: 1, [("token", "abc.9"), ("hasleader", "true"), ("client-api-version", "3.5.9")])
        #expect(TestClient.response(try client.frames(), stream: 1).text == "abc.9 true -")
        try client.call("/t/Name", "", stream: 3)
        #expect(TestClient.response(try client.frames(), stream: 3).text == "ann")
    }

    @Test("An oversized or compressed message is rejected and its open stream is reset")
    func oversizedOrCompressedMessageIsRejected() throws {
        var limits = GRPCLimits()
        limits.maxMessageBytes = 100
        let client = try TestClient(limits)
        try client.send(1, 4, 1, TestClient.headerBlock("/t/Echo"))
        try client.send(0, 0, 1, [0, 0, 0, 0, 101])
        var frames = try client.frames()
        #expect(
            TestClient.response(frames, stream: 1).trailers.contains(
                "grpc: received message larger than max (101 vs. 100)"))
        #expect(frames.last == TestFrame(type: 3, flags: 0, stream: 1, payload: [0, 0, 0, 0]))
        try client.send(1, 4, 3, TestClient.headerBlock("/t/Echo", [("grpc-encoding", "snappy")]))
        try client.send(0, 1, 3, [1, 0, 0, 0, 1, 9])
        frames = try client.frames()
        #expect(TestClient.response(frames, stream: 3).trailers.contains("grpc-status: 12"))
        #expect(
            TestClient.response(frames, stream: 3).trailers.hasSuffix(
                "Decompressor is not installed for grpc-encoding \"snappy\""))
    }

    @Test("Without a listener, a non-gRPC request gets 415 and the connection stays usable")
    func nonGRPCRequestGets415AndConnectionSurvives() throws {
        let client = try TestClient()
        try client.send(1, 5, 1, [0x82, 0x86, 0x84])
        #expect(try client.frames().first?.fields.hasPrefix(":status: 415") == true)
        try client.call("/t/Echo", "x", stream: 3)
        #expect(TestClient.response(try client.frames(), stream: 3).text == "x")
    }

    @Test("A cancelled call fires onEnd once and its response is discarded")
    func cancelledCallNotifiesOnceAndDiscardsResponse() throws {
        let client = try TestClient()
        try client.send(1, 4, 1, TestClient.headerBlock("/t/Hold"))
        try client.send(0, 0, 1, TestClient.message(Array("m".utf8)))
        try client.send(3, 0, 1, [0, 0, 0, 8])
        #expect(client.responder.endedCount == 1 && client.responder.events == ["/t/Hold", "m"])
        let call = try #require(client.responder.held.first)
        call.send(ByteBuffer(string: "late"))
        call.finish(.ok)
        #expect(try client.frames().isEmpty)
        client.channel.close(promise: nil)
        client.channel.embeddedEventLoop.run()
        #expect(client.responder.endedCount == 1)
    }

    @Test("The server ends exactly the calls whose grpc-timeout has expired")
    func serverEndsOnlyCallsPastTheirDeadline() throws {
        let client = try TestClient(startingAt: .now())
        let responder = client.responder
        let loop = client.channel.embeddedEventLoop
        var bytes = TestClient.frame(1, 4, 1, TestClient.headerBlock("/t/Hold"))
        for (stream, time) in [(3, "1H"), (5, "1m"), (7, "100m")] {
            bytes += TestClient.frame(1, 4, UInt32(stream), TestClient.headerBlock("/t/Hold", [("grpc-timeout", time)]))
        }
        try client.send(raw: bytes)
        for _ in 0..<1000 where responder.endedCount < 2 {
            usleep(10_000)
            loop.advanceTime(to: .now())
        }
        #expect(responder.endedCount == 2)
        #expect(responder.held.map(\.isClosed) == [false, false, true, true])
        let status = "grpc-status: 4\ngrpc-message: context deadline exceeded"
        #expect(try client.frames().filter { $0.fields.hasSuffix(status) }.count == 2)
    }

    @Test("A malformed grpc-timeout is rejected before the call reaches the responder")
    func malformedTimeoutIsRejectedBeforeResponder() throws {
        let client = try TestClient()
        try client.send(1, 5, 1, TestClient.headerBlock("/t/Hold", [("grpc-timeout", "soon")]))
        #expect(TestClient.response(try client.frames(), stream: 1).trailers.hasSuffix("malformed grpc-timeout"))
        #expect(client.responder.events.isEmpty)
    }

    @Test("Closing the connection fires onEnd for all its calls")
    func connectionCloseEndsAllCalls() throws {
        let client = try TestClient()
        for stream: UInt32 in [1, 3, 5] { try client.send(1, 4, stream, TestClient.headerBlock("/t/Hold")) }
        client.channel.close(promise: nil)
        client.channel.embeddedEventLoop.run()
        #expect(client.responder.endedCount == 3 && client.server.connectionCount == 0)
    }

    @Test("Draining waits for open calls and accepts no new ones")
    func drainWaitsForOpenCallsAndIgnoresNewOnes() throws {
        let client = try TestClient()
        try client.send(1, 4, 1, TestClient.headerBlock("/t/Hold"))
        client.server.drain()
        #expect(try client.frames() == [TestFrame(type: 7, flags: 0, stream: 0, payload: [0, 0, 0, 1, 0, 0, 0, 0])])
        try client.call("/t/Echo", "x", stream: 3)
        #expect(client.channel.isActive && client.responder.events == ["/t/Hold"])
        client.responder.held.first?.finish(.ok)
        #expect(try client.frames().last?.stream == 1)
        #expect(!client.channel.isActive)
    }

    @Test("A second GOAWAY does not report a stream that was ignored while draining")
    func secondGoAwayKeepsLastStream() throws {
        let client = try TestClient()
        try client.send(1, 4, 1, TestClient.headerBlock("/t/Hold"))
        client.server.drain()
        try client.call("/t/Echo", "x", stream: 3)
        // DATA on stream 0 is a connection error.
        try client.send(0, 0, 0, [])
        let payloads = try client.frames().filter { $0.type == 7 }.map { Array($0.payload.prefix(8)) }
        #expect(payloads == [[0, 0, 0, 1, 0, 0, 0, 0], [0, 0, 0, 1, 0, 0, 0, 1]])
    }

    @Test("A message that arrives before onMessage is set is delivered when it is set")
    func earlyMessageIsDeliveredWhenHandlerIsSet() throws {
        let client = try TestClient()
        try client.send(1, 4, 1, TestClient.headerBlock("/t/Hold"))
        let call = try #require(client.responder.held.first)
        call.onMessage = nil
        call.onInputEnd = nil
        try client.send(0, 1, 1, TestClient.message(Array("early".utf8)))
        var events: [String] = []
        call.onInputEnd = { events.append("end") }
        call.onMessage = { events.append(String(buffer: $0)) }
        #expect(events == ["early", "end"])
    }
}
