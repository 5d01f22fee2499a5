import Foundation
import TestSupport
import Testing

@Suite("etcliteutl get, ls, history, diff and du on past states", .blocking)
struct OfflineHistoryTests {
    private let testDir: TestDirectory

    init() throws { testDir = try TestDirectory() }

    /// The standard output and error of a command that must succeed.
    private func output(_ arguments: String...) throws -> String {
        let run = try Run(Program.offlineTool, arguments)
        guard run.succeeded else { throw Failure("etcliteutl \(arguments): \(run.text)") }
        return run.text
    }

    private func failure(_ arguments: String...) throws -> String {
        let run = try Run(Program.offlineTool, arguments)
        guard run.termination == .exit(1) else {
            throw Failure("etcliteutl \(arguments): \(run.termination) \(run.text)")
        }
        return run.text
    }

    /// Parses the JSON lines, and skips notes.
    private func objects(_ text: String) throws -> [[String: Any]] {
        try text.split(separator: "\n").filter { $0.hasPrefix("{") }.map {
            try #require(try JSONSerialization.jsonObject(with: Data($0.utf8)) as? [String: Any])
        }
    }

    private func deleteRange(_ prefix: String, with client: V3JSONClient) throws -> Int64 {
        let range = ["key": V3JSONClient.base64(prefix), "range_end": V3JSONClient.base64(prefix + "~")]
        return try #require(try client.call("kv/deleterange", range).flatMap(V3JSONClient.revision))
    }

    @Test func deletedKeysAreReadableAfterCompactionWhileRunningAndAfterAKill() throws {
        let data = testDir("data")
        let binary = [0, 255, 10, 13, 27, 0] as [UInt8]
        let server = try Server(data)
        let client = V3JSONClient(port: server.port)
        _ = try client.call(
            "kv/put", ["key": V3JSONClient.base64("/app/binary"), "value": Data(binary).base64EncodedString()])
        _ = try client.put("/app/json", #"{"a":1}"#)
        let before = "@\(try #require(try client.put("/app/json", #"{"a":2}"#)))"
        _ = try client.call("kv/compaction", ["revision": "\(try deleteRange("/app/", with: client))"])
        _ = try client.put("/other", "last")
        for isKilled in [false, true] {
            if isKilled { server.kill() }
            #expect(try output("get", data, "/other", "--v3") == "last\n")
            #expect(try failure("get", data, "/app/json", "--v3").contains("key not found"))
            #expect(try output("get", data, "/app/json", "--v3", "--at", before) == "{\"a\":2}\n")
            #expect(try output("get", data, "/app/json", "--v3", "--at", before, "--pretty") == "{\n  \"a\": 2\n}\n")
            #expect(try output("get", data, "/app/json", "--v3", "--at", before, "--raw") == #"{"a":2}"#)
            #expect(
                try output("ls", data, "--v3", "--at", before, "-l")
                    == "/app/binary  X'00FF0A0D1B00'\n/app/json  {\"a\":2}\n")
            let raw = try Child(
                Program.offlineTool, ["get", data, "/app/binary", "--v3", "--at", before, "--raw"],
                output: testDir("raw\(isKilled)"))
            #expect(try raw.wait(seconds: 60) == .exit(0) && Files.read(testDir("raw\(isKilled)")) == binary)

            let changes = try objects(output("history", data, "/app/", "--prefix", "--since", "1h ago", "--json"))
            #expect(changes.map { $0["action"] as? String } == ["put", "put", "put", "delete", "delete"])
            #expect(changes.allSatisfy { ($0["client"] as? String)?.hasPrefix("127.0.0.1") == true })
            #expect(try objects(output("history", data, "/app/json", "--until", before, "--json")).count == 2)
            #expect(try objects(output("history", data, "/app/json", "--limit", "1", "--json")).count == 1)
            let differences = try objects(output("diff", data, "/", "--from", before, "--json"))
            #expect(differences.map { $0["change"] as? String } == ["deleted", "deleted", "added"])
            #expect(try output("diff", data, "/app/", "--from", "0") == "No differences.\n")
            let usage = try objects(output("du", data, "--at", before, "--json"))
            #expect(usage.first?["keys"] as? Int == 2 && usage.first?["bytes"] as? Int == 33)
            #expect(try failure("get", data, "/other", "--v3", "--at", "99999").contains("beyond the retained history"))
            #expect(
                try failure("diff", data, "/", "--from", "now", "--to", before).contains("--from is later than --to"))
            #expect(try output("history", data, "/other", "--v2").contains("use --v3"))
        }
        #expect(try Program.etcliteutl("get", data, "/k", "--at", "yesterday").termination == .exit(2))
        for suffix in ["", "-wal"] { Files.remove(data + "/member/tree.db" + suffix) }
        #expect(try output("get", data, "/other", "--v3").hasSuffix("last\n"))
    }

    @Test func backupAnswersOnlyForItsLastState() throws {
        let data = testDir("data")
        let backup = testDir("backup")
        let server = try Server(data)
        let v2 = server.client()
        let v3 = V3JSONClient(port: server.port)
        let beforeRemoval = try v2.put("/old/child", "gone").index
        _ = try v2.request("DELETE", "/v2/keys/old?recursive=true")
        try v2.put("/new/k", "2")
        for value in ["a", "b", "c"] { _ = try v3.put("k", value) }
        _ = try output("backup", data, backup)

        #expect(try output("get", backup, "k", "--v3") == "c\n")
        #expect(try output("ls", backup, "--v2", "-r") == "/new/\n/new/k\n")
        #expect(try failure("get", backup, "k", "--v3", "--at", "@3").contains("has only one state"))
        #expect(try failure("history", backup, "k").contains("has no history"))
        #expect(try failure("diff", backup, "--from", "@3").contains("has no history"))
        #expect(
            try failure("get", backup, "/old/child", "--at", "@\(beforeRemoval)").contains(
                "beyond the retained history"))
        let past = try output("get", data, "/old/child", "--at", "@\(beforeRemoval)")
        #expect(past.contains("in the v2 store") && past.hasSuffix("\ngone\n"), "\(past)")
    }

    @Test func archiveWithTwoTimelinesIsReadByTimeline() throws {
        let archive = testDir("archive")
        var timelines: [String] = []
        for name in ["first", "second"] {
            let server = try Server(testDir(name), flags: ["--archive-dir", archive, "--archive-interval", "1s"])
            for value in [name, "later"] { _ = try V3JSONClient(port: server.port).put("k", value) }
            var new: String?
            let isArchived = try eventually {
                new = Files.names(archive).first { !timelines.contains($0) }
                return try Program.etcliteutl("get", archive, "k", "--v3", "--timeline", new ?? "none").text
                    == "later\n"
            }
            try #require(isArchived)
            timelines.append(try #require(new))
        }
        #expect(try failure("history", archive, "k").contains("--timeline"))
        #expect(try failure("restore", archive, "--data-dir", testDir("new")).contains("name it with --archive"))
        #expect(try failure("backup", archive, testDir("backup")).contains("use etcliteutl verify"))
        #expect(
            try timelines.map { try output("get", archive, "k", "--v3", "--at", "@2", "--timeline", $0) } == [
                "first\n", "second\n",
            ])
        #expect(try objects(output("history", archive, "k", "--timeline", timelines[0], "--json")).count == 2)
    }

    @Test func withoutHistoryOnlyThePresentIsReadable() throws {
        let data = testDir("data")
        let server = try Server(data, flags: ["--history-retention", "0"])
        let first = try server.client().put("/k", "1").index
        try server.client().put("/k", "2")
        try server.stop()
        #expect(try output("get", data, "/k") == "2\n")
        #expect(try failure("get", data, "/k", "--at", "@\(first)").contains("beyond the retained history"))
        #expect(try failure("history", data, "/k", "--since", "1h ago").contains("beyond the retained history"))
        #expect(try failure("history", data, "/k").contains("has no history"))
    }

    /// The keys and values of one store after an acknowledged write.
    private struct Snapshot {
        let api: String
        let revision: Int64
        let values: [String: String]
    }

    @Test func everyMemberHasTheModelsPastStatesAfterRestartsKillsAndLeaderChanges() throws {
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir, flags: ["--snapshot-count", "20"])
        for member in cluster.members { member.environment = ["ETCLITE_RETAINED_ENTRIES": "30"] }
        try cluster.start()
        let seed = UInt64.random(in: 0...UInt64.max)
        var random = SeededGenerator(seed: seed)
        var snapshots: [Snapshot] = []
        for round in 0..<Soak.count(4, soak: 20) {
            for _ in 0..<20 { snapshots.append(try write(to: random.pick(cluster.members), after: snapshots, &random)) }
            let leader = try cluster.leader()
            if let revision = snapshots.last(where: { $0.api == "--v3" })?.revision {
                _ = try V3JSONClient(port: leader.port).call("kv/compaction", ["revision": "\(revision)"])
            }
            let victim = round == 2 ? cluster.followers(of: leader)[0] : leader
            if round == 1 { try victim.stop() } else { victim.kill() }
            try victim.start()
            for member in cluster.members {
                #expect(eventually { (try? member.client().get("/", "quorum=true"))?.isSuccess == true })
            }
        }
        // A member that is killed now must not be left without proof that the last write was committed.
        for member in cluster.members { _ = try output("ls", member.directory) }
        // One member stays running, one is stopped, and one is killed near the end.
        try cluster.members[1].stop()
        for (number, snapshot) in snapshots.enumerated() {
            if number == snapshots.count - 6 { cluster.members[2].kill() }
            // Each listing starts a program. Every second one still reaches all members and all rounds.
            guard Soak.isEnabled || number % 2 == 1 else { continue }
            let directory = cluster.members[number % 3].directory
            let listed = try objects(
                output("ls", directory, snapshot.api, "-r", "--json", "--at", "@\(snapshot.revision)"))
            let values = listed.compactMap { object in
                (object["value"] as? String).map { (object["key"] as? String ?? "", $0) }
            }
            #expect(Dictionary(uniqueKeysWithValues: values) == snapshot.values, "seed \(seed), write \(number)")
        }
    }

    private func write(to member: LocalCluster.Member, after snapshots: [Snapshot], _ random: inout SeededGenerator)
        throws
        -> Snapshot
    {
        let api = random.pick(["--v2", "--v3"])
        let directory = random.pick(["/a", "/a-b", "/c"])
        var values = snapshots.last { $0.api == api }?.values ?? [:]
        let client = V3JSONClient(port: member.port)
        let revision: Int64
        if random.chance(20), values.keys.contains(where: { $0.hasPrefix(directory + "/") }) {
            values = values.filter { !$0.key.hasPrefix(directory + "/") }
            revision =
                try api == "--v3"
                ? deleteRange(directory + "/", with: client)
                : Int64(member.client().request("DELETE", "/v2/keys\(directory)?recursive=true").index)
        } else {
            let key = "\(directory)/\(random.below(4))"
            let value = "\(snapshots.count)" + String(repeating: "+", count: random.below(300))
            values[key] = value
            revision = try api == "--v3" ? client.put(key, value) ?? 0 : Int64(member.client().put(key, value).index)
        }
        guard revision > 0 else { throw Failure("a write to \(member.name) failed: \(member.log.suffix(1000))") }
        return Snapshot(api: api, revision: revision, values: values)
    }
}
