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

    private func send(_ type: UInt8, flags: UInt8 = 0, stream: UInt32 = 0, _ payload: ByteBuffer = ByteBuffer()) throws {
        var frame = ByteBuffer()
        frame.writeFrameHeader(payload.readableBytes, type, flags, stream)
        frame.writeImmutableBuffer(payload)
        try channel.writeInbound(frame)
    }

    private func sendSuccess() throws {
        var (writer, block) = (HPACKWriter(), ByteBuffer())
        writer.writeTrailersOnly(0, "", http: 200, into: &block)
        try send(FrameType.headers, flags: FrameFlag.endHeaders | FrameFlag.endStream, stream: 1, block)
        #expect(try call.nextMessages(on: channel.eventLoop).wait() == nil)
    }

    /// Closes the connection, and returns whether the call's error permits a retry.
    private func mayRepeat() -> Bool? {
        channel.pipeline.fireChannelInactive()
        return #expect(throws: HTTPClientError.self) { try call.nextMessages(on: channel.eventLoop).wait() }?.isConnectFailure
    }

    @Test(arguments: [false, true]) func lostCallMayBeRepeatedOnlyIfUnsent(isSent: Bool) throws {
        if isSent { try send(FrameType.settings) }
        #expect(mayRepeat() == !isSent)
    }

    @Test(arguments: [0, 1] as [UInt64]) func callMayBeRepeatedOnlyIfGoAwayExcludesIt(lastStream: UInt64) throws {
        try send(FrameType.settings)
        try send(FrameType.goAway, ByteBuffer(integer: lastStream << 32))
        #expect(mayRepeat() == (lastStream == 0))
    }

    @Test(arguments: [FrameErrorCode.refusedStream, .cancel]) func resetCallMayBeRepeatedOnlyIfRefused(code: FrameErrorCode)
        throws
    {
        try send(FrameType.settings)
        try send(FrameType.reset, stream: 1, ByteBuffer(integer: code.rawValue))
        #expect(mayRepeat() == (code == .refusedStream))
    }

    @Test func callFinishesAfterGoAwayAndIsTheLast() throws {
        try send(FrameType.settings)
        try send(FrameType.goAway, ByteBuffer(integer: 0x7fff_ffff << 32 as UInt64))
        try sendSuccess()
        #expect(!connection.isOpen)
    }

    /// Advances the time, and returns the number of pings that were sent.
    private func pings(within seconds: Int64) throws -> Int {
        while try channel.readOutbound(as: ByteBuffer.self) != nil {}
        channel.embeddedEventLoop.advanceTime(by: .seconds(seconds))
        var count = 0
        while let frame = try channel.readOutbound(as: ByteBuffer.self) {
            if FrameHeader(frame)?.type == FrameType.ping { count += 1 }
        }
        return count
    }

    @Test func silentServerIsPingedEveryTenSecondsAndThenGivenUp() throws {
        try send(FrameType.settings)
        #expect(try pings(within: 9) == 0 && pings(within: 1) == 1)
        try send(FrameType.ping, flags: FrameFlag.endStream, ByteBuffer(integer: 0 as UInt64))
        #expect(try pings(within: 9) == 0 && pings(within: 6) == 1 && connection.isOpen)
        #expect(try pings(within: 1) == 0 && !connection.isOpen)
        #expect(mayRepeat() == false)
    }

    @Test func laggingConsumerDoesNotMakeTheServerLookDead() throws {
        try send(FrameType.settings)
        var writer = HPACKWriter()
        var block = ByteBuffer()
        writer.write([(":status", "200")], into: &block)
        try send(FrameType.headers, flags: FrameFlag.endHeaders, stream: 1, block)
        for _ in 0..<4 { try send(FrameType.data, stream: 1, ByteBuffer(repeating: 0, count: 16384)) }
        #expect(try pings(within: 60) == 0 && connection.isOpen)
        connection.close(CancellationError())
    }

    @Test func idleConnectionIsNotPinged() throws {
        try send(FrameType.settings)
        try sendSuccess()
        #expect(try pings(within: 20) == 0 && connection.isIdle)
        connection.close(CancellationError())
    }

    @Test func idleConnectionSurvivesALateReset() throws {
        try send(FrameType.settings)
        try sendSuccess()
        try send(FrameType.reset, stream: 1, ByteBuffer(integer: 0 as UInt32))
        #expect(connection.isIdle)
        connection.close(CancellationError())
    }
}
