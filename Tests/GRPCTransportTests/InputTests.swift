import CZlib
import HTTPTransport
import NIOCore
import NIOEmbedded
import Testing

@testable import GRPCTransport

@Suite("Compressed and paused gRPC requests")
struct InputTests {
    private static let gzipField = [("grpc-encoding", "gzip")]

    private static func gzip(_ bytes: [UInt8]) -> [UInt8] {
        let stream = UnsafeMutablePointer<z_stream>.allocate(capacity: 1)
        stream.initialize(to: z_stream())
        defer {
            deflateEnd(stream)
            stream.deallocate()
        }
        deflateInit2_(
            stream, 9, Z_DEFLATED, 31, 8, Z_DEFAULT_STRATEGY, zlibVersion(), Int32(MemoryLayout<z_stream>.size))
        var input = bytes
        return input.withUnsafeMutableBufferPointer { input in
            [UInt8](unsafeUninitializedCapacity: input.count + 100) { output, count in
                stream.pointee.next_in = input.baseAddress
                stream.pointee.avail_in = UInt32(input.count)
                stream.pointee.next_out = output.baseAddress
                stream.pointee.avail_out = UInt32(output.count)
                deflate(stream, Z_FINISH)
                count = Int(stream.pointee.total_out)
            }
        }
    }

    private static func message(_ payload: [UInt8], flag: UInt8 = 1) -> [UInt8] {
        [flag] + TestClient.message(payload).dropFirst()
    }

    private static func letters(_ count: Int) -> [UInt8] { message(gzip([UInt8](repeating: 0x61, count: count))) }

    private func hold(_ client: TestClient, _ data: [UInt8], stream: UInt32 = 1, isLast: Bool = true) throws {
        try client.send(1, 4, stream, TestClient.headerBlock("/t/Hold", Self.gzipField))
        try client.send(0, isLast ? 1 : 0, stream, data)
    }

    @Test("Compressed, empty, concatenated and plain messages of one stream arrive in order")
    func messagesArriveInOrder() throws {
        let client = try TestClient()
        let one = Self.gzip(Array("one".utf8))
        let two = Self.gzip(Array("two".utf8))
        try hold(
            client,
            Self.message(one) + Self.letters(0) + Self.message(one + two) + TestClient.message(Array("plain".utf8)))
        #expect(client.responder.events == ["/t/Hold", "one", "", "onetwo", "plain", "input end"])
    }

    @Test(
        "The size limit applies to the decompressed message",
        arguments: [(300_000, true), (300_001, false), (8 << 20, false)])
    func limitAppliesAfterDecompression(bytes: Int, isServed: Bool) throws {
        var limits = GRPCLimits()
        limits.maxMessageBytes = 300_000
        let client = try TestClient(limits)
        try hold(client, Self.letters(bytes))
        client.runTimers()
        let trailers = TestClient.response(try client.frames(), stream: 1).trailers
        #expect(trailers.contains("after decompression larger than max") != isServed, "\(trailers)")
        #expect(client.responder.events.count == (isServed ? 3 : 1) && client.bufferedBytes == 0)
    }

    @Test func messageIsNotDecompressedUntilItsOriginalSizeHasRoom() throws {
        let client = try TestClient(budget: MemoryBudget(maxBytes: 1 << 20))
        let other = client.takeOverdraft()
        try hold(client, Self.letters(2 << 20))
        client.runTimers()
        #expect(client.responder.events == ["/t/Hold"])
        other.close()
        client.runTimers()
        #expect(client.responder.events.count == 3 && client.bufferedBytes == 0)
    }

    @Test("An invalid compressed message ends only its call, with Internal")
    func invalidMessageEndsCall() throws {
        let good = Self.gzip(Array("text".utf8))
        var wrongChecksum = good
        wrongChecksum[good.count - 5] ^= 1
        let payloads = [[], Array(good.dropLast()), good + [1, 2, 3], wrongChecksum, Array("not gzip".utf8)]
        let client = try TestClient()
        var stream: UInt32 = 1
        for data in payloads.map({ Self.message($0) }) + [Self.message(good, flag: 2)] {
            try hold(client, data, stream: stream)
            #expect(
                TestClient.response(try client.frames(), stream: stream).trailers.contains("grpc-status: 13"), "\(data)"
            )
            stream += 2
        }
        try client.send(1, 4, stream, TestClient.headerBlock("/t/Hold"))
        try client.send(0, 1, stream, Self.message(good))
        #expect(
            TestClient.response(try client.frames(), stream: stream).trailers.contains("identity or empty encoding"))
        #expect(client.responder.events.allSatisfy { $0 == "/t/Hold" } && !client.wasClosedByServer)
    }

    @Test("A paused call gets its messages and the end of its input after it is resumed")
    func pausedCallWaits() throws {
        let client = try TestClient()
        try client.send(1, 4, 1, TestClient.headerBlock("/t/Hold", [("client-api-version", "3.6")]))
        let call = try #require(client.responder.held.first)
        #expect(call.clientAPIVersion == "3.6")
        call.pauseInput()
        try client.send(0, 1, 1, TestClient.message([0x61]) + TestClient.message([0x62]))
        #expect(client.responder.events == ["/t/Hold"])
        call.resumeInput()
        client.channel.embeddedEventLoop.run()
        #expect(client.responder.events == ["/t/Hold", "a", "b", "input end"])
    }
}
