import NIOCore
import Testing

@testable import GRPCTransport

@Suite("Request headers")
struct HeaderTests {
    private func bytes(_ hex: String) -> [UInt8] {
        let digits = hex.utf8.map { UInt8($0 < 0x3a ? $0 - 0x30 : $0 - 0x57) }
        return stride(from: 0, to: digits.count, by: 2).map { digits[$0] << 4 | digits[$0 + 1] }
    }

    @Test("Invalid indexes, truncated blocks and oversized integers close the connection")
    func invalidIndexTruncationAndOverflowCloseConnection() throws {
        for hex in [
            "be", "80", "40", "4003", "400161", "7fffffffff7f", "00ff", "418cf1e3", "3fe21f", "0084ffffffff00", "ffffffffffff0f",
        ] {
            let client = try TestClient()
            try client.send(1, 5, 1, bytes(hex))
            #expect(try client.frames().last?.type == 7 && !client.channel.isActive, "\(hex)")
        }
    }

    @Test func oversizedHeaderListOrContinuationFloodClosesConnection() throws {
        var client = try TestClient()
        let field = TestClient.field("x", String(repeating: "y", count: 100))
        try client.send(1, 4, 1, TestClient.headerBlock("/t/Hold") + field + [UInt8](repeating: 0xbe, count: 1000))
        #expect(!client.channel.isActive && client.responder.events.isEmpty)

        client = try TestClient()
        try client.send(1, 0, 1, TestClient.headerBlock("/t/Hold"))
        #expect(client.server.bufferedBytes > 0)
        for _ in 0..<20 { try client.send(9, 0, 1, []) }
        #expect(!client.channel.isActive && client.server.bufferedBytes == 0)
    }

    @Test("grpc-timeout values are parsed, and malformed ones flagged")
    func grpcTimeoutIsParsed() {
        let times: [(String, Int64)] = [
            ("5S", 5_000_000_000), ("20m", 20_000_000), ("99999999H", .max), ("1n", 1), ("S", -1), ("123456789m", -1),
            ("-1S", -1), ("1x", -1),
        ]
        for (text, nanoseconds) in times { #expect(RequestHeaders.nanoseconds(text.utf8) == nanoseconds, "\(text)") }
    }

    @Test("Fields that HTTP/2 forbids reset the stream")
    func forbiddenFieldsResetStream() throws {
        let good = TestClient.headerBlock("/t/Hold")
        for (block, isMalformed) in [
            (good, false), (good + TestClient.field("te", "trailers"), false), (good + TestClient.field("te", "gzip"), true),
            (good + TestClient.field("connection", "close"), true), (good + TestClient.field("Big", "x"), true),
            (good + [0x83], true),
            (TestClient.field("x", "y") + good, true), ([0x83, 0x86], true), (TestClient.field(":new", "y") + good, true),
        ] {
            let client = try TestClient()
            try client.send(1, 4, 1, block)
            #expect(try client.frames() == (isMalformed ? [TestFrame(type: 3, flags: 0, stream: 1, payload: [0, 0, 0, 1])] : []))
        }
    }
}
