import Foundation
import TestCertificates
import Testing

@Suite("The verdict of etclitectl status")
struct StatusTests {
    private let testDir: TestDirectory

    init() throws { testDir = try TestDirectory() }

    private func ctl(_ port: UInt16, _ words: [String]) throws -> Run {
        try Run(Program.client, ["--endpoints", "127.0.0.1:\(port)"] + words)
    }

    /// Waits until `status --check` has a line that begins with the verdict, and the details.
    private func expect(
        _ verdict: String, _ details: String..., at port: UInt16, flags: [String] = [],
        sourceLocation: SourceLocation = #_sourceLocation
    ) throws {
        var run: Run?
        let isPrinted = try eventually(pause: 0.3) {
            run = try ctl(port, ["status", "--check"] + flags)
            let text = "\n" + (run?.text ?? "")
            return (["\n" + verdict] + details).allSatisfy { text.contains($0) }
        }
        try #require(isPrinted, "\(run?.text ?? "")", sourceLocation: sourceLocation)
        #expect(run?.termination == .exit(verdict.hasPrefix("Healthy") ? 0 : 1), sourceLocation: sourceLocation)
    }

    @Test func frozenDeadAndForeignMembersAreNeverHealthy() throws {
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir)
        try cluster.start()
        let port = try cluster.leader().port
        let victim = try #require(cluster.members.first { $0.port != port })
        try expect("Healthy: 3 of 3 members; can lose 1\n", " leader ", "Continuous backup: not configured", at: port)

        // The verdict is Unknown until the peers close their connections to it, and Degraded afterwards.
        victim.child?.send(SIGSTOP)
        try expect("", ": 2 of 3 members", "no answer within 2s", "\nhistory: ", at: port, flags: ["--history"])
        try expect(
            "Unknown: no member has answered", "docs/runbooks/member-down.md", at: victim.port,
            flags: ["--command-timeout", "1s"])

        victim.kill()
        try expect(
            "Degraded: 2 of 3 members; can lose 0", "\(victim.name) is down", "docs/runbooks/member-down.md", at: port)
        let output = try InspectOutput(port: port, ["status"])
        #expect(try output.rows("members", "recording").count == 2)
        #expect((output.objects.first?["health"] as? [String: Any])?["verdict"] as? String == "degraded")

        let stranger = try Server(testDir("stranger"), port: victim.port)
        try expect(
            "Degraded: 2 of 3", "member at http://127.0.0.1:\(victim.port) belongs to another cluster\n", at: port)
        stranger.kill()
    }

    @Test func passwordShowsTheMembersEvenWithoutAQuorum() throws {
        let cluster = try LocalCluster(["a", "b"], in: testDir, flags: ["--bcrypt-cost", "4"])
        try cluster.start()
        let port = cluster.ports[0]
        for line in ["user add root:r", "user grant-role root root", "user add alice:a", "auth enable"] {
            try #require(try ctl(port, ["--command-timeout", "60s"] + line.components(separatedBy: " ")).succeeded)
        }
        try expect("Healthy: 2 of 2 members; can lose 0\n", at: port, flags: ["--user", "alice:a"])
        try expect(
            "Unknown: 1 of 2 members; 1 member not seen", "Not seen: the list of members", "add a valid --user",
            at: port)
        try expect("Unknown: 1 of 2", "authentication failed", at: port, flags: ["--user", "alice:wrong"])
        #expect(try ctl(port, ["status", "--user", "alice:wrong"]).termination == .exit(2))
        try cluster["b"].kill()
        try expect("Unavailable: 0 of 2 members; no quorum", "b is down", at: port, flags: ["--user", "alice:a"])
    }

    @Test func learnerIsExaminedButAddsNoMemberToLose() throws {
        let cluster = try LocalCluster(["a", "b"], in: testDir)
        try cluster.start()
        let learner = try cluster.add("c", by: cluster.leader(), isLearner: true)
        try expect("Degraded: 2 of 3 members, with 1 learner; can lose 0", at: cluster.ports[0])
        try learner.start()
        try expect("Healthy: 3 of 3 members, with 1 learner; can lose 0\n", at: learner.port)
    }

    @Test func addressInFrontIsEnoughUnlessAnAdvertisedURLIsUnreachable() throws {
        let cluster = try LocalCluster(["a", "b"], in: testDir)
        try cluster.start()
        let front = try Ports.free()
        let endpoints = cluster.ports.map { "127.0.0.1:\($0)" }
        let gateway = try Child(
            Program.server,
            [
                "gateway", "start", "--listen-addr", "127.0.0.1:\(front)", "--endpoints",
                endpoints.joined(separator: ","),
            ],
            output: testDir("gateway.log"))
        defer { gateway.kill() }
        try expect("Healthy: 2 of 2", at: front)

        let hidden = try cluster["b"]
        try hidden.stop()
        hidden.flags += ["--advertise-client-urls", "http://127.0.0.1:\(try Ports.free())"]
        try hidden.start()
        try expect("Unknown: 1 of 2 members; 1 member not seen", "Not seen: b (", at: cluster.ports[0])
        try expect("Healthy: 2 of 2", at: cluster.ports[0], flags: ["--endpoints", endpoints[1]])
    }

    @Test func lossFollowsTheArchiveThatTheMemberCanList() throws {
        let flags = [
            "--archive-dir", testDir("archive"), "--archive-command", "echo %p %f", "--archive-interval", "1s",
        ]
        let server = try Server(testDir("data"), flags: flags)
        _ = try V3JSONClient(port: server.port).put("k", "1")
        try expect(
            "Healthy: 1 of 1 member; can lose 0\n", "are lost: nothing, if the volume of --archive-dir survives.",
            at: server.port)
        try server.stop()
        try server.restart(environment: ["ETCLITE_FAILPOINT": "archive.before-rename:600000ms"])
        defer { server.kill() }
        _ = try V3JSONClient(port: server.port).put("k", "2")
        try expect("Healthy", "are lost: the writes of the last", at: server.port)
    }

    @Test func statusNeverVouchesForACommand() throws {
        let command = "test ! -e \(testDir("broken")) && echo %p %f"
        let server = try Server(testDir("data"), flags: ["--archive-command", command, "--archive-interval", "1s"])
        _ = try V3JSONClient(port: server.port).put("k", "1")
        try expect("Unknown", "add --archive-dir", "all disks are lost: not known", at: server.port)
        try Data().write(to: URL(filePath: testDir("broken")))
        _ = try V3JSONClient(port: server.port).put("k", "2")
        try expect(
            "Degraded", "--archive-command of default failed", "docs/runbooks/failing-archive.md", at: server.port)
    }

    @Test func checkDoesNotNeedAHistoryThatIsBusy() throws {
        let server = try Server(testDir("data"), environment: ["ETCLITE_FAILPOINT": "tree.write.begin:600000ms"])
        defer { server.kill() }
        _ = try V3JSONClient(port: server.port).put("k", "1")
        try expect("Healthy", at: server.port, flags: ["--command-timeout", "2s"])
        try expect(
            "Unknown", "the history could not be read", at: server.port,
            flags: ["--command-timeout", "2s", "--history"])
    }

    @Test func alarmIsAProblemButNoLossOfTheQuorum() throws {
        let server = try Server(testDir("data"))
        let header = try V3JSONClient(port: server.port).call("maintenance/status", [:])?["header"] as? [String: Any]
        let id = try #require(header?["member_id"] as? String)
        for alarm in ["NOSPACE", "CORRUPT"] {
            _ = try V3JSONClient(port: server.port).call(
                "maintenance/alarm", ["action": "ACTIVATE", "alarm": alarm, "memberID": id])
            try expect("Degraded: 1 of 1", "\(alarm) is raised", "\(alarm.lowercased())-alarm", at: server.port)
        }
    }

    @Test func certificateThatExpiresSoonIsAProblem() throws {
        let authority = try TestAuthority()
        let member = try EncryptedMember("a", in: testDir)
        try member.trust(authority)
        try member.certify(by: authority)
        member.flags = member.tlsFlags() + member.tlsFlags("peer-")
        try member.start()
        let files = ["cacert": "ca", "cert": "member", "key": "member-key"]
        try expect(
            "Degraded: 1 of 1", "certificate for its client port that expires in 10 days", at: member.port,
            flags: files.map { "--\($0)=\(member.certificates)/\($1).pem" })
        try expect("Unknown: no member has answered", "--cacert", at: member.port)
        try member.stop()
    }
}
