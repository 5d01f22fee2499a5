import NIOCore
import Testing

@testable import GRPCTransport

@Suite("The request headers of a call")
struct RequestHeaderTests {
    private static let protocolError: [UInt8] = [0, 0, 0, 1]

    /// A literal that is not indexed, of any length (RFC 7541 §6.2.2).
    private static func longField(_ name: String, bytes: Int) -> [UInt8] {
        var length: [UInt8] = [127]
        var rest = bytes - 127
        while rest >= 128 {
            length.append(UInt8(rest & 0x7f) | 0x80)
            rest >>= 7
        }
        return [0, UInt8(name.utf8.count)] + Array(name.utf8) + length + [UInt8(rest)]
            + Array(repeating: 0x61, count: bytes)
    }

    @Test func bytesBeyondASCIIArePercentEncoded() throws {
        let client = try TestClient()
        try client.call("/t/Metadata", "", stream: 1, [("token", "/\u{301}"), ("authorization", "ü")])
        #expect(TestClient.response(try client.frames(), stream: 1).text == "/%CC%81 - %C3%BC")
    }

    /// nghttp2's own rules for messages would reject all but the first. etcd's clients have sent the second and the
    /// third.
    @Test(arguments: ["127.0.0.1:2379", "#initially=[127.0.0.1:2379;127.0.0.2:2379]", "/run/etcd.sock", "", nil])
    func callIsServedWithAnyAuthority(authority: String?) throws {
        let client = try TestClient()
        let field = authority.map { TestClient.field(":authority", $0) } ?? []
        try client.send(1, 4, 1, field + TestClient.headerBlock("/t/Echo"))
        try client.send(0, 1, 1, TestClient.message([0x61]))
        #expect(TestClient.response(try client.frames(), stream: 1).text == "a")
    }

    @Test func timeoutIsParsedOrRejected() {
        let durations: [(String, TimeAmount?)] = [
            ("5S", .seconds(5)), ("20m", .milliseconds(20)), ("1n", .nanoseconds(1)), ("99999999H", .hours(320_255)),
            ("S", nil), ("123456789m", nil), ("-1S", nil), ("1x", nil), ("", nil),
        ]
        for (text, duration) in durations {
            #expect(CallMetadata.duration(ofTimeout: text.utf8) == duration, "\(text)")
        }
    }

    @Test func fieldThatHTTP2ForbidsResetsOnlyItsStream() throws {
        let good = TestClient.headerBlock("/t/Hold")
        let fields = [("te", "gzip"), ("connection", "close"), ("Big", "x"), ("x", "a\nb"), (":method", "POST")]
        let blocks: [[UInt8]] =
            fields.map { good + TestClient.field($0.0, $0.1) }
            + [TestClient.field("x", "y") + good, [0x83, 0x86], TestClient.field(":new", "y") + good]
        let client = try TestClient()
        var stream: UInt32 = 1
        for block in blocks {
            try client.send(1, 4, stream, block)
            #expect(try client.frames() == [TestFrame(type: 3, flags: 0, stream: stream, payload: Self.protocolError)])
            stream += 2
        }
        try client.call("/t/Echo", "served", stream: stream, [("te", "trailers")])
        #expect(TestClient.response(try client.frames(), stream: stream).text == "served")
        #expect(client.responder.events == ["/t/Echo"])
    }

    @Test(arguments: [(15_000, true), (70_000, false)])
    func headerListIsServedUpToItsLimit(bytes: Int, isServed: Bool) throws {
        let client = try TestClient()
        let fields = (0..<4).flatMap { Self.longField("x\($0)", bytes: bytes / 4) }
        try client.send(1, 0, 1, TestClient.headerBlock("/t/Hold"))
        for start in stride(from: 0, to: fields.count, by: 16_000) {
            let end = min(start + 16_000, fields.count)
            try client.send(9, end == fields.count ? 4 : 0, 1, Array(fields[start..<end]))
        }
        #expect(client.responder.held.count == (isServed ? 1 : 0) && client.channel.isActive)
        #expect(try client.frames().map(\.payload) == (isServed ? [] : [Self.protocolError]))
    }

    /// By default, nghttp2 would end the connection at the ninth.
    @Test func headersMayComeInManyFrames() throws {
        let client = try TestClient()
        try client.send(1, 0, 1, TestClient.headerBlock("/t/Hold"))
        for number in 1...64 { try client.send(9, number == 64 ? 4 : 0, 1, Self.longField("x", bytes: 900)) }
        #expect(client.responder.held.count == 1)
    }

    @Test func invalidHPACKEndsTheConnection() throws {
        let client = try TestClient()
        try client.send(1, 4, 1, [0xbe])
        #expect(try client.frames().last?.type == 7 && !client.channel.isActive)
    }
}
