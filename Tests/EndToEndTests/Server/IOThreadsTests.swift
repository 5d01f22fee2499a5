import Foundation
import TestSupport
import Testing

/// Connections are assigned to the loops in turn, so four consecutive ones reach all of them.
@Suite("Four connection loops", .blocking)
struct IOThreadsTests {
    private let testDir: TestDirectory

    init() throws { testDir = try TestDirectory() }

    private func start(_ flags: [String] = []) throws -> Server {
        try Server(testDir("data"), flags: ["--io-threads", "4"] + flags)
    }

    private func connectToEachLoop(of server: Server) throws -> [HTTPClient] {
        try (0..<4).map { _ in
            let client = server.client()
            try #require(try client.request("GET", "/version").status == 200)
            return client
        }
    }

    private func json(_ client: HTTPClient, _ path: String, _ body: String = "{}") throws -> [String: Any] {
        let response = try client.request("POST", "/v3/" + path, json: body)
        try #require(response.status == 200, "\(response.text)")
        return try #require(JSONSerialization.jsonObject(with: Data(response.body)) as? [String: Any])
    }

    @Test func everyLoopSeesWhatAnotherHasAcknowledged() throws {
        let server = try start()
        let clients = try connectToEachLoop(of: server)
        for round in 0..<100 {
            let writer = clients[round % 4]
            let reader = clients[(round + 1 + round / 4 % 3) % 4]
            let revision = try #require(V3JSONClient.revision(try json(writer, "kv/put", #"{"key":"YQ=="}"#)))
            #expect(V3JSONClient.revision(try json(reader, "maintenance/status")) == revision)
            try writer.put("/dir/key", "\(round)")
            #expect(try reader.get("/dir/key", "quorum=true").decodeBody().node?.value == "\(round)")
            // The second listing comes from the cache.
            for _ in 0..<2 { #expect(try reader.files("/dir", "").files["/dir/key"]?.value == "\(round)") }
        }
    }

    @Test func requestsThatWaitForTheStartSeeThePublishedMember() throws {
        let members = try ["a", "b"].map { try ManualMember($0, in: testDir) }
        // The election timeout lengthens the time for which requests wait.
        try members[0].spawn(
            members, flags: ["--io-threads", "4", "--election-timeout", "10000", "--heartbeat-interval", "100"])
        try #require(eventually { (try? HTTPClient(port: members[0].port).request("GET", "/version")) != nil })
        let waiting = ConcurrentRequests()
        for number in 0..<4 { waiting.start("\(number)", members[0].port) { try $0.request("GET", "/v2/members") } }
        try members[1].spawn(members)
        for (_, response) in try waiting.awaitResponses(within: 60) {
            #expect(response.text.contains(members[0].clientURL), "\(response.text)")
        }
    }

    @Test func enablingAuthenticationClosesEveryLoopAndEndsItsWatches() throws {
        let server = try start()
        let clients = try connectToEachLoop(of: server)
        let watchers = try connectToEachLoop(of: server)
        for (number, watcher) in watchers.enumerated() {
            #expect(try watcher.watch("/key\(number)", "stream=true").status == 200)
        }
        _ = try json(clients[0], "auth/user/add", #"{"name":"root","password":"secret"}"#)
        _ = try json(clients[1], "auth/role/add", #"{"name":"root"}"#)
        _ = try json(clients[2], "auth/user/grant", #"{"user":"root","role":"root"}"#)
        _ = try json(clients[3], "auth/enable")
        for client in clients {
            #expect(try client.request("POST", "/v3/cluster/member/list", json: "{}").status == 400)
            #expect(try client.get("/").status == 401)
        }
        for watcher in watchers { #expect(try watcher.nextEvent() == nil) }
        // Each run has a connection of its own.
        for _ in 0..<4 {
            let run = try Run(
                Program.client, ["--endpoints", "127.0.0.1:\(server.port)", "--user", "root:secret", "put", "a", "b"],
                environment: ["ETCDCTL_API": "3"])
            #expect(run.text == "OK\n")
        }
    }

    @Test func watchersThatReadLateGetEveryEventInOrder() throws {
        let server = try start()
        let watchers = try connectToEachLoop(of: server)
        for watcher in watchers {
            try watcher.startStream("/v3/watch", json: #"{"create_request":{"key":"YQ=="}}"#)
            #expect(try watcher.nextChunk()?.contains("created") == true)
        }
        let writer = V3JSONClient(port: server.port)
        let value = String(repeating: "v", count: 8000)
        let written = try (0..<100).map { _ in try #require(try writer.put("a", value)) }
        for watcher in watchers {
            var received: [Int64] = []
            var text: String = ""
            while received.last != written.last {
                text += try #require(try watcher.nextChunk())
                guard text.hasSuffix("\n") else { continue }
                for line in text.split(separator: "\n") {
                    let result = (try JSONSerialization.jsonObject(with: Data(line.utf8)) as? [String: [String: Any]])?[
                        "result"]
                    let events = result?["events"] as? [[String: Any]] ?? []
                    received += events.map { V3JSONClient.KeyState($0["kv"] as? [String: Any] ?? [:]).modified }
                }
                text = ""
            }
            #expect(received == written)
        }
    }

    @Test func lockPassesToAWaiterOnAnotherLoop() throws {
        let server = try start()
        let holder = server.client()
        let key = try #require(try json(holder, "lock/lock", #"{"name":"YQ=="}"#)["key"] as? String)
        let waiter = ConcurrentRequests()
        waiter.start("waiter", server.port) { try $0.request("POST", "/v3/lock/lock", json: #"{"name":"YQ=="}"#) }
        #expect(try eventually { try V3JSONClient(port: server.port).range("a/").states.count == 2 })
        _ = try json(holder, "lock/unlock", #"{"key":"\#(key)"}"#)
        #expect(try waiter.awaitResponses(within: 60).map(\.1.status) == [200])
    }

    @Test func metricsAreTheSumOfAllLoops() throws {
        let server = try start()
        let clients = try connectToEachLoop(of: server)
        for client in clients {
            try client.put("/a", "b")
            _ = try json(client, "kv/put", #"{"key":"YQ=="}"#)
        }
        let values = try MetricsPage(port: server.port).values
        #expect(values[#"etcd_http_received_total{method="PUT"}"#] == 4)
        #expect(
            values[#"grpc_server_started_total{grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"}"#]
                == 4)
        #expect(values["etcd_mvcc_put_total"] == 4 && values["etclite_client_connections"] == 5)
        withExtendedLifetime(clients) {}
    }

    @Test func eachLoopReportsItsLongestTurn() throws {
        let server = try start()
        let names = ["replica"] + (0..<4).map { "connection-\($0)" }
        let hasAll = try eventually(within: 10) {
            let values = try MetricsPage(port: server.port).values
            return names.allSatisfy { values[#"etclite_loop_longest_turn_seconds{loop="\#($0)"}"#] ?? 0 > 0 }
        }
        #expect(hasAll)
    }

    @Test func scrapesThatArriveTogetherShareTheirPages() throws {
        let server = try start()
        let clients = try (0..<100).map { _ in try RawClient(port: Int(server.port), seconds: 60) }
        for client in clients {
            client.send("HEAD /version HTTP/1.1\r\nHost: x\r\n\r\n")
            _ = try client.receiveResponse(isHead: true)
        }
        server.child.send(SIGSTOP)
        for client in clients { client.send("GET /metrics HTTP/1.1\r\nHost: x\r\n\r\n") }
        server.child.send(SIGCONT)
        // A page has the CPU time of the process. Each loop writes one for its first request, and one for the others.
        let pages = try clients.map { client in
            let head = try client.receive(through: "\r\n\r\n")
            try #require(head.hasPrefix("HTTP/1.1 200"))
            let length = head.firstMatch(of: /Content-Length: (\d+)/).flatMap { Int($0.1) }
            return String(decoding: try client.receive(try #require(length)), as: UTF8.self)
        }
        let distinct = Set(pages).count
        #expect(distinct <= 12)
    }

    @Test func connectionLimitCoversAllLoops() throws {
        let server = try start(["--max-connections", "4"])
        let clients = try connectToEachLoop(of: server)
        for client in clients { _ = try client.watch("/a", "stream=true") }
        #expect(throws: (any Error).self) { try server.client().request("GET", "/version") }
        clients[0].close()
        #expect(eventually { (try? server.client().request("GET", "/version"))?.status == 200 })
        #expect(eventually { (try? server.client().metric("etclite_client_connections_rejected_total")) ?? 0 > 0 })
        withExtendedLifetime(clients) {}
    }

    @Test func fullPortEvictsAnIdleHTTP2ConnectionOfAnotherLoopButNoUser() throws {
        let server = try start(["--max-connections", "2"])
        let user = try RawClient(port: Int(server.port), seconds: 60)
        let root = #"{"name":"root","password":"pw"}"#
        @discardableResult
        func post(_ path: String, _ json: String, fields: String = "") throws -> String {
            user.send(
                "POST /v3/auth/\(path) HTTP/1.1\r\nHost: x\r\n\(fields)Content-Length: \(json.utf8.count)\r\n\r\n\(json)"
            )
            return try user.receiveResponse()
        }
        try post("user/add", root)
        try post("user/grant", #"{"user":"root","role":"root"}"#)
        try post("enable", "{}")
        let token = try #require(try post("authenticate", root).firstMatch(of: /"token":"([^"]+)"/)).1
        try post("user/list", "{}", fields: "Authorization: \(token)\r\n")
        let idle = try RawClient(port: Int(server.port))
        idle.send("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
        _ = try idle.receive(9)
        #expect(try server.client().request("GET", "/version").status == 200)
        _ = try idle.receiveAll()
        #expect(try post("status", "{}").hasPrefix("HTTP/1.1 200"))
    }

    @Test(arguments: ["", "GET /absent HTTP/1.1\r\nHost: x\r\n\r\n", "GET /metrics HTTP/1.1\r\nHost: x\r\n\r\n"])
    func fullMetricsPortAnswersAProbeWithoutReadingItsBody(request: String) throws {
        let port = Int(try Ports.free())
        let server = try start(["--listen-metrics-urls=http://127.0.0.1:\(port)"])
        defer { server.kill() }
        let others = try (0..<300).map { _ in
            let other = try RawClient(port: port, receiveBytes: 4096)
            other.send(String(repeating: request, count: 20))
            return other
        }
        let probe = try RawClient(port: port, seconds: 30)
        probe.send("GET /livez HTTP/1.1\r\nHost: x\r\nContent-Length: 1000000\r\n\r\n")
        #expect(try probe.receiveResponse().hasPrefix("HTTP/1.1 200"))
        withExtendedLifetime(others) {}
    }

    @Test func shutdownEndsTheWatchesOfEveryLoop() throws {
        let server = try start()
        let watchers = try connectToEachLoop(of: server)
        for watcher in watchers {
            try watcher.startStream("/v3/watch", json: #"{"create_request":{"key":"YQ=="}}"#)
            _ = try watcher.nextChunk()
        }
        #expect(try server.stop() == .signal(SIGTERM))
        for watcher in watchers { #expect(try watcher.nextChunk()?.contains("server stopped") == true) }
    }
}
