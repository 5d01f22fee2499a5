import NIOCore
import Testing

@testable import GRPCTransport

@Suite("HPACK and request headers")
struct HPACKTests {
    private func bytes(_ hex: String) -> [UInt8] {
        let digits = hex.utf8.filter { $0 != 0x20 }.map { UInt8($0 < 0x3a ? $0 - 0x30 : $0 - 0x57) }
        return stride(from: 0, to: digits.count, by: 2).map { digits[$0] << 4 | digits[$0 + 1] }
    }

    private func decode(_ block: [UInt8], _ decoder: inout HeaderDecoder) throws -> RequestHeaders {
        var headers = RequestHeaders()
        try decoder.decode(block.span, into: &headers)
        return headers
    }

    /// RFC 7541 C.4: three requests on one connection. They are not gRPC requests, but their sizes and paths show that decoding
    /// is right.
    @Test("The Huffman-encoded examples of RFC 7541 decode")
    func rfcHuffmanExamplesDecode() throws {
        var decoder = HeaderDecoder()
        let first = try decode(bytes("828684418cf1e3c2e5f23a6ba0ab90f4ff"), &decoder)
        #expect(first.path == "/" && !first.isPost && first.bytes == 42 + 43 + 38 + 57 && !first.isMalformed)
        let second = try decode(bytes("828684be5886a8eb10649cbf"), &decoder)
        #expect(second.path == "/" && second.bytes == 42 + 43 + 38 + 57 + 53)
        let third = try decode(bytes("828785bf408825a849e95ba97d7f8925a849e95bb8e8b4bf"), &decoder)
        #expect(third.path == "/index.html" && third.bytes == 42 + 44 + 48 + 57 + 54)
    }

    @Test(arguments: [":path", "token", "authorization", "hasleader", "client-api-version", "grpc-encoding"])
    func comparedValueBecomesASCII(name: String) throws {
        var decoder = HeaderDecoder()
        let headers = try decode([0, UInt8(name.utf8.count)] + Array(name.utf8) + bytes("04 2fcc81fe"), &decoder)
        let values = [
            headers.path, headers.token, headers.authorization, headers.hasLeader, headers.clientAPIVersion, headers.encoding,
        ]
        #expect(values.contains("/%CC%81%FE"))
    }

    @Test("Invalid indexes, truncated blocks and oversized integers are rejected")
    func invalidIndexTruncationAndOverflowAreRejected() {
        for hex in [
            "be", "80", "40", "4003", "400161", "7fffffffff7f", "00ff", "418cf1e3", "3fe21f", "0084ffffffff00", "ffffffffffff0f",
        ] {
            var decoder = HeaderDecoder()
            #expect(throws: HeaderDecoder.HPACKError.self, "\(hex)") { _ = try decode(bytes(hex), &decoder) }
        }
    }

    @Test("The dynamic table evicts old entries exactly at its size limit")
    func dynamicTableEvictsExactlyAtItsLimit() throws {
        var decoder = HeaderDecoder()
        for number in 0..<200 {
            // 5 + 3 + 32 = 40 bytes each: 102 of them fit.
            let value = Array(String(100 + number).utf8)
            _ = try decode([0x44, 3] + value, &decoder)
            if number >= 101 {
                let oldest = try decode([0xff, UInt8(62 + 101 - 127)], &decoder)
                #expect(oldest.path == String(100 + number - 101))
                #expect(throws: HeaderDecoder.HPACKError.self) { _ = try decode([0xff, UInt8(62 + 102 - 127)], &decoder) }
            }
        }
    }

    @Test("grpc-timeout values are parsed, and malformed ones flagged")
    func grpcTimeoutIsParsed() {
        let times: [(String, Int64)] = [
            ("5S", 5_000_000_000), ("20m", 20_000_000), ("99999999H", .max), ("1n", 1), ("S", -1), ("123456789m", -1),
            ("-1S", -1), ("1x", -1),
        ]
        for (text, nanoseconds) in times { #expect(HeaderField.nanoseconds(Array(text.utf8)) == nanoseconds, "\(text)") }
    }

    @Test("Fields that HTTP/2 forbids make the headers malformed")
    func forbiddenFieldsMakeHeadersMalformed() throws {
        let good = TestClient.headerBlock("/a/B")
        for (block, isMalformed) in [
            (good, false), (good + TestClient.field("te", "trailers"), false), (good + TestClient.field("te", "gzip"), true),
            (good + TestClient.field("connection", "close"), true), (good + TestClient.field("Big", "x"), true),
            (good + [0x83], true),
            (TestClient.field("x", "y") + good, true), ([0x83, 0x86], true), (TestClient.field(":new", "y") + good, true),
        ] {
            var decoder = HeaderDecoder()
            #expect(try decode(block, &decoder).isMalformed == isMalformed)
        }
    }
}
