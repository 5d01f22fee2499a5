import Foundation

/// Full disks, and external readers of the database files.
extension FaultScenario {
    static let diskFaults: [FaultScenario] = [
        FaultScenario("one full disk after another, starting with the leader's", .members, isSoakOnly: true) {
            harness, _ in
            let leader = try harness.cluster.leader()
            for member in [leader] + harness.cluster.followers(of: leader) {
                guard let disk = harness.disk(of: member) else {
                    throw Failure("\(member.name) has no disk of its own")
                }
                harness.exempt([member])
                try fill([(member, disk)])
                defer { empty([disk]) }
                // On the leader, write more than its log can hold without growing.
                let others = harness.cluster.members.filter { $0 !== member }
                let seconds = member === leader ? harness.scale.maxGapSeconds + 4 : harness.scale.seconds / 2
                try harness.expectServed(others, seconds: seconds, valueBytes: 900_000)
                // Pages freed by earlier log compaction are reused first. How soon they run out depends on the host.
                var rounds = 1
                while member === leader, try harness.cluster.leader() === leader {
                    guard rounds < 6 else { throw Failure("\(leader.name) is still the leader despite its full disk") }
                    rounds += 1
                    try disk.whileFull("filler") {
                        try harness.expectServed(others, seconds: seconds, valueBytes: 900_000)
                    }
                }
                empty([disk])
                try harness.awaitServed(member)
            }
        },
        FaultScenario("all disks full at once, then freed one after another", .members, isSoakOnly: true) {
            harness, _ in
            let all = harness.cluster.members.compactMap { member in harness.disk(of: member).map { (member, $0) } }
            guard all.count == harness.cluster.members.count else { return }
            harness.exempt(harness.cluster.members)
            let before = try leaderChanges(harness)
            try fill(all)
            // Writes are acknowledged only while they fit into the log without growing it.
            let value = String(repeating: "f", count: 500_000)
            for number in 0..<60 {
                guard
                    (try? HTTPClient(port: harness.port(number), timeoutSeconds: 2).put("/full", value))?.isSuccess
                        == true
                else {
                    break
                }
            }
            harness.hold(harness.scale.seconds * 2)
            let elections = try leaderChanges(harness) - before
            // Free two disks, which restores a quorum.
            empty([all[1].1])
            harness.hold(1)
            empty([all[2].1])
            defer { empty(all.map(\.1)) }
            for (member, _) in all.dropFirst() { try harness.awaitServed(member) }
            guard elections <= 10 else { throw Failure("\(elections) elections while all disks were full") }
        },
        FaultScenario("readers that hold transactions on log.db and tree.db", .members) { harness, _ in
            var readers: [Child] = []
            var markers: [String] = []
            for member in harness.cluster.members {
                for (file, table) in [("log.db", "entries"), ("tree.db", "nodes")] {
                    // The shell creates a marker file once it has read, then sleeps inside the transaction.
                    let marker = harness.testDir("looks-\(member.name)-\(table)")
                    Files.remove(marker)
                    markers.append(marker)
                    let file = "\(member.directory)/member/\(file)"
                    let words = [
                        "-readonly", "-batch", file, "BEGIN", "SELECT count(*) FROM \(table)",
                        ".shell touch \(marker); sleep 12",
                    ]
                    readers.append(try Child("sqlite3", words, output: marker + ".out"))
                }
            }
            // Every reader must hold its transaction before the writes start.
            let areReading = eventually(within: 10) { markers.allSatisfy { Files.exists($0) } }
            guard areReading else { throw Failure("a reader did not start its transaction: \(readers.map(\.text))") }
            let before = harness.probe.ledger.acknowledged
            try harness.expectServed(harness.cluster.members, seconds: harness.scale.seconds * 2, valueBytes: 900_000)
            let sizes = harness.cluster.members.map { "\($0.name) \($0.dataBytes >> 20) MB" }.joined(separator: ", ")
            print(
                "\(harness.probe.ledger.acknowledged - before) small writes during long reads and large writes; \(sizes)"
            )
            for reader in readers { reader.kill() }
        },
    ]

    private static func fill(_ disks: [(LocalCluster.Member, SmallDisk)]) throws {
        for (_, disk) in disks { try disk.fill("filler") }
    }

    private static func empty(_ disks: [SmallDisk]) {
        for disk in disks { Files.remove(disk.path + "/filler") }
    }

    private static func leaderChanges(_ harness: FaultHarness) throws -> Int {
        var highest = 0
        for member in harness.cluster.running {
            let text = try member.client().request("GET", "/metrics").text
            guard let match = text.firstMatch(of: /etcd_server_leader_changes_seen_total (\d+)/) else {
                throw Failure("the leader change metric is missing")
            }
            highest = max(highest, Int(match.output.1) ?? 0)
        }
        return highest
    }
}
