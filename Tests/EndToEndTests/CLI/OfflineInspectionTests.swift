import Foundation
import TestSupport
import Testing

/// `etcliteutl log`, `status` and `check` on directories with a history, on archives, and after a lost quorum.
@Suite("Offline inspection", .blocking)
struct OfflineInspectionTests {
    private func lines(_ arguments: String...) throws -> [String] {
        let run = try Run(Program.offlineTool, arguments)
        try #require(run.succeeded, "\(run.text)")
        return run.text.split(separator: "\n").map(String.init)
    }

    /// The lines of `log` below its header, without their index, term, time and client.
    private func operations(_ directory: String, key: String) throws -> [String] {
        try lines("log", directory, "--key", key).dropFirst().map {
            $0.split(separator: " ").dropFirst(4).joined(separator: " ")
        }
    }

    private func json(_ text: String) throws -> [String: Any] {
        try #require(try JSONSerialization.jsonObject(with: Data(text.utf8)) as? [String: Any], "\(text)")
    }

    private func write(to server: Server) throws {
        let v2 = server.client()
        let v3 = V3JSONClient(port: server.port)
        let base64 = V3JSONClient.base64
        try #require(try v2.put("/dir/a", "1").isSuccess)
        try #require(try !v2.put("/dir/a", "2", ["prevValue": "wrong"]).isSuccess)
        try #require(try v2.request("DELETE", "/v2/keys/dir?recursive=true").isSuccess)
        for key in ["/k/a", "/k/a"] {
            let compare = ["key": base64(key), "target": "CREATE", "create_revision": "0"]
            let put = ["request_put": ["key": base64(key), "value": base64("new")]]
            try #require(try v3.call("kv/txn", ["compare": [compare], "success": [put]]) != nil)
        }
        try #require(try v3.call("kv/deleterange", ["key": base64("/k"), "range_end": base64("/l")]) != nil)
        try #require(try v3.call("lease/grant", ["ID": "26", "TTL": "500"]) != nil)
        try #require(try v3.put("/leased", "x", lease: "26") != nil)
        try #require(try v3.call("lease/revoke", ["ID": "26"]) != nil)
        try #require(try v3.call("auth/user/add", ["name": "alice", "password": "secret"]) != nil)
    }

    private func expectOutcomes(in directory: String, sourceLocation: SourceLocation = #_sourceLocation) throws {
        let expected = [
            "/dir/a": [
                "v2 set /dir/a 1", "v2 compareAndSwap /dir/a 2 => failed: rejected", "v2 delete /dir => delete /dir/a",
            ],
            "/k/a": [
                "v3 txn /k/a => put /k/a new", "v3 txn /k/a => failed: comparison", "v3 delete /k => delete /k/a",
            ],
            "/leased": ["v3 put /leased x", "v3 revoke 000000000000001a => revoke /leased"],
        ]
        for (key, entries) in expected {
            #expect(try operations(directory, key: key) == entries, sourceLocation: sourceLocation)
        }
    }

    @Test func logListsOutcomesBeyondLogCompactionAndInTheArchive() throws {
        let testDir = try TestDirectory()
        let flags = ["--snapshot-count", "20", "--archive-dir", testDir("archive"), "--archive-interval", "1s"]
        let server = try Server(testDir("data"), flags: flags, environment: ["ETCLITE_RETAINED_ENTRIES": "5"])
        try write(to: server)
        try expectOutcomes(in: server.directory)
        let client = server.client()
        let isCompacted = try eventually {
            try client.put("/filler", "x")
            return try json(lines("status", server.directory, "--json")[0])["firstIndex"] as? Int ?? 0 > 20
        }
        try #require(isCompacted)
        try #require(try eventually { try Program.etcliteutl("log", testDir("archive")).text.contains("/filler") })
        try server.stop()
        for source in [server.directory, testDir("archive")] { try expectOutcomes(in: source) }

        let entries = try lines("log", server.directory, "--json").map(json)
        #expect(entries.map { $0["index"] as? Int } == Array(1...entries.count))
        #expect(
            entries.filter { $0["failed"] as? Bool == true }.map { $0["outcome"] as? String } == [
                "rejected", "comparisonFailed",
            ])
        #expect(entries.first { $0["operation"] as? String == "addUser" }?["value"] as? String == "password (hidden)")

        let status = try json(lines("status", server.directory, "--json")[0])
        let archived = try json(lines("status", testDir("archive"), "--json")[0])["timelines"] as? [[String: Any]]
        #expect(archived?.map { $0["timeline"] as? String } == [try #require(status["timeline"] as? String)])
        for source in [server.directory, testDir("archive")] {
            #expect(
                try lines("status", source).contains { $0.hasPrefix("history window:") && $0.contains(" index 0 ") })
        }
    }

    @Test func withoutHistoryTheLogMatchesRequestsAndSaysSo() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"), flags: ["--history-retention", "0"])
        try write(to: server)
        try server.stop()
        #expect(try operations(server.directory, key: "/dir/a").last == "v2 delete /dir (no recorded outcome)")
        #expect(try operations(server.directory, key: "/k/a").last == "v3 delete /k (no recorded outcome)")
        #expect(try operations(server.directory, key: "/dirt") == [])
    }

    @Test func checkFindsACorruptSegmentAndItsLastLineRemovesIt() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        try write(to: server)
        try server.stop()
        #expect(try lines("check", server.directory).contains { $0.contains(/history: +[1-9]/) })
        let history = server.directory + "/member/history/"
        let segment =
            history + (try #require(Files.names(history).first { $0.hasPrefix("log-") && $0.hasSuffix(".db") }))
        let offset = try #require(Data(try Files.read(segment)).range(of: Data("/leased".utf8))).lowerBound
        try Files.overwrite(segment, at: offset, [0])
        let check = try Program.etcliteutl("check", server.directory)
        #expect(check.termination == .exit(1) && check.text.contains("problem: \(segment)"), "\(check.text)")
        #expect(try Run("sh", ["-c", String(try #require(check.text.split(separator: "\n").last))]).succeeded)
        #expect(try Program.etcliteutl("check", server.directory).succeeded)
    }

    @Test func statusNamesTheBestSurvivorAndItsCommandRestartsTheCluster() throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir)
        try cluster.start()
        let leader = try cluster.leader()
        let behind = cluster.followers(of: leader)[0]
        let other = cluster.followers(of: leader)[1]
        try behind.stop()
        try #require(try leader.client().put("/last", "1").isSuccess)
        // Otherwise the files may not show yet that the member's client URLs are committed.
        try #require(try eventually { try Program.etcliteutl("get", leader.directory, "/last").succeeded })
        for member in [other, leader] { member.kill() }
        let foreign = try Server(testDir("foreign"))
        for number in 0..<30 { try foreign.client().put("/k", "\(number)") }
        try foreign.stop()

        func compare(_ paths: String...) throws -> (best: String?, excluded: [String?], commands: [String]) {
            let run = try Run(Program.offlineTool, ["status", "--json"] + paths)
            let report = try json(run.text)
            #expect(run.succeeded == (report["best"] is String))
            let directories = report["directories"] as? [[String: Any]] ?? []
            return (
                report["best"] as? String, directories.map { $0["excluded"] as? String },
                report["commands"] as? [String] ?? []
            )
        }
        let all = try compare(behind.directory, foreign.directory, testDir("missing"), leader.directory)
        #expect(all.best == leader.directory && all.excluded == [nil, "otherCluster", "unreadable", nil])
        #expect(all.commands == [], "two of three voters need no forced cluster")
        #expect(try compare(foreign.directory, leader.directory).best == nil)
        // A restored directory has no timeline yet, which must not make another cluster's directory the best.
        try #require(try Program.etcliteutl("backup", foreign.directory, testDir("backup.db")).succeeded)
        try #require(
            try Program.etcliteutl("restore", testDir("backup.db"), "--data-dir", testDir("restored")).succeeded)
        #expect(try compare(foreign.directory, testDir("restored")).best == nil)

        try Files.write([], to: other.directory + "/member/diverged")
        try Files.copy(leader.directory, to: testDir("corrupt"))
        for suffix in ["", "-wal"] {
            try Files.write([UInt8](repeating: 7, count: 9000), to: testDir("corrupt") + "/member/tree.db" + suffix)
        }
        let poor = try compare(other.directory, testDir("corrupt"), behind.directory)
        #expect(poor.best == behind.directory && poor.excluded == ["diverged", "corrupt", nil])
        #expect(
            poor.commands.first?.hasPrefix("etcliteutl replay \(testDir("corrupt")) --into") == true, "\(poor.commands)"
        )

        let commands = try compare(other.directory, leader.directory).commands
        try #require(commands.count == 3 && commands[1].contains("member add"), "\(commands)")
        let words = commands[0].split(separator: " ").map(String.init)
        let forced = try Child(Program.server, Array(words.dropFirst()), output: testDir("forced.log"))
        try #require(eventually { forced.text.contains("ready to serve client requests") }, "\(forced.text)")
        #expect(try leader.files().files["/last"]?.value == "1")
        forced.kill()
    }

    @Test func versionIsThatOfTheServer() throws {
        let version = try #require(try lines("--version").first?.split(separator: " ").last)
        #expect(try Run(Program.server, ["--version"]).text.contains("etclite Version: \(version)\n"))
    }
}
