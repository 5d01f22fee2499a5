import Foundation
import Testing

/// `--import-etcd` on the directories of real etcd members, with their flags unchanged.
@Suite("Importing etcd in place", .blocking, .enabled(if: Program.isInstalled("etcd"), "needs etcd"))
struct ImportEtcdTests {
    /// A member that runs etcd or etclite with the same flags.
    private final class Node {
        let member: ManualMember
        var flags: [String] = []

        init(_ name: String, in testDir: TestDirectory) throws { member = try ManualMember(name, in: testDir) }

        var directory: String { member.directory }
        var v3: V3JSONClient { V3JSONClient(port: member.port) }

        func spawnEtcd() throws { try member.spawn(bootstrapFlags: flags, program: "etcd") }

        func spawnImport(_ extra: [String] = [], environment: [String: String] = [:]) throws {
            try member.spawn(bootstrapFlags: flags + ["--import-etcd"] + extra, environment: environment)
        }

        func stop(_ signal: Int32 = SIGTERM) throws {
            member.child?.send(signal)
            _ = try member.awaitTermination()
        }

        func expectRejection(_ text: String, sourceLocation: SourceLocation = #_sourceLocation) throws {
            let termination = try member.awaitTermination()
            #expect(
                termination == .exit(1) && member.log.contains(text), "\(member.log)", sourceLocation: sourceLocation)
        }

        /// Retries a call, which may fail during an election.
        @discardableResult
        func call(_ name: String, _ body: [String: Any] = [:]) throws -> [String: Any] {
            var response: [String: Any]?
            _ = eventually(within: 90) {
                response = try? v3.call(name, body)
                return response != nil
            }
            guard let response else { throw Failure("\(name) failed: \(member.log)") }
            return response
        }

        func put(_ keys: Range<Int>) throws {
            for key in keys {
                try call("kv/put", ["key": V3JSONClient.base64("/k/\(key)"), "value": V3JSONClient.base64("v")])
            }
        }

        func keys() throws -> [V3JSONClient.KeyState] {
            let response = try call(
                "kv/range", ["key": V3JSONClient.base64("/k/"), "range_end": V3JSONClient.base64("/k0")])
            return (response["kvs"] as? [[String: Any]] ?? []).map { V3JSONClient.KeyState($0) }
        }

        /// The cluster ID, and each member's ID, name, peer URLs and role.
        func membership() throws -> [String] {
            let response = try call("cluster/member/list")
            let members = (response["members"] as? [[String: Any]] ?? []).map { member in
                ["ID", "name", "peerURLs", "isLearner"].map { "\(member[$0] ?? "")" }.joined(separator: " ")
            }
            return ["\((response["header"] as? [String: Any])?["cluster_id"] ?? "")"] + members.sorted()
        }

        func setAlarm(_ alarm: String, _ action: String = "ACTIVATE") throws {
            let id = (try call("maintenance/status")["header"] as? [String: Any])?["member_id"] ?? ""
            try call("maintenance/alarm", ["action": action, "alarm": alarm, "memberID": id])
        }

        var database: String { directory + "/member/snap/db" }
        var isSetAside: Bool { Files.exists(directory + "/etcd-original") }

        /// Overwrites each occurrence of some bytes in etcd's database.
        func corrupt(_ old: some Sequence<UInt8>, with new: some Sequence<UInt8>) throws {
            let bytes = Data(try Files.read(database))
            let old = Data(old)
            var start = 0
            while let range = bytes.range(of: old, in: start..<bytes.count) {
                try Files.overwrite(database, at: range.lowerBound, Array(new))
                start = range.upperBound
            }
            try #require(start > 0)
        }

        func isLeader() throws -> Bool {
            let status = try call("maintenance/status")
            return status["leader"] as? String == (status["header"] as? [String: Any])?["member_id"] as? String
        }
    }

    /// Starts an etcd cluster with twenty keys.
    private static func etcd(_ names: [String], in testDir: TestDirectory, flags: [String] = []) throws -> [Node] {
        let nodes = try names.map { try Node($0, in: testDir) }
        for node in nodes {
            node.flags = flags + ["--snapshot-count", "15", "--initial-cluster", initialCluster(nodes)]
            try node.spawnEtcd()
        }
        for node in nodes { try node.member.awaitReady() }
        try nodes[0].put(0..<20)
        return nodes
    }

    private static func initialCluster(_ nodes: [Node]) -> String {
        nodes.map { "\($0.member.name)=\($0.member.peerURL)" }.joined(separator: ",")
    }

    /// The digest of each file, by its relative path.
    private static func digests(_ directory: String) throws -> String {
        try Run("sh", ["-c", "cd \"$0\" && find . -type f | sort | xargs cksum", directory]).text
    }

    /// Runs the dry run with the ports and the directory of the node's etcd.
    private static func dryRun(_ node: Node, _ flags: [String] = [], temporary: String) throws -> Run {
        let member = node.member
        let own = [
            "--import-etcd-dry-run", "--data-dir", node.directory, "--listen-peer-urls", member.peerURL,
            "--listen-client-urls",
            member.clientURL, "--advertise-client-urls", member.clientURL,
        ]
        return try Run(Program.server, own + node.flags + flags, environment: ["TMPDIR": temporary])
    }

    @Test func dryRunPassesBesideABusyEtcd() throws {
        let testDir = try TestDirectory()
        let temporary = try TestDirectory()
        let node = try Self.etcd(["a"], in: testDir, flags: ["--backend-batch-limit", "1"])[0]
        let writer = try Child(
            "sh", ["-c", "while etcdctl --endpoints \"$0\" put busy $$; do :; done", node.member.clientURL],
            environment: ["ETCDCTL_API": "3"], output: testDir("writer.log"))
        defer { writer.kill() }
        try node.put(20..<600)
        let run = try Self.dryRun(node, temporary: temporary.path)
        #expect(
            run.succeeded && run.text.contains("MiB free") && run.text.contains("downtime: an estimated"), "\(run.text)"
        )
        #expect(run.text.firstMatch(of: /revision (\d+)/).flatMap { Int($0.1) } ?? 0 > 600, "\(run.text)")
        #expect(try writer.termination == nil && node.keys().count == 600)
        #expect(Files.names(node.directory) == ["member"] && Files.names(temporary.path).isEmpty)
    }

    @Test func dryRunReportsAllProblemsAndChangesNothing() throws {
        let testDir = try TestDirectory()
        let node = try Self.etcd(["a"], in: testDir)[0]
        #expect(try Self.dryRun(node, temporary: testDir("missing")).termination == .exit(3))
        try node.setAlarm("CORRUPT")
        try node.stop()
        try FileManager.default.createDirectory(
            atPath: node.directory + "/etcd-original/member", withIntermediateDirectories: true)
        let settings = """
            data-dir: \(node.directory)
            import-etcd: true
            listen-peer-urls: https://127.0.0.1:\(node.member.peerPort)
            peer-transport-security: {auto-tls: true}
            log-outputs: [\(testDir("missing/log")), \(node.directory)/log]
            """
        try settings.write(toFile: testDir("etcd.yml"), atomically: false, encoding: .utf8)
        let files = try Self.digests(node.directory)
        let run = try Self.dryRun(node, ["--config-file", testDir("etcd.yml")], temporary: testDir.path)
        #expect(try run.termination == .exit(1) && Self.digests(node.directory) == files, "\(run.text)")
        for problem in ["missing/log", "left from an earlier import", "CORRUPT alarm"] {
            #expect(run.text.contains(problem))
        }

        try node.corrupt([0x0a, 4] + "/k/7".utf8, with: [0xff, 0xff])
        let corrupt = try Self.dryRun(node, temporary: testDir.path)
        #expect(corrupt.text.contains("problem: \(node.database) is corrupt"), "\(corrupt.text)")
    }

    @Test("One member keeps its IDs, its keys and etcd's files; etcd then fails to start until those are put back")
    func singleMemberIsImportedAndCanGoBack() throws {
        let testDir = try TestDirectory()
        let node = try Self.etcd(["a"], in: testDir)[0]
        let keys = try node.keys()
        let membership = try node.membership()

        let intruder = try ManualMember("a", in: testDir)
        let run = try Run(
            Program.server,
            [
                "--import-etcd", "--data-dir", node.directory, "--listen-peer-urls", intruder.peerURL,
                "--listen-client-urls",
                intruder.clientURL, "--advertise-client-urls", intruder.clientURL,
            ])
        #expect(!run.succeeded && run.text.contains("etcd is running on"), "\(run.text)")
        try node.stop()
        let files = try Self.digests(node.directory + "/member")
        try node.member.spawn(bootstrapFlags: node.flags)
        try node.expectRejection("--import-etcd")
        #expect(Files.names(node.directory) == ["member"])

        for _ in 0..<2 {
            try node.spawnImport()
            try node.member.awaitReady()
            #expect(try node.keys() == keys && node.membership() == membership)
            try node.stop()
        }
        #expect(try Program.etcliteutl("check", node.directory).succeeded)
        try node.spawnEtcd()
        #expect(try node.member.awaitTermination() != .exit(0) && node.member.log.contains("member/snap/db"))

        #expect(try Self.dryRun(node, temporary: testDir.path).text.contains("already has etclite's data"))
        try Files.write([UInt8](repeating: 1, count: 1 << 14), to: node.database)
        try node.member.spawn(bootstrapFlags: node.flags)
        try node.expectRejection("use etcliteutl restore")
        Files.remove(node.database)

        // A lost log is not replaced with etcd's outdated data.
        for name in Files.names(node.directory + "/member") where name.hasPrefix("log.db") {
            Files.remove(node.directory + "/member/" + name)
        }
        try node.spawnImport()
        try node.expectRejection("log.db")

        #expect(try Self.digests(node.directory + "/etcd-original/member") == files)
        Files.remove(node.directory + "/member")
        try FileManager.default.moveItem(
            atPath: node.directory + "/etcd-original/member", toPath: node.directory + "/member")
        try node.spawnEtcd()
        #expect(try node.keys() == keys)
    }

    @Test("A kill at each step of an import with --wal-dir is harmless")
    func killedImportContinues() throws {
        let testDir = try TestDirectory()
        let node = try Self.etcd(["a"], in: testDir, flags: ["--wal-dir", testDir("wal")])[0]
        let keys = try node.keys()
        try node.stop(SIGKILL)
        for step in [
            "backup.copied", "import.prepared", "import.set-aside", "import.voted", "backup.copied", "restore.copied",
            "import.logged",
        ] {
            try node.spawnImport(environment: ["ETCLITE_FAILPOINT": step])
            #expect(try node.member.awaitTermination() == .signal(SIGKILL), "\(step): \(node.member.log)")
        }
        try node.spawnImport()
        #expect(try node.keys() == keys && Files.exists(testDir("wal/log.db")))
    }

    @Test(
        "A mount point is imported, but not while it has too little space", .enabled(if: geteuid() == 0, "needs root"))
    func mountPointNeedsEnoughSpace() throws {
        let testDir = try TestDirectory()
        let disk = try SmallDisk.mount(testDir("a"), megabytes: 200)
        let node = try Self.etcd(["a"], in: testDir)[0]
        let keys = try node.keys()
        try node.stop()
        try disk.fill("filler", blocks: [1 << 20])
        try node.spawnImport()
        try node.expectRejection("MiB of free space")
        #expect(Files.names(node.directory).sorted() == ["filler", "member"])
        Files.remove(disk.path + "/filler")
        try node.spawnImport()
        #expect(try node.keys() == keys)
    }

    @Test("Data that grows in the conversion is rejected while etcd's files are in place, if two copies do not fit")
    func grownDataNeedsMoreSpace() throws {
        let testDir = try TestDirectory()
        let temporary = try TestDirectory()
        let disk = try SmallDisk.mount(testDir("a"), megabytes: 300)
        let node = try Self.etcd(["a"], in: testDir)[0]
        // Each key is stored twice.
        for batch in 0..<40 {
            let keys = (0..<125).map { "/long/\(batch)/\($0)" + String(repeating: "k", count: 700) }
            try node.call("kv/txn", ["success": keys.map { ["request_put": ["key": V3JSONClient.base64($0)]] }])
        }
        try node.stop()
        let report = try Self.dryRun(node, temporary: temporary.path).text
        let space = try #require(report.firstMatch(of: /space: (\d+) MiB needed .*, (\d+) MiB free/), "\(report)")
        let needed = try #require(Int(space.1))
        let free = try #require(Int(space.2))
        try #require(needed > 2 * (Files.size(node.database) >> 20) + 33, "\(report)")

        try Files.write([UInt8](repeating: 1, count: (free - needed + 1) << 20), to: disk.path + "/filler")
        #expect(try Self.dryRun(node, temporary: temporary.path).termination == .exit(1))
        try node.spawnImport()
        try node.expectRejection("needs \(needed) MiB of free space")
        #expect(Files.names(node.directory).sorted() == ["filler", "member"] && !node.isSetAside)

        try #require(truncate(disk.path + "/filler", (free - needed) << 20) == 0)
        try node.spawnImport()
        #expect(try node.keys().count == 20)
    }

    @Test(
        "Two members at different indexes keep every acknowledged write, and the third, which was ahead, joins later",
        arguments: [SIGTERM, SIGKILL])
    func laggingMajorityKeepsAcknowledgedWrites(signal: Int32) throws {
        let testDir = try TestDirectory()
        let nodes = try Self.etcd(["a", "b", "c"], in: testDir)
        let membership = try nodes[0].membership()
        let first = try #require(try nodes.first { try !$0.isLeader() })
        try first.stop(signal)
        let rest = nodes.filter { $0 !== first }
        try rest[0].put(20..<40)
        let keys = try rest[0].keys()
        let (second, last) = try rest[0].isLeader() ? (rest[1], rest[0]) : (rest[0], rest[1])
        try second.stop(signal)
        // This entry reaches only one log.
        _ = try? V3JSONClient(port: last.member.port, timeoutSeconds: 1).put("/k/never", "v")

        // One member waits while another still runs etcd.
        try first.spawnImport()
        try first.member.awaitLog("waiting for a majority")
        try last.stop(SIGKILL)
        try second.spawnImport()
        #expect(try first.keys() == keys && second.keys() == keys)
        try second.member.awaitLog("member/snap/db has no keys")
        // The missing member does not lower the cluster version.
        #expect(try first.member.client().request("GET", "/version").text.contains(#""etcdcluster":"3.7."#))
        try first.put(40..<45)
        try first.stop()
        try first.spawnImport()

        // Its data directory was not mounted.
        try FileManager.default.moveItem(atPath: last.directory, toPath: testDir("copy"))
        try last.spawnImport()
        try last.expectRejection("found nothing to import")
        try last.member.spawn(bootstrapFlags: last.flags)
        try last.expectRejection("was imported from etcd, but this data directory is empty")
        Files.remove(last.directory)

        try Files.copy(testDir("copy"), to: last.directory)
        try last.spawnImport()
        try last.member.awaitReady()
        #expect(try last.keys().count == 45 && last.keys() == first.keys() && last.keys() == second.keys())
        #expect(try last.membership() == membership)

        // A second import would make the member forget its votes and entries.
        try last.stop()
        Files.remove(last.directory)
        try Files.copy(testDir("copy"), to: last.directory)
        try last.spawnImport()
        try last.expectRejection("was imported before")
    }

    @Test("A member that missed the undoing of an import cannot bring its writes into the next import")
    func memberOfAnUndoneImportIsRejected() throws {
        let testDir = try TestDirectory()
        let nodes = try Self.etcd(["a", "b", "c"], in: testDir)
        let undone = nodes[..<2]
        let stale = nodes[2]
        for node in nodes { try node.stop() }
        for node in nodes { try node.spawnImport() }
        for node in nodes { try node.member.awaitReady() }
        try stale.put(100..<130)
        for node in nodes { try node.stop() }
        for node in undone {
            Files.remove(node.directory + "/member")
            try FileManager.default.moveItem(
                atPath: node.directory + "/etcd-original/member", toPath: node.directory + "/member")
            try node.spawnImport()
        }
        try nodes[0].put(20..<22)
        let keys = try nodes[1].keys()
        for node in undone { try node.stop() }
        // It has the longest log, and would win the election.
        for node in [stale, nodes[0]] { try node.spawnImport() }
        for node in [stale, nodes[0]] { try node.member.awaitLog("from different imports") }
        try nodes[1].spawnImport()
        for node in undone { #expect(try node.keys() == keys && keys.count == 22) }
    }

    @Test("A cluster that grew as with kubeadm keeps its voters and its learner, whatever --initial-cluster says")
    func grownClusterKeepsItsMembership() throws {
        let testDir = try TestDirectory()
        // Without the check, etcd accepts a new member without waiting for five seconds.
        let lenient = ["--strict-reconfig-check=false"]
        var nodes = try Self.etcd(["a"], in: testDir, flags: lenient)
        let gone = try nodes[0].call("cluster/member/add", ["peerURLs": ["http://127.0.0.1:2"], "isLearner": true])
        try nodes[0].call("cluster/member/remove", ["ID": (gone["member"] as? [String: Any])?["ID"] ?? ""])
        for name in ["b", "c"] {
            let node = try Node(name, in: testDir)
            let added = try nodes[0].call("cluster/member/add", ["peerURLs": [node.member.peerURL], "isLearner": true])
            // etcd logs the addition of a second learner, and rejects it only when it applies the entry.
            #expect(
                try nodes[0].v3.call("cluster/member/add", ["peerURLs": ["http://127.0.0.1:1"], "isLearner": true])
                    == nil)
            nodes.append(node)
            node.flags =
                lenient + ["--initial-cluster", Self.initialCluster(nodes), "--initial-cluster-state", "existing"]
            try node.spawnEtcd()
            try node.member.awaitReady()
            if name == "b" {
                try nodes[0].call("cluster/member/promote", ["ID": (added["member"] as? [String: Any])?["ID"] ?? ""])
            }
        }
        try nodes[0].put(20..<22)
        let keys = try nodes[0].keys()
        let membership = try nodes[0].membership()
        for node in nodes.reversed() { try node.stop(SIGKILL) }
        for node in nodes { try node.spawnImport() }
        for node in nodes { try node.member.awaitReady() }
        #expect(try nodes[0].keys() == keys && nodes[1].keys() == keys)
        #expect(try nodes[1].membership() == membership && membership.count == 4)
    }

    @Test("The only member that is left continues alone with --force-new-cluster")
    func lastMemberIsForced() throws {
        let testDir = try TestDirectory()
        let nodes = try Self.etcd(["a", "b"], in: testDir)
        let keys = try nodes[0].keys()
        for node in nodes { try node.stop(SIGKILL) }
        try nodes[0].spawnImport(["--force-new-cluster"])
        #expect(try nodes[0].keys() == keys && nodes[0].membership().count == 2)
        try nodes[1].spawnImport()
        try nodes[1].expectRejection("does not belong to the imported cluster")
    }

    @Test("Two members that differ move no files, and the third decides which is imported")
    func corruptMemberIsOutvoted() throws {
        let testDir = try TestDirectory()
        let nodes = try Self.etcd(["a", "b", "c"], in: testDir)
        try nodes[0].put(0..<5)
        for node in nodes { _ = try node.keys() }
        try nodes[2].stop()
        // The third member lags, and has not compacted.
        try nodes[0].call("kv/compaction", ["revision": "24", "physical": true])
        try nodes[0].put(20..<22)
        let keys = try nodes[1].keys()
        for node in nodes[...1] { try node.stop() }
        try nodes[0].corrupt("/k/17".utf8, with: "/k/71".utf8)
        for node in nodes[...1] { try node.spawnImport() }
        for node in nodes[...1] { try node.member.awaitLog("no majority confirms either") }
        #expect(!nodes[0].isSetAside && !nodes[1].isSetAside)
        try nodes[2].spawnImport()
        for node in nodes { #expect(try node.keys() == keys) }
    }

    @Test("Data under a CORRUPT alarm is neither imported nor restored until the operator decides")
    func corruptAlarmIsHonoured() throws {
        let testDir = try TestDirectory()
        let node = try Self.etcd(["a"], in: testDir)[0]
        let keys = try node.keys()
        try node.setAlarm("CORRUPT")
        #expect(try node.v3.put("/k/rejected", "v") == nil)
        let save = ["--endpoints", node.member.clientURL, "snapshot", "save", testDir("saved.db")]
        try #require(try Run("etcdctl", save, environment: ["ETCDCTL_API": "3"]).succeeded)
        try node.stop()
        for source in [testDir("saved.db"), node.directory] {
            let run = try Program.etcliteutl("restore", source, "--data-dir", testDir("new"))
            #expect(!run.succeeded && run.text.contains("CORRUPT"), "\(run.text)")
        }
        let forced = try Program.etcliteutl(
            "restore", testDir("saved.db"), "--data-dir", testDir("new"), "--skip-hash-check")
        #expect(forced.succeeded && forced.text.contains("CORRUPT"), "\(forced.text)")
        for flags in [[], ["--force-new-cluster"]] {
            try node.spawnImport(flags)
            try node.expectRejection("etcdctl alarm disarm")
            try #require(Files.names(node.directory) == ["member"])
        }
        try node.spawnEtcd()
        try node.setAlarm("CORRUPT", "DEACTIVATE")
        try node.stop()
        try node.spawnImport()
        #expect(try node.keys() == keys)
    }

    @Test("Under NOSPACE, exactly the writes that etcd applied are imported", arguments: [false, true], [false, true])
    func writesUnderNoSpaceAreReplayedAsInEtcd(isOnlyInWAL: Bool, isDisarmed: Bool) throws {
        func put(_ key: String) -> [String: Any] { ["request_put": ["key": V3JSONClient.base64(key)]] }
        let testDir = try TestDirectory()
        let node = try Node("a", in: testDir)
        node.flags = ["--initial-cluster", Self.initialCluster([node])]
        try node.spawnEtcd()
        try node.put(0..<3)
        try node.stop()
        let early = try Files.read(node.database)
        try node.spawnEtcd()
        try node.put(3..<4)
        try node.setAlarm("NOSPACE")
        try node.call("kv/deleterange", ["key": V3JSONClient.base64("/k/0")])
        try node.call("kv/txn", ["success": [["request_txn": ["success": [put("/k/nested")]]]]])
        let delete = ["request_delete_range": ["key": V3JSONClient.base64("/k/1")]]
        #expect(try node.v3.call("kv/txn", ["success": [delete], "failure": [put("/k/unused")]]) == nil)
        #expect(try node.v3.put("/k/rejected", "v") == nil && node.v3.call("lease/grant", ["TTL": "600"]) == nil)
        if isDisarmed { try node.setAlarm("NOSPACE", "DEACTIVATE") }
        let keys = try node.keys()
        #expect(keys.map(\.key) == ["/k/1", "/k/2", "/k/3", "/k/nested"])
        try node.stop()
        if isOnlyInWAL { try Files.write(early, to: node.database) }
        try node.spawnImport(["--quota-backend-bytes", "1"])
        try node.member.awaitReady()
        #expect(try node.keys() == keys && node.call("lease/leases")["leases"] == nil)
    }

    @Test("A database that cannot be converted is rejected while etcd's files are in place")
    func failedConversionMovesNothing() throws {
        let testDir = try TestDirectory()
        let node = try Self.etcd(["a"], in: testDir)[0]
        try node.stop()
        try node.corrupt([0x0a, 5] + Array("/k/17".utf8), with: [0x0a, 0x7f])
        try node.spawnImport()
        try node.expectRejection("cannot be decoded")
        #expect(Files.names(node.directory) == ["member"])
    }

    @Test func flagWorksBesideAConfigFile() throws {
        let testDir = try TestDirectory()
        let node = try Self.etcd(["a"], in: testDir)[0]
        let keys = try node.keys()
        try node.stop()
        let settings = """
            name: a
            data-dir: \(node.directory)
            listen-peer-urls: \(node.member.peerURL)
            listen-client-urls: \(node.member.clientURL)
            advertise-client-urls: \(node.member.clientURL)
            """
        try settings.write(toFile: testDir("etcd.yml"), atomically: false, encoding: .utf8)
        try node.spawnImport(["--config-file", testDir("etcd.yml")])
        try node.member.awaitReady()
        #expect(try node.keys() == keys)
    }

    @Test("On an empty directory, the flag bootstraps no cluster")
    func emptyDirectoryIsRejected() throws {
        let testDir = try TestDirectory()
        let node = try Node("a", in: testDir)
        try node.spawnImport()
        try node.expectRejection("found nothing to import")
        #expect(Files.names(node.directory).isEmpty)
    }
}
