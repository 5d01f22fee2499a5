import HTTPTransport
import NIOCore
import NIOEmbedded
import Testing

@testable import GRPCTransport

/// A call on stream 1, with the test in the place of the server.
@Suite("A connection of the gRPC client")
struct ClientConnectionTests {
    private let connection: GRPCClientConnection
    private let call: GRPCClientCall
    private let channel: EmbeddedChannel

    init() throws {
        let url = try HTTPURL(parsing: "http://server/t/Echo")
        connection = GRPCClientConnection(to: url, keepAlive: .init(interval: .seconds(2), timeout: .seconds(6)))
        call = GRPCClientCall(url, [:], [[1]], halfCloses: true, maxMessageBytes: 100)
        channel = EmbeddedChannel(handler: connection)
        connection.begin(call, until: .distantFuture)
    }

    private enum FrameType: UInt8 {
        case data = 0
        case headers = 1
        case reset = 3
        case settings = 4
        case ping = 6
        case goAway = 7
    }

    private func send(_ type: FrameType, flags: UInt8 = 0, stream: UInt32 = 0, _ payload: ByteBuffer = ByteBuffer())
        throws
    {
        try channel.writeInbound(
            ByteBuffer(bytes: TestClient.frame(type.rawValue, flags, stream, Array(buffer: payload))))
    }

    /// Sends the head of a response, which may also be its trailers.
    private func sendHead(_ fields: [UInt8] = [], endsStream: Bool) throws {
        try send(
            .headers, flags: endsStream ? 5 : 4, stream: 1,
            ByteBuffer(bytes: TestClient.field(":status", "200") + fields))
    }

    private func sendSuccess() throws {
        try sendHead(TestClient.field("grpc-status", "0"), endsStream: true)
        #expect(try call.nextMessages(on: channel.eventLoop).wait() == nil)
    }

    /// Closes the connection, and returns whether the call's error permits a retry.
    private func mayRepeat() -> Bool? {
        channel.pipeline.fireChannelInactive()
        return #expect(throws: HTTPClientError.self) { try call.nextMessages(on: channel.eventLoop).wait() }?
            .isConnectFailure
    }

    @Test(arguments: [false, true]) func lostCallMayBeRepeatedOnlyIfUnsent(isSent: Bool) throws {
        if isSent { try send(.settings) }
        #expect(mayRepeat() == !isSent)
    }

    @Test(arguments: [0, 1] as [UInt64]) func callMayBeRepeatedOnlyIfGoAwayExcludesIt(lastStream: UInt64) throws {
        try send(.settings)
        try send(.goAway, ByteBuffer(integer: lastStream << 32))
        #expect(mayRepeat() == (lastStream == 0))
    }

    @Test(arguments: [HTTP2ErrorCode.refusedStream, .cancel])
    func resetCallMayBeRepeatedOnlyIfRefused(code: HTTP2ErrorCode) throws {
        try send(.settings)
        try send(.reset, stream: 1, ByteBuffer(integer: code.value))
        #expect(mayRepeat() == (code == .refusedStream))
    }

    @Test func serverThatAnswersInHTTP1DoesNotSpeakGRPC() throws {
        try channel.writeInbound(ByteBuffer(string: "HTTP/1.1 400 Bad Request\r\n\r\n"))
        #expect(throws: GRPCClient.Failure.unsupported) { try call.nextMessages(on: channel.eventLoop).wait() }
    }

    @Test func callFinishesAfterGoAwayAndIsTheLast() throws {
        try send(.settings)
        try send(.goAway, ByteBuffer(integer: 0x7fff_ffff << 32 as UInt64))
        try sendSuccess()
        #expect(!connection.isOpen)
    }

    /// Advances the time, and returns the number of pings that were sent.
    private func pings(within seconds: Int64) throws -> Int {
        while try channel.readOutbound(as: ByteBuffer.self) != nil {}
        channel.embeddedEventLoop.advanceTime(by: .seconds(seconds))
        var count = 0
        while let frame = try channel.readOutbound(as: ByteBuffer.self) {
            if frame.getInteger(at: frame.readerIndex + 3) == FrameType.ping.rawValue { count += 1 }
        }
        return count
    }

    @Test func silentServerIsPingedEveryTenSecondsAndThenGivenUp() throws {
        try send(.settings)
        #expect(try pings(within: 9) == 0 && pings(within: 1) == 1)
        try send(.ping, flags: 1, ByteBuffer(integer: 0 as UInt64))
        #expect(try pings(within: 9) == 0 && pings(within: 6) == 1 && connection.isOpen)
        #expect(try pings(within: 1) == 0 && !connection.isOpen)
        #expect(mayRepeat() == false)
    }

    @Test func laggingConsumerDoesNotMakeTheServerLookDead() throws {
        try send(.settings)
        try sendHead(endsStream: false)
        for _ in 0..<64 { try send(.data, stream: 1, ByteBuffer(repeating: 0, count: 16384)) }
        #expect(try pings(within: 60) == 0 && connection.isOpen)
        connection.close(CancellationError())
    }

    @Test func idleConnectionIsNotPinged() throws {
        try send(.settings)
        try sendSuccess()
        #expect(try pings(within: 20) == 0 && connection.isIdle)
        connection.close(CancellationError())
    }

    @Test func idleConnectionSurvivesALateReset() throws {
        try send(.settings)
        try sendSuccess()
        try send(.reset, stream: 1, ByteBuffer(integer: 0 as UInt32))
        #expect(connection.isIdle)
        connection.close(CancellationError())
    }
}
