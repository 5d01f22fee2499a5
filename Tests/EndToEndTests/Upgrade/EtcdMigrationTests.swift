import Foundation
import Testing

/// Migration between etcd and etclite, which preserves indexes and revisions.
@Suite("Migration from and to etcd", .blocking, .enabled(if: Program.isEtcd34("etcd"), "needs etcd 3.4"))
struct EtcdMigrationTests {
    /// Starts an etcd with a small snapshot count, so that some keys end up in its latest snapshot and some only in its
    /// WAL.
    private static func etcd(in testDir: TestDirectory) throws -> ManualMember {
        let etcd = try ManualMember("etcd", in: testDir)
        try start(etcd)
        return etcd
    }

    private static func start(_ etcd: ManualMember) throws {
        try etcd.spawn(
            bootstrapFlags: ["--enable-v2", "--snapshot-count", "100", "--initial-cluster", "etcd=\(etcd.peerURL)"],
            program: "etcd")
        try etcd.awaitReady()
    }

    private static func fill(_ client: HTTPClient) throws {
        for number in 1...130 { try client.put("/app/k\(number % 40)", "value \(number) \u{e9} <&>") }
        try client.put("/app/leaves", "1", ["ttl": "1"])
        try client.put("/app/stays", "1", ["ttl": "5000"])
        for _ in 0..<3 { _ = try client.request("POST", "/v2/keys/queue", ["value": "job"]) }
        _ = try client.request("PUT", "/v2/keys/empty", ["dir": "true"])
        _ = try client.request("PUT", "/v2/keys/app/k1?prevValue=no", ["value": "never"])
        _ = try client.request("PUT", "/v2/keys/app/k1?prevExist=true", ["value": "updated"])
        _ = try client.request("PUT", "/v2/keys/app/stays?prevExist=true&refresh=true", ["ttl": "6000"])
        try client.put("/_hidden/a", "1")
        try client.put("/gone/a/b", "1")
        _ = try client.request("DELETE", "/v2/keys/gone?recursive=true")
        _ = try client.request("DELETE", "/v2/keys/app/k2?prevValue=no")

        func v3(_ path: String, _ json: String) throws {
            let response = try client.request("POST", "/v3/\(path)", json: json)
            guard response.status == 200 else { throw Failure("\(path): \(response.text)") }
        }
        func base64(_ text: String) -> String { Data(text.utf8).base64EncodedString() }
        try v3("lease/grant", #"{"TTL":"6000","ID":"77"}"#)
        for number in 1...90 {
            try v3(
                "kv/put",
                #"{"key":"\#(base64("/registry/\(number % 30)"))","value":"\#(base64(String(repeating: "x", count: number * 7)))"}"#
            )
        }
        try v3("kv/put", #"{"key":"\#(base64("/leased"))","value":"\#(base64("1"))","lease":"77"}"#)
        try v3("kv/deleterange", #"{"key":"\#(base64("/registry/1"))"}"#)
        let put = #"{"request_put":{"key":"\#(base64("/txn"))","value":"\#(base64("1"))"}}"#
        try v3(
            "kv/txn",
            #"{"compare":[{"key":"\#(base64("/leased"))","target":"VERSION","version":"1","result":"EQUAL"}],"success":[\#(put)]}"#
        )
        try v3(
            "kv/txn",
            #"{"compare":[{"key":"\#(base64("/leased"))","target":"VERSION","version":"9","result":"EQUAL"}],"success":[\#(put)]}"#
        )
        // The last revision is a deletion, so no remaining key records it.
        try v3("kv/deleterange", #"{"key":"\#(base64("/registry/2"))"}"#)
    }

    private struct State: Equatable {
        var nodes: [KeysResponseBody.Node] = []
        var hidden: KeysResponseBody.Node?
        var keys: [[String: String]] = []
        var revision = ""

        init(_ client: HTTPClient) throws {
            struct RangeBody: Decodable {
                struct Header: Decodable { let revision: String }
                let header: Header
                let kvs: [[String: String]]
            }
            // The remaining TTL decreases while the test runs.
            func withoutTTL(_ node: KeysResponseBody.Node) -> KeysResponseBody.Node {
                var node = node
                node.ttl = nil
                node.nodes = node.nodes?.map(withoutTTL)
                return node
            }
            nodes =
                try client.get("/", "recursive=true&sorted=true&quorum=true").decodeBody().node?.nodes?.map(withoutTTL)
                ?? []
            hidden = try client.get("/_hidden/a").decodeBody().node
            let found = try JSONDecoder().decode(
                RangeBody.self,
                from: Data(client.request("POST", "/v3/kv/range", json: #"{"key":"AA==","range_end":"AA=="}"#).body))
            keys = found.kvs
            revision = found.header.revision
        }
    }

    @Test("An etcd data directory is imported after a clean shutdown and after a crash", arguments: [SIGTERM, SIGKILL])
    func etcdDataDirectoryIsImported(signal: Int32) throws {
        let testDir = try TestDirectory()
        let etcd = try Self.etcd(in: testDir)
        try Self.fill(etcd.client())
        // Wait for the key with the short TTL to expire.
        #expect(try eventually { try etcd.client().get("/app/leaves").status == 404 })
        let before = try State(etcd.client())
        let index = try etcd.client().get("/").index
        #expect(before.nodes.count == 3 && before.keys.count == 30)

        let running = try Program.etcliteutl("restore", etcd.directory, "--data-dir", testDir("early"))
        #expect(running.termination == .exit(1) && running.text.contains("etcd is running on"), "\(running.text)")
        etcd.child?.send(signal)
        _ = try etcd.awaitTermination()
        let run = try Program.etcliteutl("restore", etcd.directory, "--data-dir", testDir("new"))
        #expect(run.succeeded, "\(run.text)")
        #expect(try Program.etcliteutl("check", testDir("new")).succeeded)
        #expect(Files.names(testDir("")).filter { $0.hasPrefix("new") || $0.hasPrefix("early") } == ["new"])

        let server = try Server(testDir("new"))
        #expect(try State(server.client()) == before)
        // New indexes are higher than any that clients have seen.
        #expect(
            try (index + 1...index + 10).contains(
                server.client().put("/next", "1").decodeBody().node?.modifiedIndex ?? 0))
        let lease = try server.client().request("POST", "/v3/lease/timetolive", json: #"{"ID":"77","keys":true}"#)
        #expect(
            lease.text.contains(#""grantedTTL":"6000""#)
                && lease.text.contains(Data("/leased".utf8).base64EncodedString()),
            "\(lease.text)")
    }

    @Test(
        "Auth changes consume the same indexes as in etcd, so that prevIndex swaps replay correctly, and the member keeps its peer URLs"
    )
    func importPreservesIndexesAcrossAuthChanges() throws {
        let testDir = try TestDirectory()
        let etcd = try Self.etcd(in: testDir)
        func user(_ name: String) throws {
            let response = try etcd.client().request(
                "PUT", "/v2/auth/users/\(name)", json: #"{"user":"\#(name)","password":"p"}"#)
            #expect(response.isSuccess, "\(response.text)")
        }
        try user("root")
        etcd.child?.send(SIGTERM)
        _ = try etcd.awaitTermination()
        // After a restart, etcd tries to create its auth directories again, which has no effect.
        try Self.start(etcd)
        try user("other")
        #expect(try etcd.client().request("PUT", "/v2/auth/enable").isSuccess)
        let index = try etcd.client().put("/key", "old").decodeBody().node?.modifiedIndex ?? 0
        #expect(try etcd.client().request("PUT", "/v2/keys/key?prevIndex=\(index)", ["value": "new"]).isSuccess)
        etcd.kill()

        // An unrelated file with a similar name must be left alone.
        try Files.write([1], to: testDir("new.etcd"))
        let run = try Program.etcliteutl("restore", etcd.directory, "--data-dir", testDir("new"))
        #expect(run.succeeded, "\(run.text)")
        #expect(Files.names(testDir("")).filter { $0.hasPrefix("new") } == ["new", "new.etcd"])
        let server = try Server(testDir("new"))
        let node = try server.client().get("/key").decodeBody().node
        #expect(node?.value == "new" && node?.modifiedIndex == index + 1)
        let members = try server.client().request("GET", "/v2/members").text
        #expect(members.contains(#""peerURLs":["\#(etcd.peerURL)"]"#), "\(members)")

        // An incomplete directory is rejected with an explanation.
        try FileManager.default.moveItem(atPath: etcd.directory + "/member/wal", toPath: testDir("wal"))
        let lacking = try Program.etcliteutl("restore", etcd.directory, "--data-dir", testDir("none"))
        #expect(
            lacking.termination != .exit(0) && lacking.text.contains("member/wal") && !Files.exists(testDir("none")),
            "\(lacking.text)")
        let part = try Program.etcliteutl("restore", etcd.directory + "/member", "--data-dir", testDir("none"))
        #expect(part.termination == .exit(1) && part.text.contains("use its parent directory"), "\(part.text)")
    }

    @Test(
        "A snapshot saved by etcdctl is restored with the usual snapshot restore command",
        .enabled(if: Program.isInstalled("etcdctl"), "etcdctl is not installed"))
    func etcdSnapshotIsRestored() throws {
        let testDir = try TestDirectory()
        let etcd = try Self.etcd(in: testDir)
        try Self.fill(etcd.client())
        let before = try State(etcd.client())
        let environment = ["ETCDCTL_API": "3"]
        #expect(
            try Run(
                "etcdctl", ["--endpoints", etcd.clientURL, "snapshot", "save", testDir("saved.db")],
                environment: environment
            ).succeeded)
        let run = try Run(
            Program.client,
            ["snapshot", "restore", testDir("saved.db"), "--data-dir", testDir("new"), "--bump-revision", "0"],
            environment: environment)
        #expect(run.succeeded, "\(run.text)")
        let server = try Server(testDir("new"))
        let state = try State(server.client())
        #expect(state.keys == before.keys && state.revision == before.revision)

        var bytes = try Files.read(testDir("saved.db"))
        bytes[bytes.count / 2] ^= 1
        try Files.write(bytes, to: testDir("corrupt.db"))
        let rejected = try Run(
            Program.client, ["snapshot", "restore", testDir("corrupt.db"), "--data-dir", testDir("none")],
            environment: environment)
        #expect(!rejected.succeeded && rejected.text.contains("SHA-256"), "\(rejected.text)")
    }

    @Test(
        "etcdctl accepts an exported snapshot, and etcd continues from it",
        .enabled(if: Program.isInstalled("etcdctl"), "etcdctl is not installed"))
    func exportedSnapshotIsRestoredByEtcd() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("here"))
        try Self.fill(server.client())
        // Values that need overflow pages, and more keys than one branch page can index.
        let client = V3JSONClient(port: server.port)
        for (number, size) in [4000, 4096, 300_000, 0].enumerated() {
            _ = try client.put("/size/\(number)", String(repeating: "v", count: size))
        }
        for batch in 0..<60 {
            let puts = (0..<100).map {
                [
                    "requestPut": [
                        "key": V3JSONClient.base64("/many/\(batch)/\($0)"),
                        "value": V3JSONClient.base64(String(repeating: "m", count: 99)),
                    ]
                ]
            }
            _ = try client.call("kv/txn", ["success": puts])
        }
        _ = try client.call("kv/compaction", ["revision": "40"])
        let history = try client.range("/registry/", at: 60)
        let before = try State(server.client())

        let run = try Program.etcliteutl("export", testDir("here"), testDir("there.db"))
        #expect(run.succeeded && run.text.contains("the v2 keys are not included"), "\(run.text)")
        #expect(Files.names(testDir("")).filter { $0.hasPrefix("there") } == ["there.db"])
        let environment = ["ETCDCTL_API": "3"]
        // `snapshot status` reads every page, in both clients.
        let status = try ["etcdctl", Program.client].map {
            try Run($0, ["snapshot", "status", testDir("there.db")], environment: environment)
        }
        #expect(
            status[0].succeeded && status[0].text.contains(", \(before.revision), ")
                && status[1].text == status[0].text,
            "\(status.map(\.text))")

        let etcd = try ManualMember("etcd", in: testDir)
        let restoration = try Run(
            "etcdctl",
            [
                "snapshot", "restore", testDir("there.db"), "--data-dir", etcd.directory, "--name", "etcd",
                "--initial-cluster",
                "etcd=\(etcd.peerURL)", "--initial-cluster-token", "after-etclite-1",
                "--initial-advertise-peer-urls", etcd.peerURL,
            ], environment: environment)
        #expect(restoration.termination == .exit(0), "\(restoration.text)")
        try Self.start(etcd)
        let after = try State(etcd.client())
        #expect(after.keys == before.keys && after.revision == before.revision)
        let other = V3JSONClient(port: etcd.port)
        #expect(try other.range("/registry/", at: 60).states == history.states && !history.states.isEmpty)
        #expect(try other.call("kv/range", ["key": V3JSONClient.base64("/txn"), "revision": "39"]) == nil)
        #expect(
            try etcd.client().request("POST", "/v3/lease/timetolive", json: #"{"ID":"77","keys":true}"#).text.contains(
                #""grantedTTL":"6000""#))
    }
}
