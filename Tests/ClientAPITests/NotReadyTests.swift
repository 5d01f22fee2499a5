import ClientAPI
import HTTPTransport
import TestSupport
import Testing
import V2Store

@Suite("Requests before the member is ready")
struct NotReadyTests {
    private static let form = "value=1&prevExist=false&ttl=60"

    private func server(milliseconds: Int = 7000) throws -> APIServer {
        var configuration = ClientAPIConfiguration()
        configuration.requestTimeoutMilliseconds = milliseconds
        configuration.serverVersion = "3.7.1"
        return try APIServer(configuration, isReady: false)
    }

    @Test("Probes are served, and /health reports the reason")
    func probesAreServedBeforeReady() throws {
        let server = try server()
        #expect(try server.send("GET", "/health").body == "{\"health\":\"false\",\"reason\":\"NOT READY, STARTING\"}\n")
        #expect(try server.send("GET", "/health").status == 503)
        #expect(try server.send("GET", "/livez").status == 200 && server.send("GET", "/readyz").status == 503)
        #expect(try server.send("GET", "/version").body.contains("not_decided"))
        #expect(try server.send("GET", "/metrics").contains("etcd_server_has_leader 0\n"))
        #expect(try server.send("GET", "/nothing").status == 404)
        #expect(try server.send("OPTIONS", "/v2/keys/a").status == 200)
        try server.withRouter { router, replica in
            replica.leader = 0
            router.attach(replica)
        }
        #expect(try server.send("GET", "/health").body.contains("RAFT NO LEADER"))
        #expect(try server.send("GET", "/readyz").status == 503)
        #expect(
            try server.send("GET", "/livez").status == 200
                && server.send("GET", "/health?serializable=true").status == 200)
        #expect(try server.send("GET", "/debug/vars").status == 200)
        #expect(try server.send("GET", "/metrics").contains("etcd_server_has_leader 0\n"))
    }

    @Test("Queued requests are served in arrival order")
    func queuedRequestsAreServedInArrivalOrder() throws {
        let server = try server()
        let clients = try (1...3).map { _ in try server.client() }
        for (number, client) in clients.enumerated() {
            client.send(APIServer.request("PUT", "/v2/keys/a", form: "value=\(number)"))
            // Ensures that each request arrives before the next.
            #expect(try server.send("GET", "/version").status == 200)
        }
        try server.withRouter { router, replica in router.startServing(replica) }
        for client in clients { #expect(try client.receiveResponse().status < 300) }
        #expect(try server.send("GET", "/v2/keys/a").contains("\"value\":\"2\""))
    }

    @Test("A queued request times out, counted from its arrival", arguments: ["/v2/keys/a", "/v2/members"])
    func queuedRequestTimesOut(path: String) throws {
        let server = try server(milliseconds: 200)
        let response = try server.send("GET", path)
        #expect(response.contains("etcdserver: request timed out"))
        #expect(response.status == (path == "/v2/members" ? 503 : 500))
        try server.withRouter { router, replica in router.startServing(replica) }
        #expect(try server.send("GET", "/v2/keys").status == 200)
    }

    @Test("The request of a disconnected client is not applied", arguments: [true, false])
    func disconnectedClientsRequestIsNotApplied(isHalfClose: Bool) throws {
        let server = try server()
        for number in 1...20 {
            let client = try server.client()
            client.send(APIServer.request("PUT", "/v2/keys/lock\(number)", form: Self.form))
            #expect(try server.send("GET", "/version").status == 200)
            guard isHalfClose else { continue }
            client.endOutput()
            #expect(try client.receiveAll().contains("\"errorCode\":300"))
        }
        let last = try server.client()
        last.send(APIServer.request("PUT", "/v2/keys/here", form: Self.form))
        // After this round trip, the server has seen all earlier disconnects.
        #expect(try server.send("GET", "/version").status == 200)
        try server.withRouter { router, replica in router.startServing(replica) }
        #expect(try last.receiveResponse().status == 201)
        let listing = try server.send("GET", "/v2/keys")
        #expect(listing.contains("\"/here\""))
        #expect(!listing.contains("lock"), "\(listing)")
    }

    @Test func overAThousandRequestsWaitAndAreServed() throws {
        let server = try server(milliseconds: 600_000)
        let clients = try (0..<1100).map { _ in
            let client = try server.client()
            client.send("GET /v2/keys/a HTTP/1.1\r\nHost: x\r\n\r\n")
            return client
        }
        #expect(try server.eventuallyAtListener { $0.requestsTotal == 1100 })
        try server.withRouter { router, replica in router.startServing(replica) }
        #expect(try clients.allSatisfy { try $0.receiveResponse().status == 404 })
    }
}
