import Foundation
import TestCertificates
import Testing

@Suite("Recording a running etcd", .blocking, .enabled(if: Program.isInstalled("etcd"), "needs etcd"))
final class RecorderTests {
    private static let quickElection = ["--heartbeat-interval", "10", "--election-timeout", "100"]
    let testDir: TestDirectory
    let etcd: ManualMember
    let metricsPort: UInt16
    var directory: String
    var recorder: Child?
    var log: String { recorder?.text ?? "" }

    init() throws {
        testDir = try TestDirectory()
        etcd = try ManualMember("etcd", in: testDir)
        metricsPort = try Ports.free()
        directory = testDir("recording")
    }

    func startEtcd(_ flags: [String] = []) throws {
        try etcd.spawn(
            bootstrapFlags: ["--initial-cluster", "etcd=\(etcd.peerURL)"] + Self.quickElection + flags, program: "etcd")
        try #require(eventually { (try? revision()) != nil }, "\(etcd.log)")
    }

    func record(_ flags: [String] = [], endpoints: String? = nil, environment: [String: String] = [:]) throws {
        recorder?.kill()
        let common = ["--data-dir", directory, "--listen-metrics-urls", "http://127.0.0.1:\(metricsPort)"]
        recorder = try Child(
            Program.offlineTool, ["record", "--endpoints", endpoints ?? etcd.clientURL] + common + flags,
            environment: environment,
            output: testDir("recorder.log"))
    }

    func metric(_ name: String) -> Int64? {
        (try? MetricsPage(port: metricsPort))?.values["etclite_recorder_" + name].map { Int64($0) }
    }

    func passes(_ probe: String) -> Bool { (try? HTTPClient(port: metricsPort).request("GET", probe).status) == 200 }

    func awaitLog(_ text: String) throws { try #require(eventually { log.contains(text) }, "no '\(text)' in: \(log)") }

    func catchUp(to wanted: Int64? = nil) throws {
        let revision = try wanted ?? revision()
        try #require(
            eventually { log.contains(" after revision ") && metric("confirmed_revision") == revision },
            "\(revision): \(log)")
    }

    @discardableResult
    func call(_ name: String, _ body: [String: Any]) throws -> [String: Any] {
        guard let response = try V3JSONClient(port: etcd.port).call(name, body) else { throw Failure("\(name) failed") }
        return response
    }

    func revision() throws -> Int64 { try V3JSONClient.revision(call("kv/range", ["key": "AA=="])) ?? 0 }
    func write(_ operations: [String: Any]...) throws { try call("kv/txn", ["success": operations]) }
    func compact() throws { try call("kv/compaction", ["revision": revision(), "physical": true]) }

    func put(_ key: String, _ value: String = "v", lease: Int = 0) -> [String: Any] {
        ["request_put": ["key": V3JSONClient.base64(key), "value": V3JSONClient.base64(value), "lease": "\(lease)"]]
    }

    func delete(_ key: String, upTo end: String = "") -> [String: Any] {
        ["request_delete_range": ["key": V3JSONClient.base64(key), "range_end": V3JSONClient.base64(end)]]
    }

    @discardableResult
    func tool(_ words: String...) throws -> String {
        let run = try Run(Program.offlineTool, words)
        try #require(run.succeeded, "\(words): \(run.text)")
        return run.text
    }

    func sql(_ query: String) throws -> String {
        try Run("sqlite3", ["-readonly", directory + "/member/tree.db", query]).text
    }

    /// Each key with its value, its counters and its lease.
    func etcdKeys(at revision: Int64 = 0) throws -> [String] {
        let response = try call("kv/range", ["key": "AA==", "range_end": "AA==", "revision": revision])
        return (response["kvs"] as? [[String: String]] ?? []).map {
            let state = V3JSONClient.KeyState($0)
            return
                "\(state.key) \(state.value) \(state.created) \(state.modified) \($0["version"] ?? "") \($0["lease"] ?? "0")"
        }
    }

    func recordedKeys(at revision: Int64? = nil, in source: String? = nil) throws -> [String] {
        struct Key: Decodable {
            let key, value: String
            let createRevision, modRevision, version: Int64
            let lease: String?
        }
        let decoder = JSONDecoder()
        decoder.keyDecodingStrategy = .convertFromSnakeCase
        let text = try tool("ls", source ?? directory, "--v3", "--json", "--at", revision.map { "@\($0)" } ?? "now")
        return try text.components(separatedBy: "\n").dropLast().filter { !$0.hasPrefix("note: ") }.map { line in
            let key = try #require(try? decoder.decode(Key.self, from: Data(line.utf8)), "\(line)")
            let lease = Int(key.lease ?? "0", radix: 16) ?? -1
            return "\(key.key) \(key.value) \(key.createRevision) \(key.modRevision) \(key.version) \(lease)"
        }
    }

    func churn(_ round: Int) throws {
        try call("lease/grant", ["ID": round, "TTL": 900])
        for step in 0..<10 {
            let number = round * 10 + step
            try write(
                put("k\(number * 7 % 31)", "v\(number)", lease: step % 3 == 0 ? round : 0),
                delete("k\((number * 7 + 5) % 31)"))
            try write(put("a\(number % 23)", step == 0 ? "" : "\(number)"))
        }
        try write(delete("a1", upTo: "a13"))
        if round % 2 == 0 { try call("lease/revoke", ["ID": round - 1]) }
    }

    @Test("The recording equals etcd at sampled revisions, across kills of both")
    func recordingEqualsEtcdAcrossKills() throws {
        try startEtcd()
        for round in 1...3 { try churn(round) }
        let first = try revision()
        try record()
        try catchUp()
        let points = [
            "log.append.before-commit", "log.append.after-commit", "history.before-commit", "tree.write.before-commit",
        ]
        for (round, point) in zip(4..., points) {
            try record(environment: ["ETCLITE_FAILPOINT": point])
            try churn(round)
            #expect(recorder?.wait(seconds: 30) == .signal(SIGKILL), "\(log)")
        }
        try record()
        for round in 8...9 {
            try churn(round)
            etcd.kill()
            try startEtcd()
        }
        try churn(10)
        try catchUp()
        let last = try revision()
        for revision in Array(stride(from: first, to: last, by: 13)) + [last] {
            #expect(try recordedKeys(at: revision) == etcdKeys(at: revision), "at \(revision)")
        }
        #expect(metric("gaps_total") == 0 && metric("timelines_total") == 0)
        try tool("check", directory)
    }

    @Test("A backlog is read with several watches, and no revision is lost at their seams")
    func backlogIsReadWithSeveralWatches() throws {
        try startEtcd()
        try write(put("first"))
        try record()
        try catchUp()
        recorder?.kill()
        let port = etcd.port
        DispatchQueue.concurrentPerform(iterations: 3100) { number in
            _ = try? V3JSONClient(port: port).call(
                "kv/put", ["key": V3JSONClient.base64("k\(number % 7)"), "value": "dg=="])
        }
        try record()
        try awaitLog("caught up from revision 2 to 3002")
        try catchUp()
        for revision: Int64 in [1003, 2003, 3102] { #expect(try recordedKeys(at: revision) == etcdKeys(at: revision)) }
        #expect(metric("gaps_total") == 0 && !log.contains("again"), "\(log)")
    }

    @Test("Revisions in several fragments are recorded whole, and delete no other key")
    func fragmentedRevisionsAreRecordedWhole() throws {
        // etcd's fragments are 512 KiB larger than this.
        try startEtcd(["--max-request-bytes", "150000"])
        try call("lease/grant", ["ID": 1, "TTL": 900])
        let padding = String(repeating: "x", count: 1000)
        for start in stride(from: 1000, to: 2200, by: 100) {
            try call(
                "kv/txn", ["success": (start..<start + 100).map { put("k\($0)\(padding)", lease: $0 % 7 < 2 ? 1 : 0) }])
        }
        try record(environment: ["ETCLITE_LARGE_DELETION_KEYS": "200", "ETCLITE_RECORDER_WHOLE_BYTES": "500000"])
        try catchUp()
        try call("lease/revoke", ["ID": 1])
        try write(put("k1500"), delete("k1003", upTo: "k1500"), delete("k1500a", upTo: "k2197"), put("z"))
        try catchUp()
        #expect(try recordedKeys() == etcdKeys())
        #expect(metric("gaps_total") == 0 && !log.contains("again"), "\(log)")
        try tool("check", directory)
    }

    @Test("A compaction at the next revision is a gap, and both sides of it stay readable", arguments: [false, true])
    func compactionPastRecordingLeavesNamedGap(hasLostHistory: Bool) throws {
        try startEtcd()
        try write(put("stays"), put("changes"), put("goes"))
        try record()
        try catchUp()
        try write(put("changes", "2"))
        try catchUp()
        let before = try etcdKeys()
        try compact()
        try record()
        try awaitLog("after revision 3")
        try #require(eventually { passes("/readyz") })
        recorder?.kill()
        #expect(!log.contains("gap"))
        try write(delete("goes"), put("changes", "3"))
        try compact()
        if hasLostHistory { Files.remove(directory + "/member/history") }
        try record(hasLostHistory ? ["--history-max-bytes", "1000"] : [])
        try awaitLog("gap: the changes of revisions 4 to 4 are missing")
        try write(put("changes", "4"), put("goes"))
        try catchUp()
        #expect(try recordedKeys() == etcdKeys())
        #expect(metric("gaps_total") == 1)
        let saved = Files.names(directory).first { $0.hasPrefix("before-gap") }.map { directory + "/" + $0 }
        #expect((saved != nil) == hasLostHistory)
        #expect(try recordedKeys(at: 3, in: saved) == before)
        #expect(try !Program.etcliteutl("diff", directory, "--v3", "", "--from", "@3").succeeded)
    }

    @Test("A listing starts again if its revision is compacted meanwhile")
    func compactedListingStartsAgain() throws {
        try startEtcd()
        try call("kv/txn", ["success": (0..<17).map { put("k\($0)") }])
        try record(environment: ["ETCLITE_FAILPOINT": "record.listed-key:60ms"])
        try #require(
            try eventually {
                try write(put("k9"))
                try compact()
                return log.contains("compacted during its listing")
            }, "\(log)")
        try catchUp()
        #expect(try recordedKeys() == etcdKeys())
    }

    @Test(
        "A replaced cluster starts a new timeline, and the old one stays",
        arguments: ["empty", "ahead", "compacted", "other ID"])
    func replacedClusterStartsNewTimeline(kind: String) throws {
        try startEtcd()
        try record()
        try catchUp()
        for operation in [put("a", "old"), put("b")] { try write(operation) }
        try catchUp()
        let before = try etcdKeys(at: 2)
        if kind != "empty" { recorder?.kill() }
        etcd.kill()
        etcd.deleteData()
        try startEtcd(kind == "other ID" ? ["--initial-cluster-token", "other"] : [])
        if kind != "empty" {
            for operation in [put("a", kind == "other ID" ? "old" : "new"), put("b"), put("c")] { try write(operation) }
            if kind == "compacted" { try compact() }
            try record(environment: ["ETCLITE_FAILPOINT": "record.set-aside"])
            #expect(recorder?.wait(seconds: 30) == .signal(SIGKILL), "\(log)")
            #expect(log.contains("new timeline"))
            try record()
        } else {
            try awaitLog("new timeline")
            #expect(eventually { metric("timelines_total") == 1 })
        }
        try catchUp()
        #expect(try recordedKeys() == etcdKeys())
        let old = try #require(Files.names(directory).first { $0.hasPrefix("timeline-") })
        #expect(try recordedKeys(at: 2, in: directory + "/" + old) == before)
    }

    @Test("One endpoint of another cluster does not end the timeline, and a restart does not reset the lag")
    func wrongEndpointKeepsTimeline() throws {
        let stray = try ManualMember("stray", in: testDir)
        try stray.spawn(
            bootstrapFlags: ["--initial-cluster", "stray=\(stray.peerURL)"] + Self.quickElection, program: "etcd")
        try startEtcd()
        try write(put("a"))
        try record()
        try catchUp()
        etcd.kill()
        try #require(eventually { metric("lag_seconds") ?? 0 >= 3 })
        try record(endpoints: "\(stray.clientURL),\(etcd.clientURL)")
        try awaitLog("does not match")
        #expect(metric("lag_seconds") ?? 0 >= 3)
        try startEtcd()
        try write(put("b"))
        try catchUp()
        #expect(metric("timelines_total") == 0, "\(log)")
    }

    @Test("A deletion that is too large for the history leaves a backup of its keys", arguments: ["10", "10000"])
    func oversizedDeletionLeavesBackup(largeDeletionKeys: String) throws {
        try startEtcd()
        let value = String(repeating: "x", count: 4000)
        for batch in 0..<3 { try call("kv/txn", ["success": (0..<100).map { put("k\(batch)-\($0)", value) }]) }
        try record(["--history-max-bytes", "1000000"], environment: ["ETCLITE_LARGE_DELETION_KEYS": largeDeletionKeys])
        try catchUp()
        try write(delete("k", upTo: "l"))
        try catchUp()
        #expect(metric("gaps_total") == 1 && metric("timelines_total") == 0, "\(log)")
        let saved = try #require(Files.names(directory).first { $0.hasPrefix("before-gap") })
        #expect(try tool("get", directory + "/" + saved, "--v3", "k2-99") == value + "\n")
    }

    @Test("The offline commands read a running recording and its archive, also after its own compaction")
    func offlineCommandsReadRecording() throws {
        try startEtcd()
        try call("lease/grant", ["ID": 1, "TTL": 900])
        try write(put("/app/a", "one"))
        try record(["--archive-dir", testDir("archive")], environment: ["ETCLITE_RECORDER_COMPACTION_SECONDS": "1"])
        try catchUp()
        try write(put("/app/a", "two"), put("/app/b", lease: 1))
        try catchUp()
        #expect(try sql("SELECT * FROM v3_leases") == "0000000000000001|900|1\n")
        try write(put("/app/a", "three"), delete("/app/b"))
        #expect(try eventually { try sql("SELECT compacted, (SELECT count(*) FROM leases) FROM state") == "4|0\n" })
        #expect(try sql("SELECT value, create_revision, mod_revision, version FROM v3_keys") == "three|2|4|3\n")
        #expect(try tool("history", directory, "--v3", "/app/a").contains(#/unknown .*"two"/#))
        #expect(try tool("get", directory, "--v3", "/app/a", "--at", "@2") == "one\n")
        #expect(try tool("du", directory, "--v3").contains("/app/"))
        let view = try BrowserView(directory, in: testDir)
        #expect(try view.query("value?api=v3&key=/app/a")["text"] as? String == "three")
        for command in ["backup", "export"] {
            try tool(command, directory, testDir(command + ".db"))
            try tool("restore", testDir(command + ".db"), "--data-dir", testDir(command))
            #expect(try recordedKeys(in: testDir(command)) == etcdKeys())
        }
        try tool("restore", "--archive", directory + "/member/history", "--to", "@3", "--data-dir", testDir("past"))
        #expect(try recordedKeys(in: testDir("past")) == etcdKeys(at: 3))
        recorder?.send(SIGTERM)
        #expect(recorder?.wait(seconds: 30) == .exit(0), "\(log)")
        try tool("verify", testDir("archive"))
        try tool("restore", "--archive", testDir("archive"), "--to", "@3", "--data-dir", testDir("served"))
        let server = try Server(testDir("served"))
        #expect(try V3JSONClient(port: server.port).range("/").states.map(\.value) == ["two", "v"])
    }

    @Test("A server and a recorder reject each other's directories, and a recorder rejects a second one")
    func directoriesAreExclusive() throws {
        try startEtcd()
        try record()
        try catchUp()
        #expect(try Program.etcliteutl("record", "--data-dir", directory).text.contains("another recorder"))
        recorder?.kill()
        let mistaken = try Server(spawning: directory)
        #expect(mistaken.child.wait(seconds: 30) == .exit(1) && mistaken.child.text.contains("is a recording"))
        try Server(testDir("served")).kill()
        for path in [testDir("served"), etcd.directory] {
            #expect(try Program.etcliteutl("record", "--data-dir", path).text.contains("belongs to a server"))
        }
    }

    @Test("A member without a leader is not taken for an idle one, and the lag shows it")
    func lagGrowsWithoutLeader() throws {
        let peer = try ManualMember("peer", in: testDir)
        let flags = ["--initial-cluster", "etcd=\(etcd.peerURL),peer=\(peer.peerURL)", "--election-timeout", "400"]
        try peer.spawn(bootstrapFlags: Self.quickElection + flags, program: "etcd")
        try startEtcd(flags)
        try record(endpoints: "127.0.0.1:\(Ports.free()),\(etcd.clientURL)")
        try catchUp()
        peer.kill()
        try awaitLog("no leader")
        #expect(eventually { metric("lag_seconds") ?? 0 >= 2 })
        try peer.spawn(bootstrapFlags: Self.quickElection + flags, program: "etcd")
        #expect(eventually { metric("lag_seconds") ?? 2 < 2 && metric("lag_revisions") == 0 }, "\(log)")
    }

    @Test("A full disk pauses the recording, which then misses nothing")
    func fullDiskPausesRecording() throws {
        let disk = try SmallDisk.mount(testDir("disk"), megabytes: 128)
        directory = disk.path + "/recording"
        try startEtcd()
        try record()
        try catchUp()
        try disk.whileFull("filler") {
            try churn(1)
            try awaitLog("recording pauses")
        }
        Files.remove(disk.path + "/filler")
        try catchUp()
        #expect(try recordedKeys(at: 5) == etcdKeys(at: 5))
    }

    @Test("A read-only user records over TLS, and logs in again when its token is revoked")
    func readOnlyUserRecordsOverTLS() throws {
        let member = try EncryptedMember("secure", in: testDir, program: "etcd")
        let authority = try TestAuthority()
        try member.trust(authority)
        try member.certify(by: authority)
        member.flags = member.tlsFlags() + member.tlsFlags("peer-") + Self.quickElection + ["--bcrypt-cost", "4"]
        try member.start()
        let files = member.certificates
        let tls = ["--cacert", files + "/ca.pem", "--cert", files + "/member.pem", "--key", files + "/member-key.pem"]
        func control(_ lines: String...) throws {
            for line in lines {
                let words =
                    ["--endpoints", member.url, "--user", "root:root"] + tls + line.components(separatedBy: " ")
                let run = try Run(Program.client, words, environment: ["ETCDCTL_API": "3"])
                try #require(run.succeeded, "\(line): \(run.text)")
            }
        }
        try control(
            "user add root:root", "role add root", "user grant-role root root", "user add reader:secret", "auth enable")
        for (user, error) in [("reader:wrong", "authentication failed"), ("reader:secret", "permission denied")] {
            try record(tls + ["--user", user], endpoints: member.url)
            #expect(recorder?.wait(seconds: 30) == .exit(1) && log.contains(error), "\(log)")
        }
        try control("role add all", "role grant-permission all read  --prefix", "user grant-role reader all")
        try record(tls + ["--user", "reader"], endpoints: member.url, environment: ["ETCDCTL_PASSWORD": "secret"])
        try catchUp(to: 1)
        // The watch must be open before its token is revoked.
        try control("put a a")
        try catchUp(to: 2)
        recorder?.send(SIGSTOP)
        try control("auth disable", "auth enable", "put a b")
        recorder?.send(SIGCONT)
        try catchUp(to: 3)
        let rejection = #"Unauthenticated",grpc_method="Range",grpc_service="etcdserverpb.KV",grpc_type="unary"} 1"#
        #expect(try eventually { try member.curl("/metrics").text.contains(rejection) })
        try control("put a c")
        try catchUp(to: 4)
        #expect(!log.contains("trying again"), "\(log)")

        try tool("backup", directory, testDir("recorded.db"))
        try tool("verify", testDir("recorded.db"))
        recorder?.send(SIGTERM)
        try #require(recorder?.wait(seconds: 30) == .exit(0))
        let ways = [
            ["restore", testDir("recorded.db"), "--into"], ["replay", directory, "--to", "@2", "--into"],
            ["restore", "--archive", directory + "/member/history", "--into"], ["salvage", directory, "--into"],
            ["export", directory],
        ]
        for (number, way) in ways.enumerated() {
            let words = way + [testDir("open-\(number)")]
            let rejected = try Run(Program.offlineTool, words)
            #expect(rejected.termination == .exit(1) && rejected.text.contains("--without-auth"), "\(rejected.text)")
            #expect(try Run(Program.offlineTool, words + ["--without-auth"]).succeeded, "\(way)")
        }
        // The consent is given once.
        try tool("export", testDir("open-0"), testDir("again.db"))
    }

    @Test("Authentication is noted when it is turned on during a recording")
    func laterAuthenticationIsNoted() throws {
        try startEtcd(["--bcrypt-cost", "4"])
        try record(["--user", "root:root"])
        try catchUp()
        try tool("export", directory, testDir("open.db"))
        try call("auth/user/add", ["name": "root", "password": "root"])
        try call("auth/user/grant", ["user": "root", "role": "root"])
        try call("auth/enable", [:])
        #expect(
            try eventually {
                try Program.etcliteutl("export", directory, testDir(UUID().uuidString)).text.contains("--without-auth")
            }, "\(log)")
    }
}
