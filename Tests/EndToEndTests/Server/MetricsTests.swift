import Foundation
import Testing

/// The Prometheus metrics of real members.
@Suite("Metrics", .blocking)
struct MetricsTests {
    private static func values(_ member: LocalCluster.Member) throws -> [String: Double] {
        try MetricsPage(port: member.port).values
    }

    @Test("Three members report disk, apply and peer metrics, including a disconnected peer")
    func clusterReportsDiskApplyAndPeerMetrics() throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir)
        try cluster.start()
        let leader = try cluster.leader()
        for number in 1...50 { _ = try leader.client().put("/k\(number)", String(repeating: "x", count: 1000)) }
        let ids = try cluster.members.map { try $0.id() }
        let own = try leader.id()
        let others = ids.filter { $0 != own }
        #expect(
            try eventually(within: 20) {
                let values = try Self.values(leader)
                return others.allSatisfy {
                    values["etcd_network_peer_round_trip_time_seconds_count{To=\"\($0)\"}"] ?? 0 >= 1
                }
            })
        let before = try Self.values(leader)
        #expect(before["etcd_server_has_leader"] == 1 && before["etcd_server_is_leader"] == 1)
        #expect(before["etcd_disk_wal_write_bytes_total"] ?? 0 > 50_000)
        #expect(
            before["etcd_server_apply_duration_seconds_count{op=\"PUT\",success=\"true\",version=\"v2\"}"] ?? 0 >= 50)
        #expect(before["etcd_disk_wal_fsync_duration_seconds_count"] ?? 0 > 0)
        #expect(before["etcd_mvcc_db_total_size_in_bytes"] ?? 0 > 0)
        for other in others {
            #expect(before["etcd_network_active_peers{Local=\"\(own)\",Remote=\"\(other)\"}"] == 1)
            #expect(before["etcd_network_peer_sent_bytes_total{To=\"\(other)\"}"] ?? 0 > 50_000)
            #expect(before["etcd_network_peer_received_bytes_total{From=\"\(other)\"}"] ?? 0 > 0)
        }
        let follower = cluster.followers(of: leader)[0]
        // A follower may apply a write after the leader has acknowledged it.
        let applies = "etcd_server_apply_duration_seconds_count{op=\"PUT\",success=\"true\",version=\"v2\"}"
        #expect(try eventually { try Self.values(follower)[applies] ?? 0 >= 50 })
        let id = try follower.id()
        follower.kill()
        #expect(
            try eventually(within: 20) {
                let values = try Self.values(leader)
                return values["etcd_network_active_peers{Local=\"\(own)\",Remote=\"\(id)\"}"] == 0
                    && values["etcd_network_disconnected_peers_total{Local=\"\(own)\",Remote=\"\(id)\"}"] ?? 0 >= 1
            })
    }

    @Test(
        "gRPC latency histograms are exported with --metrics extensive, under the labels that etcd's alerts use",
        arguments: [false, true])
    func grpcLatencyHistogramRequiresExtensiveMetrics(isExtensive: Bool) throws {
        let cluster = try LocalCluster(
            ["a"], in: TestDirectory(), flags: isExtensive ? ["--metrics", "extensive"] : [])
        try cluster.start()
        for number in 1...5 { _ = try V3JSONClient(port: cluster.members[0].port).put("/k", "\(number)") }
        let values = try Self.values(cluster.members[0])
        let labels = #"grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary""#
        #expect(values["grpc_server_handling_seconds_count{\(labels)}"] == (isExtensive ? 5 : nil))
        #expect(values["grpc_server_handling_seconds_bucket{\(labels),le=\"+Inf\"}"] == (isExtensive ? 5 : nil))
        #expect(!isExtensive || values["grpc_server_handling_seconds_sum{\(labels)}"] ?? 0 > 0)
        #expect(values["grpc_server_handled_total{grpc_code=\"OK\",\(labels)}"] == 5)
    }

    @Test("A separate metrics listener serves only monitoring endpoints, and quota usage is reported")
    func metricsListenerServesOnlyMonitoringEndpoints() throws {
        let port = try Ports.free()
        let cluster = try LocalCluster(
            ["a"], in: TestDirectory(),
            flags: ["--listen-metrics-urls=http://127.0.0.1:\(port)", "--quota-backend-bytes=50000000"])
        try cluster.start()
        let own = HTTPClient(port: port, timeoutSeconds: 20)
        for path in [
            "/metrics", "/health", "/livez", "/readyz", "/readyz?verbose", "/livez/serializable_read",
            "/readyz/non_learner",
        ] {
            #expect(try own.request("GET", path).status == 200, "\(path)")
        }
        for path in ["/v2/keys", "/version", "/livezz", "/readyz/../version", "/v3/kv/range"] {
            #expect(try own.request("GET", path).status == 404, "\(path)")
        }
        let longPath = "/metrics?" + String(repeating: "a", count: 16 << 10)
        #expect(try own.request("GET", longPath).status == 431)
        #expect(
            try HTTPClient(port: cluster.members[0].port, timeoutSeconds: 20).request("GET", longPath).status == 200)
        let client = V3JSONClient(port: cluster.members[0].port)
        for number in 1...5 { _ = try client.put("/k\(number)", String(repeating: "x", count: 1_000_000)) }
        #expect(
            try eventually(within: 20) {
                let values = try Self.values(cluster.members[0])
                let total = values["etcd_mvcc_db_total_size_in_bytes"] ?? 0
                let used = values["etcd_mvcc_db_total_size_in_use_in_bytes"] ?? 0
                return used >= 5_000_000 && total >= used && values["etcd_server_quota_backend_bytes"] == 50_000_000
            })
    }

    @Test("v3 calls are counted by method and code, as etcd's dashboards expect")
    func v3CallsAreCountedByMethodAndCode() throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(["a"], in: testDir)
        try cluster.start()
        let client = V3JSONClient(port: cluster.members[0].port)
        for number in 1...3 { #expect(try client.put("/k\(number)", "1") != nil) }
        #expect(try client.put("", "1") == nil)
        let values = try Self.values(cluster.members[0])
        let put = "grpc_method=\"Put\",grpc_service=\"etcdserverpb.KV\",grpc_type=\"unary\"}"
        #expect(values["grpc_server_started_total{" + put] == 4)
        #expect(values["grpc_server_handled_total{grpc_code=\"OK\"," + put] == 3)
        #expect(values["grpc_server_handled_total{grpc_code=\"InvalidArgument\"," + put] == 1)
        #expect(values["etcd_debugging_mvcc_current_revision"] == 4)

        // Dashboards compute the number of open streams as started minus handled.
        let watch = "grpc_method=\"Watch\",grpc_service=\"etcdserverpb.Watch\",grpc_type=\"bidi_stream\"}"
        func watches(_ member: LocalCluster.Member) throws -> [Double?] {
            let values = try Self.values(member)
            return [
                values["grpc_server_started_total{" + watch],
                values["grpc_server_handled_total{grpc_code=\"Canceled\"," + watch],
            ]
        }
        let socket = try Socket(connectingTo: cluster.members[0].port)
        let body = #"{"create_request":{"key":"aw=="}}"#
        try socket.send(
            Array("POST /v3/watch HTTP/1.1\r\nHost: x\r\nContent-Length: \(body.utf8.count)\r\n\r\n\(body)".utf8))
        #expect(try eventually(within: 10) { try watches(cluster.members[0]) == [1, 0] })
        socket.close()
        #expect(try eventually(within: 10) { try watches(cluster.members[0]) == [1, 1] })
    }

    @Test("Keys, operations, watches and leases are counted under the names that etcd's dashboards use")
    func mvccAndLeaseMetricsUseEtcdNames() throws {
        let cluster = try LocalCluster(["a"], in: TestDirectory())
        try cluster.start()
        let client = V3JSONClient(port: cluster.members[0].port)
        for number in 1...5 { _ = try client.put("/k\(number)", "1") }
        let lease = try client.call("lease/grant", ["TTL": "100"])?["ID"] as? String ?? ""
        _ = try client.call("lease/keepalive", ["ID": lease])
        _ = try client.call("lease/revoke", ["ID": lease])
        // One delete that removes two keys, and a transaction with a put and a range.
        _ = try client.call(
            "kv/deleterange", ["key": V3JSONClient.base64("/k4"), "range_end": V3JSONClient.base64("/k6")])
        let key = V3JSONClient.base64("/k9")
        _ = try client.call(
            "kv/txn", ["success": [["requestPut": ["key": key, "value": key]], ["requestRange": ["key": key]]]])
        for _ in 1...2 {
            var values: [String: Double] = [:]
            // A busy member omits the number of keys.
            _ = try eventually {
                values = try Self.values(cluster.members[0])
                return values["etcd_debugging_mvcc_keys_total"] != nil
            }
            #expect(values["etcd_debugging_mvcc_keys_total"] == 4)
            #expect(["put", "delete", "txn", "range"].map { values["etcd_mvcc_\($0)_total"] } == [6, 1, 1, 1])
            #expect(["granted", "renewed", "revoked"].map { values["etcd_debugging_lease_\($0)_total"] } == [1, 1, 1])
            #expect(values["etcd_debugging_mvcc_watcher_total"] == 0)
        }
    }

    @Test("Every member counts every new leader")
    func everyMemberCountsEveryLeaderChange() throws {
        let cluster = try LocalCluster(["a", "b", "c"], in: TestDirectory())
        try cluster.start()
        func counts() throws -> [Double] {
            try cluster.members.map { try Self.values($0)["etcd_server_leader_changes_seen_total"] ?? 0 }
        }
        #expect(try counts().allSatisfy { $0 >= 1 })
        for _ in 1...3 {
            let before = try counts()
            let leader = try cluster.leader()
            let target = try #require(UInt64(try cluster.followers(of: leader)[0].id(), radix: 16))
            #expect(
                try eventually(within: 60) {
                    _ = try V3JSONClient(port: leader.port).call(
                        "maintenance/transfer-leadership", ["targetID": "\(target)"])
                    return try zip(counts(), before).allSatisfy { $0 > $1 }
                })
        }
    }

    @Test(
        "Requests, messages, events and compacted keys are counted under the names of etcd 3.7 and of Zabbix's template"
    )
    func requestsEventsAndCompactionsAreCounted() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"), flags: ["--feature-gates=LeaseCheckpoint=true"])
        let client = V3JSONClient(port: server.port)
        let watcher = server.client()
        let key = V3JSONClient.base64("/k")
        try watcher.startStream("/v3/watch", json: #"{"create_request":{"key":"\#(key)"}}"#)
        #expect(try watcher.nextChunk()?.contains("created") == true)
        for _ in 1...3 { _ = try client.put("/k", "12345") }
        #expect(try client.put("/k", "1", lease: "7") == nil)
        _ = try client.range("/")
        _ = try client.call("kv/txn", ["success": [["requestRange": ["key": key]]]])
        _ = try client.call("lease/grant", ["TTL": "100"])
        _ = try client.call("kv/compaction", ["revision": "4"])
        #expect(
            eventually { server.log.contains(#"finished scheduled compaction {"compact-revision":4,"#) },
            "\(server.log)")
        let values = try MetricsPage(port: server.port).values
        let put = #"{grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"}"#
        let watch = #"{grpc_method="Watch",grpc_service="etcdserverpb.Watch",grpc_type="bidi_stream"}"#
        let expected: [String: Double] = [
            #"etcd_server_request_duration_seconds_count{success="true",type="Put"}"#: 4,
            #"etcd_server_request_duration_seconds_count{success="true",type="Range"}"#: 1,
            #"etcd_server_request_duration_seconds_count{success="true",type="ReadonlyTxn"}"#: 1,
            #"etcd_server_request_duration_seconds_count{success="true",type="Txn"}"#: 0,
            #"etcd_server_request_duration_seconds_count{success="true",type="Compaction"}"#: 1,
            #"etcd_server_range_duration_seconds_count{success="true"}"#: 1,
            #"etcd_server_apply_duration_seconds_count{op="Put",success="true",version="v3"}"#: 3,
            #"etcd_server_apply_duration_seconds_count{op="Put",success="false",version="v3"}"#: 1,
            #"etcd_server_client_requests_total{client_api_version="unknown",type="stream"}"#: 1,
            #"etcd_server_feature_enabled{name="LeaseCheckpoint",stage="ALPHA"}"#: 1,
            #"etcd_server_feature_enabled{name="InitialCorruptCheck",stage="ALPHA"}"#: 0,
            #"etcd_debugging_lease_ttl_total_bucket{le="64"}"#: 0,
            #"etcd_debugging_lease_ttl_total_bucket{le="128"}"#: 1,
            "grpc_server_msg_received_total" + put: 4, "grpc_server_msg_sent_total" + put: 3,
            "grpc_server_msg_received_total" + watch: 1, "grpc_server_msg_sent_total" + watch: 4,
            "etcd_debugging_mvcc_events_total": 3, "etcd_debugging_mvcc_db_compaction_keys_total": 2,
            "etcd_debugging_mvcc_total_put_size_in_bytes": 21,
        ]
        for (series, value) in expected { #expect(values[series] == value, "\(series)") }
    }
}
