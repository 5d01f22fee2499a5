import HTTPTransport
import TestSupport
import Testing

@Suite("Mutated requests")
struct FuzzTests {
    private static let seeds = [
        "GET /v2/keys/a?recursive=true HTTP/1.1\r\nHost: x\r\nAccept: */*\r\n\r\n",
        "PUT /a HTTP/1.1\r\nHost: x\r\nContent-Type: text/x\r\nContent-Length: 5\r\n\r\nabcde",
        "PUT /a HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n2\r\nde\r\n0\r\n\r\n",
        "HEAD /stream HTTP/1.0\r\nConnection: keep-alive\r\n\r\n",
        "POST /a HTTP/1.1\r\nHost: x\r\nExpect: 100-continue\r\nContent-Length: 2\r\n\r\nab",
        "GET /stream HTTP/1.1\r\nHost: x\r\n\r\nGET /a HTTP/1.1\r\nHost: x\r\n\r\n",
    ]

    /// The seed appears in the test's name, so a failure can be reproduced.
    @Test(
        "The server survives mutated requests and keeps responding",
        arguments: [1, 2, 3, UInt64.random(in: 4...UInt64.max)])
    func serverKeepsRespondingAfterMutatedRequests(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        let server = try TestServer()
        for round in 0..<Soak.count(200, soak: 1500) {
            let client = try server.client()
            var bytes = Array(Self.seeds[random.below(Self.seeds.count)].utf8)
            for _ in 0...random.below(4) { mangle(&bytes, &random) }
            let splitIndex = random.below(bytes.count + 1)
            client.send(Array(bytes[..<splitIndex]))
            if random.below(4) == 0 { pause(milliseconds: 1) }
            client.send(Array(bytes[splitIndex...]))
            client.endOutput()
            // The server must close the connection, whatever the input was.
            _ = try client.receiveAll()
            if round % 100 == 99 {
                let probe = try server.client()
                probe.send("GET /alive HTTP/1.1\r\nHost: x\r\n\r\n")
                #expect(try probe.receiveResponse().hasSuffix("get /alive none 0"))
            }
        }
        #expect(try server.eventually { listener, _ in listener.connectionCount <= 15 })
    }

    private func mangle(_ bytes: inout [UInt8], _ random: inout SeededGenerator) {
        let fragments = [
            "\r\n", "\n", "\r\n\r\n", ":", " ", "\0", "%", "chunked", "Content-Length: 9", "0\r\n\r\n", "ffffffff",
        ]
        let index = random.below(bytes.count + 1)
        switch random.below(6) {
        case 0: bytes.insert(UInt8(truncatingIfNeeded: random.next()), at: index)
        case 1: if index < bytes.count { bytes[index] = UInt8(truncatingIfNeeded: random.next()) }
        case 2: if index < bytes.count { bytes.remove(at: index) }
        case 3: bytes.removeSubrange(index...)
        case 4: bytes.insert(contentsOf: fragments[random.below(fragments.count)].utf8, at: index)
        default: bytes.insert(contentsOf: bytes[index...].prefix(40), at: index)
        }
    }
}
