import TestSupport
import Testing

@Suite("Text that is expensive to compare")
struct UntrustedTextTests {
    /// Normalizing this takes minutes, so the client would give up.
    private static let marks =
        String(repeating: "\u{301}", count: 200_000) + String(repeating: "\u{316}", count: 200_000)

    private func status(ofAdding json: String) throws -> Int? {
        let server = try APIServer()
        defer { withExtendedLifetime(server) {} }
        let client = try server.client()
        let fields = "Content-Type: application/json\r\nContent-Length: \(json.utf8.count)\r\n"
        client.send(APIServer.request("POST", "/v2/members", fields: fields) + json)
        return try client.receiveResponse().status
    }

    @Test func combiningMarksGetAResponse() throws {
        let server = try APIServer()
        for (method, path, status) in [("GET", "/health?", 200), ("POST", "/v3/", 404)] {
            // An unoptimized build takes seconds to escape such a target, and longer on a busy machine.
            let client = try RawClient(port: server.port, seconds: 45)
            client.send(APIServer.request(method, path + Self.marks))
            #expect(try client.receiveResponse().status == status)
        }
        #expect(try status(ofAdding: #"{"\#(Self.marks)":1}"#) == 400)
        #expect(try status(ofAdding: #"{"peerURLs":["\#(Self.marks)://a:1"]}"#) == 400)
    }

    @Test func peerURLsAreLimitedInNumberAndLength() throws {
        for urls in [(1...65).map { "http://a:\($0)" }, ["http://\(String(repeating: "a", count: 1024)):1"]] {
            #expect(try status(ofAdding: #"{"peerURLs":\#(urls)}"#) == 400)
        }
    }
}
