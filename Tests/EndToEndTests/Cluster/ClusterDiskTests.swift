import Foundation
import TestSupport
import Testing

/// Clusters in which one member has a full disk or corrupt files.
@Suite("Clusters: disks", .blocking)
struct ClusterDiskTests {
    @Test("With one full disk the cluster continues, and that member logs the cause and catches up when space is freed")
    func memberWithFullDiskCatchesUpWhenSpaceIsFreed() throws {
        let testDir = try TestDirectory()
        let disk = try SmallDisk.mount(testDir("disk"), megabytes: 160)
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir, directories: ["c": disk.path + "/data"])
        try cluster.start()
        let full = try cluster["c"]
        let others = [try cluster["a"], try cluster["b"]]
        let ledger = Ledger()
        let load = Load(
            on: others.map(\.port), ledger,
            .init(writers: 4, keysPerWriter: 100, maxValueBytes: 20_000, isPersistent: true, timeoutSeconds: 10))
        func expectProgress(_ context: String) {
            let before = ledger.acknowledged
            #expect(eventually(within: 25) { ledger.acknowledged > before + 100 }, "no progress: \(context)")
        }
        expectProgress("before")
        let isFull = try disk.fill("filler", within: 60) {
            full.log.contains("no space left on the device: writes are rejected")
        }
        #expect(isFull, "\(full.log.suffix(500))")
        // The writes must still use up the space that the member reclaims.
        load.throttle(pauseSeconds: 0.05)
        #expect(try disk.fill("filler", within: 60) { full.looksDead }, "\(full.log.suffix(500))")
        expectProgress("with a full disk")
        #expect(full.isRunning)
        Files.remove(disk.path + "/filler")
        #expect(eventually(within: 20) { (try? full.client().put("/room", "1").isSuccess) == true })
        expectProgress("after space is freed")

        // Fill the leader's disk. Whether or not it stays leader, clients of the other members must be served.
        // `ClusterFullDiskTests` covers this in the normal run.
        if Soak.isEnabled, !full.isLeader {
            for _ in 1...6 where !full.isLeader {
                try cluster.leader().stop()
                for member in others where !member.isRunning { try member.start() }
            }
        }
        if Soak.isEnabled, full.isLeader {
            try disk.fill("filler")
            _ = eventually(within: 30) {
                full.log.components(separatedBy: "no space left on the device: writes").count > 2
            }
            expectProgress("with a leader whose disk is full")
            Files.remove(disk.path + "/filler")
            #expect(eventually(within: 20) { (try? full.client().put("/room", "2").isSuccess) == true })
        }
        try load.stop()
        // The member usually lags far enough to need a snapshot, which is sent once it reports free space. Until it has
        // caught up, quorum reads through it time out.
        #expect(eventually(within: 60) { (try? full.files("/load")) != nil }, "\(full.log.suffix(500))")
        try cluster.stopAndExpectNoViolations(ledger)
    }

    @Test(
        "A member that rejected snapshots for lack of space receives one when space is freed, without waiting for the leader's backoff",
        .enabled(if: Soak.isEnabled, "runs in tools/soak")
    )
    func snapshotIsRetriedAsSoonAsSpaceIsFreed() throws {
        let testDir = try TestDirectory()
        let disk = try SmallDisk.mount(testDir("disk"), megabytes: 160)
        let cluster = try LocalCluster(
            ["a", "b", "c"], in: testDir, flags: ["--snapshot-count", "20"], directories: ["c": disk.path + "/data"])
        try cluster.start()
        let full = try cluster["c"]
        let others = [try cluster["a"], try cluster["b"]]
        func rejections() -> Int {
            others.map { $0.log.components(separatedBy: "was rejected: no space").count - 1 }.max() ?? 0
        }
        try disk.fill("filler")
        let ledger = Ledger()
        let load = Load(
            on: others.map(\.port), ledger,
            .init(writers: 16, keysPerWriter: 10, maxValueBytes: 10_000, isPersistent: true, timeoutSeconds: 10))
        #expect(eventually(within: 240) { rejections() > 0 })
        try load.stop()
        // After the seventh rejection the leader backs off for 32 s.
        try #require(eventually(within: 120) { rejections() >= 7 })
        Files.remove(disk.path + "/filler")
        try full.awaitLog("receiving database snapshot", within: 28)
        #expect(eventually(within: 60) { (try? full.files("/load")) != nil }, "\(full.log.suffix(500))")
        try cluster.stopAndExpectNoViolations(ledger)
    }

    @Test(
        "A member with a corrupt file either fails to start or serves the same data as the others",
        arguments: ["log.db", "log.db-wal", "tree.db", "tree.db-wal"])
    func memberWithCorruptFileFailsOrServesCorrectData(file: String) throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir, flags: ["--strict-reconfig-check=false"])
        try cluster.start()
        let ledger = Ledger()
        let load = Load(on: cluster.ports, ledger, .init(writers: 8, maxValueBytes: 600))
        let writes = Soak.count(250, soak: 500)
        #expect(eventually(within: 30) { ledger.acknowledged > writes })
        try load.stop()
        let corrupted = try cluster["c"]
        corrupted.flags.append("--auto-heal=false")
        corrupted.kill()
        try Files.copy(corrupted.directory, to: testDir("kept"))
        let path = corrupted.directory + "/member/" + file
        let original = try Files.read(path)
        let blocks = Files.dataBlocks(in: original)
        var generator = SeededGenerator(seed: UInt64(getpid()))
        var rejections = 0
        let rounds = Soak.count(2, soak: 5)
        for round in 0..<rounds where !blocks.isEmpty {
            let block = blocks[round * blocks.count / rounds]
            let offset = Int.random(in: block..<min(block + 4096, original.count), using: &generator)
            Files.remove(corrupted.directory)
            try Files.copy(testDir("kept"), to: corrupted.directory)
            try Files.overwrite(path, at: offset, [original[offset] ^ UInt8.random(in: 1...255, using: &generator)])
            try corrupted.spawn()
            let context = "\(file) at \(offset)"
            do {
                try corrupted.awaitReady()
                // Use non-quorum reads to check this member's own state.
                let violations = try ledger.violations(on: LocalReader(member: corrupted))
                #expect(violations.isEmpty, "\(context): \(violations.prefix(3))")
                corrupted.kill()
            } catch {
                rejections += 1
                #expect(corrupted.child?.wait(seconds: 5) == .exit(1), "\(context): \(corrupted.log.suffix(500))")
                #expect(
                    corrupted.log.contains("/member/" + file.prefix { $0 != "-" }),
                    "\(context): \(corrupted.log.suffix(500))")
            }
            #expect(try cluster["a"].client().put("/meanwhile/\(round)", "1").isSuccess)
        }
        print("corrupt \(file) on one of three members: \(rejections) of \(rounds) flipped bytes prevented the start")
        // Replace the member with a new one, which gets its data from the others.
        let id = try #require(try memberID(of: "c", at: try cluster["a"]))
        try cluster.remove(corrupted, id, by: try cluster["a"])
        let new = try cluster.add("d", by: try cluster["a"])
        try new.start()
        try cluster.stopAndExpectNoViolations(ledger)
    }

    private struct LocalReader: KeyReader {
        let member: LocalCluster.Member

        func files(_ key: String) throws -> (files: [String: KeysResponseBody.Node], index: UInt64) {
            try member.client().files(key, "recursive=true")
        }
    }

    private func memberID(of name: String, at member: LocalCluster.Member) throws -> String? {
        let text = try member.client().request("GET", "/v2/members").text
        return text.matches(of: /"id":"([0-9a-f]+)","name":"([^"]*)"/).first { $0.2 == name }.map { String($0.1) }
    }
}
