import Foundation
import Testing

/// Causes each failure of docs/runbooks/README.md, and recovers with the document's own commands.
@Suite("Runbooks", .blocking)
struct RunbookTests {
    private let testDir: TestDirectory
    private let keys = ["/app/a": "one", "/app/b": "two", "/app/c": "three"]

    init() throws { testDir = try TestDirectory() }

    private var archiving: [String] { ["archive-dir: \(testDir("archive"))", "archive-interval: 1s"] }

    /// Starts a cluster that holds `keys`.
    private func start(_ names: [String], settings: [String] = []) throws -> LocalCluster {
        let cluster = try LocalCluster(names, in: testDir)
        for member in cluster.members { try member.useConfigurationFile(adding: settings) }
        try cluster.start()
        for (key, value) in keys { try put(key, value, on: cluster.members[0]) }
        return cluster
    }

    private func open(_ name: String, askingMember member: LocalCluster.Member) throws -> Runbook {
        let runbook = try Runbook(name, in: testDir)
        runbook.variables["ETCDCTL_ENDPOINTS"] = member.clientURL
        runbook.variables["ARCHIVE"] = testDir("archive")
        return runbook
    }

    @discardableResult
    private func put(_ key: String, _ value: String, on member: LocalCluster.Member) throws -> Int64 {
        try #require(try V3JSONClient(port: member.port).put(key, value))
    }

    private func values(on member: LocalCluster.Member, _ prefix: String = "/app/") throws -> [String: String] {
        Dictionary(
            uniqueKeysWithValues: try V3JSONClient(port: member.port).range(prefix).states.map { ($0.key, $0.value) })
    }

    @discardableResult
    private func ctl(_ member: LocalCluster.Member, _ arguments: String...) throws -> String {
        let connection = ["--endpoints", member.clientURL, "--command-timeout", "60s"]
        let run = try Run(Program.client, connection + arguments, environment: ["ETCDCTL_API": "3"])
        guard run.succeeded else { throw Failure("\(arguments): \(run.text)") }
        return run.text
    }

    private func awaitArchived(_ revision: Int64) throws {
        let arguments = ["restore", "--archive", testDir("archive"), "--to", "@\(revision)", "--dry-run"]
        try #require(try eventually(within: 60, pause: 0.25) { try Run(Program.offlineTool, arguments).succeeded })
    }

    /// Checks that the members are all the voters, and that each has the values.
    private func expectCluster(of members: [LocalCluster.Member], has expected: [String: String]) throws {
        let list = try ctl(members[0], "member", "list").split(separator: "\n")
        #expect(
            list.count == members.count && list.allSatisfy { $0.contains(", started, ") && $0.hasSuffix("false") },
            "\(list)")
        for member in members { #expect(try values(on: member) == expected) }
    }

    @Test func deletedByMistake() throws {
        let member = try start(["a"], settings: archiving).members[0]
        let runbook = try open("keys-changed-by-mistake", askingMember: member)
        let object = #"{"apiVersion":"v1","kind":"Object","metadata":{}}"#
        let objects = ["/registry/configmaps/shop/prices": object, "/registry/namespaces/shop": object]
        for key in objects.keys { try put(key, object, on: member) }
        try ctl(member, "del", "/", "--prefix")
        try ctl(member, "compaction", "\(try put("/app/later", "new", on: member))")

        let history = try runbook.run("Find", ["PREFIX": "/app/"])
        let deletion = try #require(history.split(separator: "\n").first { $0.contains("delete") }, "\(history)")
        let index = String(try #require(deletion.firstMatch(of: /index (\d+)/)).1)
        try runbook.run("Undo", ["FIRST": index, "LAST": index])
        #expect(try values(on: member) == keys.merging(["/app/later": "new"]) { $1 })

        let undelete = try open("deleted-by-mistake", askingMember: member)
        try undelete.run("Kubernetes objects", ["SELECTION": "--since 1h --wait 0s"])
        #expect(try values(on: member, "/registry/") == objects)
        try ctl(member, "del", "/registry/", "--prefix")
        let before = try put("/app/later", "new", on: member)
        try awaitArchived(before)
        try undelete.run("Kubernetes on etcd", ["SOURCE": try #require(runbook.variables["ARCHIVE"])])
        #expect(try values(on: member, "/registry/") == objects)

        try awaitArchived(try put("/app/a", "wrong", on: member))
        try runbook.run("Older", ["KEY": "/app/a", "WHEN": "@\(before)"])
        #expect(try values(on: member)["/app/a"] == "one")
        #expect(runbook.unvisited + undelete.unvisited == [])
    }

    @Test func badDiskInACluster() throws {
        let cluster = try start(["a", "b", "c"])
        let member = cluster.members[2]
        let runbook = try open("bad-disk", askingMember: cluster.members[0])
        try put("/precious", Corruption.value, on: member)
        try member.stop()
        try Corruption.flippedBit.apply(to: member.directory)
        try member.useConfigurationFile(adding: ["scrub-interval: 1s"])
        try member.spawn()
        try member.awaitLog("healed from", within: 60)
        try #require(eventually(within: 60) { (try? member.client().request("GET", "/health").status) == 200 })
        let health = try runbook.run("1.", on: member)
        #expect(health.contains("is healthy") && health.contains("tree.db"), "\(health)")

        try runbook.run("2.", on: member, ["COPY": testDir("copy")])
        try member.replaceDisk()
        try ShellSession(in: testDir, port: cluster.members[0].port)(
            #"etclitectl member remove "$(etclitectl member list | awk -F ', ' '$3 == "c" { print $1 }')""#)
        try open("add-a-member", askingMember: cluster.members[0]).run("With the package", on: member)
        try expectCluster(of: cluster.members, has: keys)
        #expect(runbook.unvisited.map { $0.prefix(2) } == ["4.", "5."], "the test of a single member runs these")
    }

    @Test(arguments: [true, false])
    func badDiskOfASingleMember(canReplay: Bool) throws {
        let member = try start(["a"]).members[0]
        let runbook = try open("bad-disk", askingMember: member)
        try put("/precious", Corruption.value, on: member)
        try runbook.run("2.", on: member, ["COPY": testDir("copy")])
        try member.replaceDisk()
        try Corruption.flippedBit.apply(to: testDir("copy"))
        if canReplay {
            try runbook.run("4.", on: member)
            #expect(try values(on: member, "/precious") == ["/precious": Corruption.value])
        } else {
            Files.remove(testDir("copy/member/history"))
            try #require(try Corruption.flipBit(in: testDir("copy"), file: "log.db"))
            #expect(throws: Failure.self) { try runbook.run("4.", on: member) }
            let output = try runbook.run("5.", on: member)
            #expect(output.contains("v3 /precious"), "\(output)")
        }
        try expectCluster(of: [member], has: keys)
    }

    @Test(arguments: [("3.", "Force a new cluster instead"), ("Force", "3. Make it a cluster of one")])
    func lostQuorum(section: String, alternative: String) throws {
        let cluster = try start(["a", "b", "c", "d"])
        let behind = cluster.members[0]
        let best = cluster.members[1]
        let runbook = try open("lost-quorum", askingMember: best)
        try behind.stop()
        _ = try cluster.leader()
        try #require(try eventually { try V3JSONClient(port: best.port).put("/app/late", "four") != nil })
        for member in cluster.members.suffix(2) { try member.replaceDisk() }

        for member in [behind, best] { try runbook.run("1.", on: member) }
        // As after an earlier run of this runbook, which ends without a restart.
        try Files.write([], to: best.directory + "/member/forced")
        let choice = try runbook.run("2.", ["DIRECTORIES": "\(behind.directory) \(best.directory)"])
        #expect(choice.contains("rm \(best.directory)/member/forced\n"), "\(choice)")
        #expect(choice.contains("best survivor: \(best.directory)\n"), "\(choice)")
        try runbook.run(section, on: best)
        try runbook.run("4.", on: behind)
        let addition = try open("add-a-member", askingMember: best)
        for member in [behind, cluster.members[2]] { try addition.run("With the package", on: member) }
        try expectCluster(of: Array(cluster.members.prefix(3)), has: keys.merging(["/app/late": "four"]) { $1 })
        #expect(runbook.unvisited == [alternative])
    }

    @Test func everythingLostButTheArchive() throws {
        let cluster = try start(["a", "b", "c"], settings: archiving)
        let runbook = try open("only-the-archive", askingMember: cluster.members[0])
        let revision = try put("/app/late", "four", on: cluster.members[0])
        try awaitArchived(revision)
        for member in cluster.members { member.kill() }
        for member in cluster.members { try member.replaceDisk() }

        let preview = try runbook.run("1.")
        let index = String(try #require(preview.firstMatch(of: /clients will see.*?index (\d+)/), "\(preview)").1)
        let shared = [
            "INDEX": index, "CLUSTER": cluster.members[0].initialCluster.joined(separator: ","),
        ]
        for member in cluster.members { try runbook.run("2.", on: member, shared) }
        for member in cluster.members { try runbook.run("3.", on: member) }
        let check = try runbook.run("4.")
        #expect(check.contains(#""Count" : 4"#), "\(check)")
        for member in cluster.members { try member.awaitReady() }
        try expectCluster(of: cluster.members, has: keys.merging(["/app/late": "four"]) { $1 })
        #expect(try put("/app/new", "five", on: cluster.members[1]) > revision + 1_000_000)
        #expect(runbook.unvisited == [])
    }

    @Test func whoIsFillingTheDatabase() throws {
        let member = try start(["a"], settings: ["quota-backend-bytes: 2000000"]).members[0]
        let runbook = try open("who-fills-the-database", askingMember: member)
        let client = V3JSONClient(port: member.port)
        let value = String(repeating: "x", count: 50_000)
        try put("/jobs/state/1", "running", on: member)
        var count = 0
        // Unflushed writes count by an estimate, so the first alarm may clear itself.
        let isFull = try eventually(within: 60) {
            count += 1
            return try client.put("/jobs/logs/\(count)", value) == nil
                && ctl(member, "alarm", "list").contains("NOSPACE")
        }
        try #require(isFull)

        func largestPrefix(in output: String) throws -> String {
            String(try #require(output.firstMatch(of: /PREFIX\n.* (\S+)\n/), "\(output)").1)
        }
        var prefix = try largestPrefix(in: runbook.run("1."))
        for _ in 0..<2 where prefix != "/jobs/logs/" {
            prefix = try largestPrefix(in: runbook.run("2.", ["PREFIX": prefix]))
        }
        try #require(prefix == "/jobs/logs/")
        let clients = try runbook.run("3.")
        #expect(clients.contains(/127.0.0.1:\d+  put  \/jobs\/logs\//), "\(clients)")
        try runbook.run("4.", ["UNWANTED": prefix])
        try runbook.run("5.")
        try put("/jobs/state/2", value, on: member)
        #expect(try values(on: member) == keys && ctl(member, "alarm", "list").isEmpty)
        #expect(runbook.unvisited == [])
    }
}
