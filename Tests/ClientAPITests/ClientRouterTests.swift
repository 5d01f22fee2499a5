import ClientAPI
import Codec
import Foundation
import HTTPTransport
import NIOCore
import ReplicaCore
import ReplicaRuntime
import TestSupport
import Testing
import V2Store

@Suite("Client router: policy, limits, probes, backup")
struct ClientRouterTests {
    @Test("Disabling v2 removes its paths and keeps the others")
    func disablingV2RemovesOnlyV2Paths() throws {
        var configuration = ClientAPIConfiguration()
        configuration.isV2Enabled = false
        let server = try APIServer(configuration)
        for path in ["/v2/keys/a", "/v2/members", "/v2/machines", "/v2/auth/enable"] {
            #expect(try server.send("GET", path).body == "404 page not found\n")
        }
        #expect(try server.send("GET", "/version").status == 200)
        #expect(try server.send("GET", "/health").status == 200)
    }

    @Test("Allowed origins are echoed; others get no CORS headers")
    func onlyAllowedOriginsGetCORSHeaders() throws {
        var configuration = ClientAPIConfiguration()
        configuration.corsOrigins = ["http://a.example:80"]
        let server = try APIServer(configuration)
        let listed = try server.send("GET", "/version", fields: "Origin: http://a.example:80\r\n")
        #expect(listed.contains("Access-Control-Allow-Origin: http://a.example:80\n"))
        for fields in ["", "Origin: http://b.example\r\n"] {
            #expect(!(try server.send("GET", "/version", fields: fields)).contains("Access-Control"))
        }
    }

    @Test(arguments: ["/v2/keys/queue", "/v3/kv/put", "/etclite/forget", "/etclite/upgrade"])
    func postFromAnUnlistedOriginIsRejected(path: String) throws {
        var configuration = ClientAPIConfiguration()
        configuration.corsOrigins = ["http://a.example:80"]
        let server = try APIServer(configuration)
        for origin in ["a", "b"] {
            let response = try server.send(
                "POST", path, form: "value=1", fields: "Origin: http://\(origin).example\r\n")
            #expect(response.contains("not allowed by --cors") == (origin == "b"), "\(response)")
        }
    }

    @Test("Hosts that are not on the whitelist get 421")
    func unlistedHostGets421() throws {
        var configuration = ClientAPIConfiguration()
        configuration.hostWhitelist = ["A.example", "::1"]
        let server = try APIServer(configuration)
        func requestVersion(_ host: String) throws -> String {
            let client = try server.client()
            client.send("GET /version HTTP/1.1\r\nHost: \(host)\r\n\r\n")
            return try client.receiveResponse()
        }
        #expect(try requestVersion("a.EXAMPLE:2379").status == 200)
        #expect(try requestVersion("[::1]:2379").status == 200)
        let rejected = try requestVersion("localhost:2379")
        #expect(rejected.status == 421)
        #expect(rejected.body.hasPrefix("\netcd received your request, but the Host header was unrecognized."))
    }

    @Test("Only the boolean true in `starting` marks an added member as starting")
    func onlyBooleanTrueMarksMemberAsStarting() throws {
        let server = try APIServer()
        func add(_ extraFields: String) throws -> Int {
            let client = try server.client()
            let body = "{\"peerURLs\":[\"http://a:1\"]\(extraFields)}"
            client.send(
                "POST /v2/members HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\nContent-Length: \(body.utf8.count)\r\n\r\n\(body)"
            )
            _ = try client.receiveResponse()
            return try server.onLoop { $0.startingMembers }
        }
        for extraFields in ["", ",\"starting\":false", ",\"starting\":\"true\"", ",\"starting\":1"] {
            #expect(try add(extraFields) == 0)
        }
        #expect(try add(",\"starting\":true") == 1)
    }

    @Test("A 10 MiB value is stored and returned; one more byte is error 210")
    func valueIsLimitedTo10MiB() throws {
        let server = try APIServer()
        let value = String(repeating: "v", count: (10 << 20) - 6)
        #expect(try server.send("PUT", "/v2/keys/big?noValueOnSuccess=true", form: "value=\(value)").status == 201)
        let response = try server.send("GET", "/v2/keys/big")
        #expect(response.body.utf8.count > value.utf8.count)
        let rejected = try server.send("PUT", "/v2/keys/big", form: "value=\(value)v")
        #expect(rejected.body.contains("\"errorCode\":210"))
        #expect(rejected.body.contains("\"cause\":\"http: POST too large\""))
        #expect(rejected.contains("Connection: close\n"))
    }

    @Test("A body that is not used may exceed the size limit")
    func unusedBodyMayExceedLimit() throws {
        var limits = HTTPServerLimits()
        limits.maxBodyBytes = 10
        let server = try APIServer(limits: limits)
        let fields = "Content-Type: text/plain\r\nContent-Length: 100\r\n"
        #expect(try server.send("PUT", "/v2/keys/a?value=x", fields: fields).status == 201)
    }

    @Test("A write is proposed with the client's address")
    func writeCarriesClientAddress() throws {
        let server = try APIServer()
        _ = try server.send("PUT", "/v2/keys/a", form: "value=1")
        let client = try #require(try server.onLoop { $0.clients.last })
        #expect(String(decoding: client, as: UTF8.self).hasPrefix("127.0.0.1:"))
    }

    @Test("A response that is ready after the client has disconnected is dropped")
    func responseAfterDisconnectIsDropped() throws {
        let server = try APIServer()
        try server.onLoop { $0.held = [] }
        do {
            let client = try server.client()
            client.send(APIServer.request("PUT", "/v2/keys/a", form: "value=1"))
            #expect(try server.eventually { $0.clients.count == 1 })
        }
        try server.onLoop { $0.applyHeld() }
        #expect(try server.send("GET", "/v2/keys/a").body.contains("\"value\":\"1\""))
    }

    @Test("Only listings without a TTL are cached")
    func onlyListingsWithoutTTLAreCached() throws {
        let server = try APIServer()
        _ = try server.send("PUT", "/v2/keys/d/a", form: "value=1")
        let first = try server.send("GET", "/v2/keys/d?recursive=true")
        #expect(try server.onLoop { $0.cachedListingCount } == 1)
        #expect(try server.send("GET", "/v2/keys/d?recursive=true") == first)
        _ = try server.send("PUT", "/v2/keys/d/b", form: "value=1&ttl=100")
        _ = try server.send("GET", "/v2/keys/d?recursive=true")
        #expect(try server.onLoop { $0.cachedListingCount } == 1)
    }

    @Test("Each reason for unavailability has its own message")
    func eachUnavailableReasonHasDistinctMessage() throws {
        let server = try APIServer()
        let reasons: [Unavailable] = [
            .servedByOthers, .timedOut, .timedOutLeaderLost, .timedOutConnectionLost, .noLeader, .stopped, .diskFull,
            .filesLocked, .filesRemoved,
            .diskHangs(.log), .lagging, .unheard, .overloaded, .failed("it is so"),
            .corrupt,
        ]
        var texts: Set<String> = []
        for reason in reasons {
            try server.onLoop { $0.unavailable = reason }
            let response = try server.send("DELETE", "/v2/keys/a")
            #expect(response.status == 500)
            #expect(
                response.body.hasPrefix(
                    "{\"errorCode\":300,\"message\":\"Raft Internal Error\",\"cause\":\"etcdserver: "))
            texts.insert(response.body)
        }
        #expect(texts.count == reasons.count)
    }

    @Test("Metrics have the etcd names that alerts use")
    func metricsUseEtcdNames() throws {
        let server = try APIServer()
        _ = try server.send("PUT", "/v2/keys/a", form: "value=1")
        _ = try server.send("PUT", "/v2/keys/a?prevIndex=1", form: "value=1")
        _ = try server.send("GET", "/v2/keys/a?quorum=true")
        _ = try server.send("GET", "/health")
        try server.onLoop { replica in
            replica.counters.logCommits.record(nanoseconds: 1_500_000)
            for _ in 1...3 {
                replica.counters.applies[ApplyKind.v2Put.rawValue].record(nanoseconds: 250_000, succeeded: true)
            }
            replica.counters.lateHeartbeats = 7
            var peer = PeerRecord(id: 0xb0b)
            peer.isConnected = true
            peer.disconnects = 2
            peer.bytesSent = 1234
            peer.roundTrips.record(nanoseconds: 3_000_000)
            peer.snapshots.sent = 1
            replica.peers = [peer]
        }
        let response = try server.send("GET", "/metrics")
        #expect(response.contains("Content-Type: text/plain; version=0.0.4; charset=utf-8\n"))
        for line in [
            "etcd_server_has_leader 1", "etcd_server_is_leader 1", "etcd_server_proposals_applied_total 6",
            "etcd_server_version{server_version=\"3.4.23\"} 1", "etcd_server_health_success 1",
            "etcd_disk_wal_fsync_duration_seconds_bucket{le=\"0.001\"} 0",
            "etcd_disk_wal_fsync_duration_seconds_bucket{le=\"0.002\"} 1",
            "etcd_disk_wal_fsync_duration_seconds_bucket{le=\"+Inf\"} 1",
            "etcd_disk_wal_fsync_duration_seconds_sum 0.0015", "etcd_disk_wal_fsync_duration_seconds_count 1",
            "etcd_server_apply_duration_seconds_bucket{op=\"PUT\",success=\"true\",version=\"v2\",le=\"0.0002\"} 0",
            "etcd_server_apply_duration_seconds_bucket{op=\"PUT\",success=\"true\",version=\"v2\",le=\"0.0004\"} 3",
            "etcd_server_apply_duration_seconds_bucket{op=\"PUT\",success=\"true\",version=\"v2\",le=\"52.4288\"} 3",
            "etcd_server_heartbeat_send_failures_total 7", "etcd_server_slow_apply_total 0",
            "etcd_server_read_indexes_failed_total 0",
            "etcd_network_active_peers{Local=\"ce2a822cea30bfca\",Remote=\"b0b\"} 1",
            "etcd_network_disconnected_peers_total{Local=\"ce2a822cea30bfca\",Remote=\"b0b\"} 2",
            "etcd_network_peer_sent_bytes_total{To=\"b0b\"} 1234",
            "etcd_network_peer_received_bytes_total{From=\"b0b\"} 0",
            "etcd_network_peer_round_trip_time_seconds_bucket{To=\"b0b\",le=\"0.0016\"} 0",
            "etcd_network_peer_round_trip_time_seconds_bucket{To=\"b0b\",le=\"0.0032\"} 1",
            "etcd_network_peer_round_trip_time_seconds_bucket{To=\"b0b\",le=\"3.2768\"} 1",
            "etcd_network_snapshot_send_success{To=\"b0b\"} 1",
            "etcd_http_received_total{method=\"PUT\"} 2", "etcd_http_received_total{method=\"QGET\"} 1",
            "etcd_http_failed_total{code=\"412\",method=\"PUT\"} 1",
            "etcd_http_successful_duration_seconds_count{method=\"PUT\"} 1", "etcd_debugging_store_watchers 0",
        ] {
            #expect(response.contains("\n\(line)\n"), "\(line)")
        }
        for name in ["process_resident_memory_bytes", "process_open_fds", "process_max_fds"] {
            let line = response.components(separatedBy: "\n").first { $0.hasPrefix("\(name) ") } ?? ""
            #expect((Int(line.dropFirst(name.count + 1)) ?? 0) > 0, "\(name)")
        }
        let names = response.components(separatedBy: "\n").filter { $0.hasPrefix("# TYPE") }
        #expect(Set(names).count == names.count)
        for formatError in Self.formatErrors(aboutMetrics: response.components(separatedBy: "\n\n").last ?? "") {
            Issue.record("\(formatError)")
        }
    }

    /// Finds what Prometheus would reject: a sample without a type or outside its group, a decreasing bucket, or a
    /// non-numeric value. Also finds a type without a help sentence.
    private static func formatErrors(aboutMetrics page: String) -> [String] {
        var formatErrors: [String] = []
        var name = Substring()
        var kind = Substring()
        var buckets: [Substring: Double] = [:]
        var described = Substring()
        for line in page.split(separator: "\n") {
            if let help = line.wholeMatch(of: /# HELP ([a-z_]+) [A-Z][^\\]+\./) {
                described = help.1
                continue
            }
            if let type = line.wholeMatch(of: /# TYPE ([a-z_]+) (counter|gauge|histogram)/) {
                name = type.1
                kind = type.2
                if described != name { formatErrors.append("no help: \(line)") }
                buckets = [:]
                continue
            }
            guard let sample = line.wholeMatch(of: /([a-z_]+)(\{([A-Za-z_]+="[^"\n]*",?)+\})? (\+Inf|[-+.e0-9]+)/),
                let value = Double(sample.4)
            else {
                formatErrors.append("not a sample: \(line)")
                continue
            }
            let suffixes = kind == "histogram" ? ["_bucket", "_sum", "_count"] : [""]
            if !suffixes.contains(where: { sample.1 == name + $0 }) {
                formatErrors.append("not part of \(name): \(line)")
            }
            guard sample.1.hasSuffix("_bucket") else { continue }
            let labels = line.prefix { $0 != " " }.split(separator: "le=").first ?? ""
            if value < buckets[labels] ?? 0 { formatErrors.append("bucket count decreases: \(line)") }
            buckets[labels] = value
        }
        return formatErrors
    }

    @Test("Debug variables are JSON")
    func debugVariablesAreValidJSON() throws {
        let body = try APIServer().send("GET", "/debug/vars").body
        let json = try JSONSerialization.jsonObject(with: Data(body.utf8)) as? [String: Any]
        #expect(json?["raft.status"] != nil)
    }

    private func source(_ bytes: [UInt8]) -> CopySource {
        CopySource(size: UInt64(bytes.count), read: { Array(bytes[Int($0)..<Int($0) + $1]) }, close: {})
    }

    @Test("A backup is sent completely with its hash, and its file is released", arguments: [0, 1, 700_001])
    func backupIsStreamedWithHashAndReleased(size: Int) throws {
        let server = try APIServer()
        let path = NSTemporaryDirectory() + "/backup-\(UUID().uuidString)"
        let bytes = (0..<size).map { UInt8(truncatingIfNeeded: $0 &* 31 >> 3) }
        try Data().write(to: URL(fileURLWithPath: path))
        try server.onLoop { replica in
            let copy = BackupCopy(source: source(bytes), stateHash: "abc") { unlink(path) }
            replica.backupResult = .success(copy)
        }
        let client = try server.client()
        client.send(APIServer.request("GET", "/etclite/backup"))
        let head = try client.receive(through: "\r\n\r\n")
        #expect(head.contains("Content-Type: application/octet-stream\r\n"))
        #expect(head.contains("X-Etclite-State-Hash: abc\r\n"))
        #expect(head.contains("Content-Length: \(size)\r\n"))
        #expect(try client.receive(size) == bytes)
        client.send(APIServer.request("GET", "/version"))
        #expect(try client.receiveResponse().status == 200)
        #expect(!FileManager.default.fileExists(atPath: path))
    }

    @Test("A file-backed listing equals the in-memory one, HEAD gets its headers, and the file is released")
    func fileBackedListingMatchesInMemoryListing() throws {
        let server = try APIServer()
        let client = try server.client()
        for key in ["a", "b/c", "b/d/e", "f/_h", "g"] {
            client.send(APIServer.request("PUT", "/v2/keys/dir/\(key)", form: "value=\(key)"))
            #expect(try client.receiveResponse().status == 201)
        }
        for target in [
            "/v2/keys/dir", "/v2/keys/dir?recursive=true", "/v2/keys/?recursive=true&sorted=true",
            "/v2/keys/dir/b?quorum=true",
        ] {
            try server.onLoop { $0.maxListingNodes = 0 }
            client.send(APIServer.request("GET", target))
            let large = try client.receiveResponse()
            client.send(APIServer.request("HEAD", target))
            let head = try client.receiveResponse(isHead: true)
            try server.onLoop { $0.maxListingNodes = .max }
            client.send(APIServer.request("GET", target))
            let small = try client.receiveResponse()
            #expect(large.status == 200 && large == small, "\(target)")
            #expect(head.body.isEmpty && small.hasPrefix(head), "\(target)")
        }
        client.send(APIServer.request("GET", "/version"))
        #expect(try client.receiveResponse().status == 200)
        #expect(try server.eventually { $0.released.count.load(ordering: .relaxed) == 8 })
    }

    @Test("A disconnect during a listing releases its file")
    func disconnectDuringListingReleasesFile() throws {
        let server = try APIServer()
        try server.onLoop { replica in
            replica.maxListingNodes = 0
            for number in 0..<10 {
                var command = Command(.set, TreePath("/dir/k\(number)"))
                command.value = [UInt8](repeating: UInt8(ascii: "v"), count: 1 << 20)
                _ = replica.tree.apply(command, at: 0, watched: WatchedPaths())
            }
        }
        do {
            let client = try server.client()
            client.send(APIServer.request("GET", "/v2/keys/dir"))
            _ = try client.receive(through: "\r\n\r\n")
        }
        #expect(try server.eventually { $0.released.count.load(ordering: .relaxed) == 1 })
    }

    @Test("A disconnect during a backup releases its file")
    func disconnectDuringBackupReleasesFile() throws {
        let server = try APIServer()
        let path = NSTemporaryDirectory() + "/backup-\(UUID().uuidString)"
        try Data().write(to: URL(fileURLWithPath: path))
        try server.onLoop { replica in
            let copy = BackupCopy(source: source([UInt8](repeating: 0, count: 30_000_000)), stateHash: "abc") {
                unlink(path)
            }
            replica.backupResult = .success(copy)
        }
        do {
            let client = try server.client()
            client.send(APIServer.request("GET", "/etclite/backup"))
            _ = try client.receive(through: "\r\n\r\n")
        }
        #expect(try server.eventually { _ in !FileManager.default.fileExists(atPath: path) })
    }

    @Test(
        "A slow backup client is disconnected only if another is waiting for its slot",
        arguments: Soak.isEnabled ? [false, true] : [true])
    func slowBackupClientIsEvictedOnlyUnderContention(hasWaiter: Bool) throws {
        let server = try APIServer()
        let path = NSTemporaryDirectory() + "/backup-\(UUID().uuidString)"
        try Data().write(to: URL(fileURLWithPath: path))
        try server.onLoop { replica in
            let copy = BackupCopy(
                source: source([UInt8](repeating: 0, count: 30_000_000)), stateHash: "abc", hasWaiter: { hasWaiter }
            ) { unlink(path) }
            replica.backupResult = .success(copy)
        }
        let client = try server.client()
        client.send(APIServer.request("GET", "/etclite/backup"))
        _ = try client.receive(through: "\r\n\r\n")
        if hasWaiter {
            #expect(try server.eventually { _ in !FileManager.default.fileExists(atPath: path) })
        } else {
            usleep(4_500_000)
            #expect(try client.receive(30_000_000).count == 30_000_000)
        }
    }

    /// The seed appears in the test's name, so that a failure can be reproduced.
    @Test(
        "Mangled targets, content types and forms all get a response",
        arguments: [1, 2, UInt64.random(in: 3...UInt64.max)])
    func mangledRequestsGetResponses(seed: UInt64) throws {
        var state = seed
        func random(_ bound: Int) -> Int {
            state = state &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
            return Int((state >> 33) % UInt64(bound))
        }
        let words = [
            "/v2/keys", "/a", "/_h", "//", "/../", "/.", "%", "%2F", "%ff", "%zz", "?", "&", "=", ";", "+", "\"", "\\",
            "~",
            "recursive=true", "prevIndex=", "18446744073709551616", "ttl=99999999999999999999", "value=", "prevValue=x",
            "refresh=1", "dir=1", "/v2/members/", "/v2/auth/users/", "{\"peerURLs\":[\"", "\\u", "]}", "\u{e9}", "[[[[",
        ]
        func text() -> String { (0..<random(9)).map { _ in words[random(words.count)] }.joined() }
        let server = try APIServer()
        let client = try server.client()
        for _ in 0..<Soak.count(200, soak: 2000) {
            let verb = ["GET", "PUT", "POST", "DELETE", "HEAD"][random(5)]
            let type = ["application/json", "application/x-www-form-urlencoded", "a/", "x; y", ";"][random(5)]
            let target = ("/v2/keys/" + text()).replacingOccurrences(of: " ", with: "")
            let body = text()
            let probe = try server.client()
            probe.send(
                "\(verb) \(target) HTTP/1.1\r\nHost: x\r\nContent-Type: \(type)\r\nContent-Length: \(body.utf8.count)\r\n"
                    + "Connection: close\r\n\r\n\(body)")
            let response = try probe.receiveAll()
            #expect(response.hasPrefix("HTTP/1.1 "), "\(verb) \(target) \(type) \(body)")
            let members = "POST /v2/members HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\n"
            client.send("\(members)Content-Length: \(body.utf8.count)\r\n\r\n\(body)")
            #expect(try client.receiveResponse().hasPrefix("HTTP/1.1 400"))
        }
    }

    @Test(
        "Keys that are too long or too deep are rejected for every method", arguments: ["GET", "PUT", "POST", "DELETE"])
    func oversizedKeysAreRejected(verb: String) throws {
        let server = try APIServer()
        let form = verb == "PUT" || verb == "POST" ? "value=1" : nil
        for path in [
            String(repeating: "/a", count: 257), "/" + String(repeating: "a", count: 4096),
            "/_" + String(repeating: "%61", count: 4096),
        ] {
            let response = try server.send(verb, "/v2/keys" + path, form: form)
            #expect(response.status == 400)
            #expect(
                response.body
                    == "{\"errorCode\":209,\"message\":\"Invalid field\",\"cause\":\"key is longer than 4096 bytes or deeper than 256 levels\",\"index\":0}\n"
            )
        }
        let longest = "/v2/keys" + String(repeating: "/a", count: 256)
        #expect(try server.send(verb, longest, form: form).status == (verb == "PUT" ? 201 : verb == "POST" ? 400 : 404))
        #expect(
            try server.send("GET", "/v2/keys" + String(repeating: "/a", count: 20_000) + "?wait=true").status == 400)
    }

    @Test("As in etcd, /metrics accepts any method and the other status endpoints accept only GET")
    func onlyMetricsAcceptsAnyMethod() throws {
        let server = try APIServer()
        #expect(try server.send("HEAD", "/metrics").status == 200)
        #expect(try server.send("POST", "/metrics", form: "").status == 200)
        #expect(try server.send("GET", "/metrics").contains("etclite_client_connections "))
        for path in ["/health", "/version", "/debug/vars", "/v2/stats/self"] {
            #expect(try server.send("HEAD", path).status == 405)
            #expect(try server.send("GET", path).status == 200)
        }
    }
}
