import Foundation
import Testing

@Suite("Settings take effect", .blocking)
struct SettingsTests {
    @Test(arguments: [
        "--no-such-flag", "--feature-gates=Other=true", "--max-learners=many", "--election-timeout=1",
        "--peer-trusted-ca-file=/missing",
        "--initial-cluster=other=http://127.0.0.1:1", "--auth-token=jwt,priv-key=/missing,sign-method=RS256",
        "--auto-compaction-retention=soon", "--config-file=/missing", "--cipher-suites=NONE",
        "--archive-dir=/proc/archive",
    ])
    func badSettingChangesNothingOnDisk(flag: String) throws {
        let testDir = try TestDirectory()
        let isTLS = flag.hasPrefix("--peer-")
        let flags =
            ["--data-dir", testDir("data"), "--wal-dir", testDir("wal"), flag]
            + ["--listen-peer-urls=\(isTLS ? "https" : "http")://127.0.0.1:0", "--peer-auto-tls=\(isTLS)"]
            + ["--listen-client-urls=http://127.0.0.1:0", "--advertise-client-urls=http://127.0.0.1:1"]
        #expect(try !Run(Program.server, flags).succeeded)
        #expect(Files.names(testDir.path) == [])
    }

    @Test func preReleaseVersionIsReported() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"), flags: ["--etcd-version=3.6.0-rc.1"])
        let expected = #"{"etcdserver":"3.6.0-rc.1","etcdcluster":"3.6.0"}"#
        #expect(try eventually { try server.client().request("GET", "/version").text == expected })
    }

    @Test(arguments: [1, 3])
    func leaderAdmitsAsManyLearnersAsItsFlagAllows(limit: Int) throws {
        let testDir = try TestDirectory()
        let flags = ["--strict-reconfig-check=false"]
        let cluster = try LocalCluster(["a"], in: testDir, flags: flags)
        let leader = cluster.members[0]
        leader.flags.append("--max-learners=\(limit)")
        try cluster.start()
        // The learners run with the default limit, and must still apply what the leader has admitted.
        let learners = try (1...limit).map { number in
            let learner = try cluster.add("l\(number)", by: leader, isLearner: true)
            try learner.start()
            return learner
        }
        let body = #"{"peerURLs":["http://127.0.0.1:1"],"isLearner":true}"#
        let rejected = try leader.client().request("POST", "/v3/cluster/member/add", json: body)
        #expect(rejected.text.contains("etcdserver: too many learner members in cluster"), "\(rejected.text)")
        for learner in learners {
            #expect(
                try eventually {
                    try learner.client().request("GET", "/v2/members").text.ranges(of: "peerURLs").count == limit + 1
                })
        }
    }

    @Test func catchUpEntriesSetWhatCompactionRetains() throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(
            ["a"], in: testDir, flags: ["--snapshot-count=10", "--snapshot-catchup-entries=5"])
        try cluster.start()
        for number in 1...40 { _ = try cluster.members[0].client().put("/k", "\(number)") }
        #expect(eventually { cluster.members[0].compactedIndex >= 20 })
    }

    @Test func twoServersShareAPortWithReusePort() throws {
        let testDir = try TestDirectory()
        let first = try Server(testDir("a"), flags: ["--socket-reuse-port"])
        let second = try Server(spawning: testDir("b"), flags: ["--socket-reuse-port"], port: first.port)
        #expect(
            eventually(within: Server.startSeconds) { second.log.contains("ready to serve client requests") },
            "\(second.log)")
        first.kill()
    }

    @Test func httpURLsTakeHTTPFromTheClientURLs() throws {
        let testDir = try TestDirectory()
        let port = try Ports.free()
        let server = try Server(
            spawning: testDir("data"), flags: ["--listen-client-http-urls=http://127.0.0.1:\(port)"])
        try #require(eventually(within: Server.startSeconds) { server.log.contains("ready to serve client requests") })
        for path in ["/version", "/metrics", "/v2/keys"] {
            #expect(try HTTPClient(port: port).request("GET", path).status == 200)
            #expect(try server.client().request("GET", path).status == 404)
        }
        #expect(
            try Run(Program.client, ["--endpoints=127.0.0.1:\(server.port)", "--command-timeout=30s", "put", "k", "v"])
                .succeeded)
    }

    @Test func v2DeprecationRejectsOrHidesV2Keys() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        _ = try server.client().put("/k", "v")
        _ = try server.stop()
        try server.respawn(moreFlags: ["--v2-deprecation=write-only"])
        #expect(
            server.child.wait(seconds: Server.startSeconds) != nil && server.log.contains("disallowed custom content"))
        try server.respawn(moreFlags: ["--v2-deprecation=write-only-drop-data"])
        try #require(eventually(within: Server.startSeconds) { server.log.contains("ready to serve client requests") })
        #expect(try server.client().get("/k").status == 404)
    }

    @Test("Raised limits hold for JSON through a follower, and the v2 limit stays")
    func raisedLimitsHoldThroughFollower() throws {
        let testDir = try TestDirectory()
        // The long election timeout also extends the request timeout, which an unoptimized build needs.
        let flags = ["--max-txn-ops=100000", "--max-request-bytes=104857600", "--election-timeout=30000"]
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir, flags: flags + ["--history-retention=0"])
        try cluster.start()
        let follower = cluster.followers(of: try cluster.leader(within: 120))[0]
        let client = V3JSONClient(port: follower.port, timeoutSeconds: 180)
        // Many operations, in a body above the limit of v2 requests.
        let compares = Array(repeating: ["key": "aw==", "target": "VERSION"], count: 70_000)
        let put = ["key": "aw==", "value": String(repeating: "AAAA", count: 2_500_000)]
        let response = try client.call("kv/txn", ["compare": compares, "success": [["requestPut": put]]])
        #expect(response?["succeeded"] as? Bool == true)
        let form = String(repeating: "v", count: 10 << 20)
        #expect((try? follower.client().putWithoutEcho("/k", form))?.isSuccess != true)
    }
}
