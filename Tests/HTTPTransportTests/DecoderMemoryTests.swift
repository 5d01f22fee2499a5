import NIOCore
import TestSupport
import Testing

@testable import HTTPTransport

/// A host needs no certificate to reach the decoder of a metrics port.
@Suite("The memory of the HTTP/1.1 decoder")
struct DecoderMemoryTests {
    /// Refers to a connection and its decoder without retaining them.
    private struct Remains {
        weak var connection: AnyObject?
        weak var decoder: AnyObject?
    }

    private static let chunkedHead = "PUT /a HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n"
    private let server: TestServer

    init() throws { server = try TestServer() }

    @Test func rejectedHeadIsFreedWhileItsConnectionLingers() throws {
        let client = try server.client()
        client.send("GET /a HTTP/1.1\r\nA: b\r\nC: d\r\n\u{1}\r\n\r\n")
        #expect(try client.receiveAll().hasPrefix("HTTP/1.1 400 "))
        let hasDecoder = try server.onLoop { listener, _ in listener.connections.all.map { $0.decoder.decoder != nil } }
        #expect(hasDecoder == [false])
        client.hangUp()
    }

    @Test func headIsChargedWithItsDecodedSize() throws {
        let client = try server.client()
        client.send(Self.chunkedHead + "Expect: 100-continue\r\nA: ")
        client.send([UInt8](repeating: 0xff, count: 20_000))
        client.send("\r\n\r\n")
        _ = try client.receive(through: "100 Continue")
        #expect(try server.onLoop { listener, _ in listener.budget.usedBytes } > 60_000)
        client.hangUp()
    }

    @Test(arguments: [false, true])
    func connectionThatIsCutAfterAnyByteLeavesNothing(isReset: Bool) throws {
        let requests = [
            Self.chunkedHead + "\r\n2;a=b\r\nab\r\n0\r\nA: b\r\n\r\n",
            "NEW /ü HTTP/1.1\nHost: x\nContent-Length: 2\n\nab", "GET /stream HTTP/1.1\r\nHost: x\r\n\r\n",
            "GET\r\n\r\n",
        ]
        let bytes = Array(requests.joined().utf8)
        for count in 0...bytes.count {
            // One write, so the server has read all of it when it responds to the first request.
            let client = try server.client()
            client.send(Array("GET /a HTTP/1.1\r\nHost: x\r\n\r\n".utf8) + Array(bytes[..<count]))
            _ = try client.receiveResponse()
            let remains = try server.onLoop { listener, _ in
                listener.connections.all.map {
                    NIOLoopBound(Remains(connection: $0, decoder: $0.decoder.decoder), eventLoop: listener.loop)
                }
            }
            try #require(remains.count == 1)
            if isReset { client.reset() } else { client.endOutput() }
            let isFreed = try server.eventually { listener, _ in
                remains[0].value.connection == nil && remains[0].value.decoder == nil && listener.budget.usedBytes == 0
            }
            try #require(isFreed, "\(count)")
        }
    }
}
