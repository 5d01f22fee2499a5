import ClientAPI
import TestSupport
import Testing

@Suite("Clients that disconnect before their response")
struct ClientDisconnectTests {
    private static func server(leader: UInt64?) throws -> APIServer {
        let server = try APIServer()
        try server.onLoop { replica in
            replica.held = []
            if let leader { replica.leader = leader }
        }
        return server
    }

    private static func startPut(_ key: String, at server: APIServer) throws -> RawClient {
        let client = try server.client()
        client.send(APIServer.request("PUT", "/v2/keys/\(key)", form: "value=1"))
        return client
    }

    @Test("A disconnect withdraws the pending request")
    func disconnectWithdrawsRequest() throws {
        let server = try Self.server(leader: nil)
        let client = try Self.startPut("a", at: server)
        #expect(try server.eventually { $0.held?.count == 1 })
        #expect(try server.onLoop { $0.withdrawn.isEmpty })
        client.reset()
        #expect(try server.eventually { $0.withdrawn.count == 1 })
        try server.onLoop { $0.applyHeld() }
        #expect(try server.send("GET", "/v2/keys/a").status == 404)
    }

    @Test("A half-closed client still gets its response")
    func halfClosedClientGetsResponse() throws {
        let server = try Self.server(leader: nil)
        let client = try Self.startPut("a", at: server)
        #expect(try server.eventually { $0.held?.count == 1 })
        client.endOutput()
        #expect(try server.send("GET", "/version").status == 200)
        #expect(try server.onLoop { $0.withdrawn.isEmpty })
        try server.onLoop { $0.applyHeld() }
        #expect(try client.receiveAll().status == 201)
    }

    @Test("Without a leader, a half-close withdraws the request, since the wait may be long")
    func halfCloseWithoutLeaderWithdrawsRequest() throws {
        let server = try Self.server(leader: 0)
        let client = try Self.startPut("a", at: server)
        #expect(try server.eventually { $0.held?.count == 1 })
        client.endOutput()
        let response = try client.receiveAll()
        #expect(response.status == 500 && response.contains("etcdserver: no leader"))
        #expect(try server.onLoop { $0.withdrawn.count } == 1)
        try server.onLoop { $0.applyHeld() }
        #expect(try server.send("GET", "/v2/keys/a").status == 404)
    }

    @Test("Health probes add no reads while many are overdue, and succeed again afterwards")
    func overdueProbesDoNotPileUp() throws {
        let server = try Self.server(leader: nil)
        let clients = try (0..<64).map { _ in try server.client() }
        for client in clients { client.send(APIServer.request("GET", "/health")) }
        for client in clients { #expect(try client.receiveResponse().status == 503) }
        #expect(try server.send("GET", "/health").status == 503)
        #expect(try server.onLoop { $0.held?.count } == 64)
        try server.onLoop { $0.applyHeld() }
        #expect(try server.send("GET", "/health").status == 200)
    }

    @Test("A completed request is not withdrawn")
    func completedRequestIsNotWithdrawn() throws {
        let server = try APIServer()
        let client = try Self.startPut("a", at: server)
        #expect(try client.receiveResponse().status == 201)
        client.reset()
        #expect(try server.send("GET", "/v2/keys/a").status == 200)
        #expect(try server.onLoop { $0.withdrawn.isEmpty })
    }
}
