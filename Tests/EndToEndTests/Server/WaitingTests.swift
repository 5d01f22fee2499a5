import Foundation
import TestSupport
import Testing

@Suite("Bursts of requests from one address wait and are served", .blocking)
struct WaitingTests {
    /// Sends each request on a connection of its own while the server is suspended, so that all arrive at once.
    private func failures(of path: String, _ bodies: [String], on server: Server) throws -> Int {
        let clients = try bodies.map { _ in try RawClient(port: Int(server.port), seconds: 120) }
        for client in clients {
            client.send("GET /version HTTP/1.1\r\nHost: x\r\n\r\n")
            _ = try client.receiveResponse()
        }
        server.child.send(SIGSTOP)
        for (client, body) in zip(clients, bodies) {
            client.send("POST \(path) HTTP/1.1\r\nHost: x\r\nContent-Length: \(body.utf8.count)\r\n\r\n\(body)")
        }
        server.child.send(SIGCONT)
        return try clients.count { try !$0.receive(through: "\r\n").contains(" 200 ") }
    }

    @Test func passwordsAreHashedAndLoginsSucceed() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        let users = (["root"] + (0..<60).map { "u\($0)" }).map { #"{"name":"\#($0)","password":"p"}"# }
        let client = V3JSONClient(port: server.port)
        _ = try #require(try client.call("auth/user/add", ["name": "root", "password": "p"]))
        #expect(try failures(of: "/v3/auth/user/add", Array(users.dropFirst()), on: server) == 0)
        _ = try #require(try client.call("auth/user/grant", ["user": "root", "role": "root"]))
        _ = try #require(try client.call("auth/enable", [:]))
        #expect(try failures(of: "/v3/auth/authenticate", Array(repeating: users[0], count: 300), on: server) == 0)
        #expect(try failures(of: "/v3/auth/authenticate", users, on: server) == 0)
    }

    @Test(arguments: [
        ("/v3/maintenance/hash", "{}", 100), ("/v3/kv/put", #"{"key":"YQ=="}"#, 100),
        ("/v3/maintenance/snapshot", "{}", 12),
        ("/etclite/inspect/v3/usage", "{}", 60), ("/v3/maintenance/defragment", "{}", 40),
    ])
    func everyRequestSucceeds(path: String, body: String, count: Int) throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"), flags: ["--max-pending-proposals", "4"])
        #expect(try failures(of: path, Array(repeating: body, count: count), on: server) == 0)
    }

    @Test func memberThatCanStartNoThreadServesBackgroundWork() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"), environment: ["ETCLITE_NO_POOL_THREADS": "1"])
        #expect(try failures(of: "/v3/auth/user/add", [#"{"name":"u","password":"p"}"#], on: server) == 0)
        #expect(try failures(of: "/v3/maintenance/snapshot", ["{}", "{}"], on: server) == 0)
        #expect(try failures(of: "/etclite/inspect/v3/usage", ["{}", "{}"], on: server) == 0)
        #expect(try server.stop() == .signal(SIGTERM))
    }
}
