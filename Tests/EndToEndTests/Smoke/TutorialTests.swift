import Foundation
import Testing

/// Behaviour shown in published etcd tutorials that no other test covers in the same way. See docs/testing.md.
@Suite("etcd tutorials", .blocking)
struct TutorialTests {
    /// A slow sync of the log can outlast the 2 s for which a v2 command waits by default.
    private let patience = ["--timeout", "60s", "--total-timeout", "60s"]

    @Test("After the leader is killed, its successor appears in the log, the member list and /v2/leader")
    func newLeaderIsReportedAfterFailover() throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir)
        try cluster.start()
        let leader = try cluster.leader()
        let old = try leader.id()
        leader.kill()
        let next = try cluster.leader()
        let new = try next.id()
        for text in [
            "peer \(old) became inactive", "\(new) is starting a new election at term ",
            "\(new) became candidate at term ",
            "\(new) became leader at term ",
            "raft.node: \(new) lost leader \(old) at term ", "raft.node: \(new) elected leader \(new) at term ",
        ] { try next.awaitLog(text) }
        for other in cluster.followers(of: next) { try other.awaitLog("elected leader \(new) at term ") }

        let client = ["--no-sync", "--endpoint", "http://127.0.0.1:\(next.port)"]
        let list = try Run(Program.client, client + ["member", "list"], environment: ["ETCDCTL_API": "2"]).text.split(
            separator: "\n")
        #expect(try Run(Program.client, client + ["member", "list"]).text.contains("\(new), started, \(next.name), "))
        #expect(
            list.first { $0.hasPrefix(new) }?.hasSuffix("isLeader=true") == true
                && list.count { $0.hasSuffix("isLeader=true") } == 1, "\(list)")
        #expect(try next.client().request("GET", "/v2/leader").text == next.peerURL)
        let health = try Run(Program.client, client + ["cluster-health"])
        #expect(
            health.termination == .exit(5)
                && health.text.contains(
                    "member \(old) is unreachable: [http://127.0.0.1:\(leader.port)] are all unreachable")
        )
        #expect(health.text.hasSuffix("cluster is degraded\n"))
    }

    @Test("An extra argument after the key is ignored")
    func getIgnoresExtraArgument() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        let endpoint = ["--endpoint", "http://127.0.0.1:\(server.port)"]
        let written = try Run(Program.client, endpoint + patience + ["set", "/message", "Hello"])
        #expect(written.text == "Hello\n")
        #expect(try Run(Program.client, endpoint + ["get", "/message", "Hello"]).text.hasSuffix("\nHello\n"))
    }

    @Test(
        "Without flags, the server uses ports 2379 and 2380, and the client finds it there or on port 4001",
        .enabled(if: NetworkNamespace.unavailableReason == nil, "\(NetworkNamespace.unavailableReason ?? "")"))
    func clientFindsServerOnDefaultPorts() throws {
        let testDir = try TestDirectory()
        let network = try NetworkNamespace(addresses: [], records: [], in: testDir)
        func set(_ value: String) throws -> String {
            try network.run(Program.client, patience + ["set", "test", value]).text
        }
        func serve(_ flags: [String], _ name: String) throws -> Child {
            // Use a separate working directory, because the server creates `default.etcd` in it.
            let workingDirectory = testDir(name)
            try FileManager.default.createDirectory(atPath: workingDirectory, withIntermediateDirectories: true)
            return try network.spawn(
                "sh", ["-c", "cd '\(workingDirectory)' && exec \"$0\" \"$@\"", Program.server] + flags,
                output: testDir(name + ".log"))
        }
        let plain = try serve([], "plain")
        #expect(
            eventually(within: Server.startSeconds) { plain.text.contains("ready to serve client requests") },
            "\(plain.text)")
        #expect(try set("hello world") == "hello world\n")
        #expect(Files.names(testDir("plain")) == ["default.etcd"])
        plain.kill()
        let old = try serve(
            [
                "-addr", "127.0.0.1:4001", "-peer-addr", "127.0.0.1:7001", "-name", "machine1", "-data-dir",
                "machines/machine1",
            ],
            "old")
        #expect(
            eventually(within: Server.startSeconds) { old.text.contains("ready to serve client requests") },
            "\(old.text)")
        #expect(try set("hoge") == "hoge\n")
        #expect(try network.run(Program.client, ["get", "test"]).text.hasSuffix("\nhoge\n"))
        #expect(try network.run("curl", ["-sS", "http://127.0.0.1:4001/v2/machines"]).text == "http://127.0.0.1:4001")
    }
}
