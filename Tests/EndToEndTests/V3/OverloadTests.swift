import Foundation
import TestSupport
import Testing

@Suite("More demand than the memory budget allows", .blocking)
struct OverloadTests {
    private static let environment = ["ETCD_MEMORY_BUDGET": "\(24 << 20)"]

    private static func post(_ path: String, _ json: String, fields: String = "") -> String {
        "POST /v3/\(path) HTTP/1.1\r\nHost: x\r\n\(fields)Content-Length: \(json.utf8.count)\r\n\r\n\(json)"
    }

    @Test(arguments: ["v2", "v3"])
    func readsBeyondTheBudgetWaitAndAreAllServed(api: String) throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"), environment: Self.environment)
        let value = String(repeating: "x", count: 700_000)
        // With a TTL, each v2 reader gets a copy of its own.
        try #require(try server.client().put("/a", value + value, ["ttl": "3600"]).status == 201)
        for key in ["a1", "a2", "a3"] { _ = try #require(try V3JSONClient(port: server.port).put(key, value)) }
        var clients = try (0..<24).map { _ in try RawClient(port: Int(server.port), seconds: 60, receiveBytes: 65_536) }
        for client in clients {
            client.send(
                api == "v2"
                    ? "GET /v2/keys/a HTTP/1.1\r\nHost: x\r\n\r\n"
                    : Self.post("kv/range", #"{"key":"YQ==","range_end":"Yg=="}"#))
        }
        while !clients.isEmpty {
            try #require(eventually(within: 120) { clients.contains { $0.isReadable } })
            let index = try #require(clients.firstIndex { $0.isReadable })
            let response = try clients.remove(at: index).receiveResponse()
            let status = String(response.prefix(12))
            let bytes = response.utf8.count
            try #require(status == "HTTP/1.1 200" && bytes > 1_400_000)
        }
    }

    @Test func waitingForMemoryIsCountedAndLogged() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"), environment: Self.environment)
        func waitSeconds() throws -> Double? { try server.client().metric("etclite_client_memory_wait_seconds_total") }
        #expect(try waitSeconds() == 0)
        let uploads = try (0..<10).map { _ in try RawClient(port: Int(server.port)) }
        let head = "PUT /v2/keys/a HTTP/1.1\r\nHost: x\r\nContent-Length: 9000000\r\n\r\n"
        for upload in uploads { upload.send(head + String(repeating: "x", count: 10_000)) }
        #expect(eventually { server.log.contains("requests are waiting for client memory") })
        #expect(try eventually { try waitSeconds() ?? 0 > 0 })
        withExtendedLifetime(uploads) {}
    }

    @Test func callersWithoutCredentialsAreEvictedAndUserIsNot() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"), environment: Self.environment)
        let client = V3JSONClient(port: server.port)
        let root = ["name": "root", "password": "pw"]
        _ = try client.call("auth/user/add", root)
        _ = try client.call("auth/user/grant", ["user": "root", "role": "root"])
        _ = try client.call("auth/enable", [:])
        let token = try #require(try client.call("auth/authenticate", root)?["token"] as? String)
        func connect(sending text: String) throws -> RawClient {
            let client = try RawClient(port: Int(server.port), seconds: 60)
            client.send(text)
            return client
        }
        // The user's connection is the largest, and it too is in the middle of a request.
        let user = try connect(
            sending: Self.post("kv/range", #"{"key":"YQ=="}"#, fields: "Authorization: \(token)\r\n"))
        try #require(try user.receiveResponse().hasPrefix("HTTP/1.1 200"))
        let head = "GET /version HTTP/1.1\r\nHost: x\r\nX-Field: "
        user.send(head + String(repeating: "a", count: 600_000))
        let strangers = try (0..<300).map { _ in try connect(sending: head + String(repeating: "a", count: 50_000)) }
        try #require(eventually(within: 60) { strangers.contains { $0.isReadable } })
        user.send("\r\n\r\n")
        #expect(try user.receiveResponse().hasPrefix("HTTP/1.1 200"))
    }
}
