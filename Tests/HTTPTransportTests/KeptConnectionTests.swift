import HTTPTransport
import NIOCore
import NIOPosix
import TestSupport
import Testing

@Suite("A client that keeps its connection")
struct KeptConnectionTests {
    private let client = HTTPClient(eventLoop: MultiThreadedEventLoopGroup.singleton.next()).keepingConnection()

    private func get(
        _ target: String, _ server: TestServer, within total: Duration = .seconds(60), maxBytes: Int = 1 << 24
    )
        async throws -> String
    {
        let url = try HTTPURL(parsing: "http://127.0.0.1:\(server.port)\(target)")
        let request = HTTPClientRequest(method: "GET", url: url, deadlines: HTTPClientDeadlines(total: total))
        return String(decoding: try await client.response(to: request, maxBodyBytes: maxBytes).body, as: UTF8.self)
    }

    @Test func consecutiveRequestsShareConnections() async throws {
        let server = try TestServer()
        var addresses: Set<String> = []
        for _ in 0..<40 { addresses.insert(try await get("/client", server)) }
        #expect(addresses.count < 20)
    }

    @Test func eachRequestGoesToItsOwnServer() async throws {
        let one = try TestServer()
        let other = try TestServer()
        #expect(try await get("/page", one).hasPrefix("b"))
        #expect(try await get("/page", other).hasPrefix("b"))
        #expect(try await get("/page", one).hasPrefix("c"))
    }

    @Test func failedRequestLeavesNothingForTheNext() async throws {
        let server = try TestServer()
        #expect(try await get("/stream", server) == "one\ntwo\n")
        await #expect(throws: HTTPClientError.timedOut(.total, address: "127.0.0.1:\(server.port)")) {
            try await get("/hold", server, within: .milliseconds(200))
        }
        await #expect(throws: HTTPClientError.bodyTooLarge(maxBytes: 10)) {
            try await get("/large", server, maxBytes: 10)
        }
        #expect(try await get("/x", server) == "get /x none 0")
    }
}
