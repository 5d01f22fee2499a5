import Foundation
import TestSupport
import Testing

/// A full disk affects only its own member, not the cluster.
@Suite("Clusters: full disks", .blocking)
struct ClusterFullDiskTests {
    private static let diskFullMessage = "no space left on the device: writes are rejected"

    /// Starts a three-member cluster in which the members named in `small` each have a small file system.
    private func cluster(_ small: [String], megabytes: Int, flags: [String] = [], in testDir: TestDirectory) throws -> (
        LocalCluster, [String: SmallDisk]
    ) {
        var disks: [String: SmallDisk] = [:]
        for name in small {
            let disk = try SmallDisk.mount(testDir("disk-" + name), megabytes: megabytes)
            disks[name] = disk
        }
        let cluster = try LocalCluster(
            ["a", "b", "c"], in: testDir, flags: flags, directories: disks.mapValues { $0.path + "/data" })
        try cluster.start()
        return (cluster, disks)
    }

    /// Restarts the current leader until `member` is elected.
    private func makeLeader(_ member: LocalCluster.Member, of cluster: LocalCluster) throws {
        for _ in 1...12 where try cluster.leader() !== member {
            let leader = try cluster.leader()
            try leader.stop()
            try leader.start()
        }
        #expect(try cluster.leader() === member)
    }

    private func term(_ member: LocalCluster.Member) throws -> UInt64 {
        try UInt64(member.client(timeoutSeconds: 5).get("/").headers["x-raft-term"] ?? "") ?? 0
    }

    private func isHealthy(_ member: LocalCluster.Member) throws -> Bool {
        try member.client(timeoutSeconds: 5).request("GET", "/health").status == 200
    }

    /// A member with a full disk closes the connection of a v2 write, without effect, so that clients try the next
    /// member.
    private func expectV2Failover(by full: LocalCluster.Member, to others: [LocalCluster.Member]) throws {
        #expect(eventually { full.looksDead })
        #expect(throws: (any Error).self) { try full.client().put("/full", "1") }
        #expect(try others[0].client().put("/full", "2").status == 201)
        let endpoints = ([full] + others).map { "http://127.0.0.1:\($0.port)" }.joined(separator: ",")
        for program in [Program.client] + ["etcdctl"].filter({ Program.isInstalled($0) }) {
            // Repeat, so that some runs try the full member first.
            for _ in 0..<6 {
                let set = try Run(
                    program, ["--endpoints", endpoints, "set", "/full", "3"], environment: ["ETCDCTL_API": "2"])
                #expect(set.succeeded, "\(program): \(set.text)")
            }
        }
    }

    /// A member with a full disk looks dead to v3 clients, and tells an operator why.
    private func expectV3Failover(
        by full: LocalCluster.Member, to others: [LocalCluster.Member], in testDir: TestDirectory
    )
        throws
    {
        let url = { (member: LocalCluster.Member) in "http://127.0.0.1:\(member.port)" }
        let all = ([full] + others).map(url).joined(separator: ",")
        let clients = Program.isInstalled("etcdctl") ? [Program.client, "etcdctl"] : [Program.client]
        for program in clients {
            func run(_ endpoints: String, _ arguments: String...) throws -> Run {
                try Run(
                    program, ["--endpoints", endpoints, "--command-timeout", "20s"] + arguments,
                    environment: ["ETCDCTL_API": "3"]
                )
            }
            // Repeat, so that some runs try the full member first.
            for number in 0..<6 {
                let put = try run(all, "put", "/v3", "\(number)")
                #expect(put.succeeded && put.text.contains("OK"), "\(program): \(put.text)")
                let found = try run(all, "get", "/v3", "--print-value-only")
                #expect(found.text.contains("\(number)\n"), "\(program): \(found.text)")
            }
        }
        let status = try Run(
            Program.client, ["--endpoints", url(full), "endpoint", "status"], environment: ["ETCDCTL_API": "3"])
        #expect(status.text.contains("database space exceeded"), "\(status.text)")
        #expect(throws: (any Error).self) {
            try full.client().request("POST", "/v3/kv/range", json: #"{"key":"YQ=="}"#)
        }
        // A watch on the full member is closed and resumes on another one, instead of staying silent.
        let watch = try Child(
            Program.client, ["--endpoints", all, "watch", "/v3-watched"], environment: ["ETCDCTL_API": "3"],
            output: testDir("watch.out"))
        let writer = V3JSONClient(port: others[0].port)
        #expect(
            try eventually(within: 20) {
                _ = try writer.put("/v3-watched", "heard")
                return watch.text.contains("heard")
            }, "\(watch.text)")
    }

    @Test(
        "When the leader's disk is full, another member takes over, TTLs still expire, memory stays bounded, and the member recovers"
    )
    func leaderWithFullDiskStepsDownAndRecovers() throws {
        let testDir = try TestDirectory()
        let (cluster, disks) = try cluster(["c"], megabytes: 400, in: testDir)
        let full = try cluster["c"]
        let others = [try cluster["a"], try cluster["b"]]
        try makeLeader(full, of: cluster)
        let disk = try #require(disks["c"])
        let ledger = Ledger()
        let load = Load(
            on: others.map(\.port), ledger,
            .init(writers: 4, keysPerWriter: 20, maxValueBytes: 20_000, isPersistent: true, timeoutSeconds: 10))
        #expect(eventually(within: 25) { ledger.acknowledged > 100 })
        #expect(try others[0].client().put("/short", "1", ["ttl": "12"]).isSuccess)
        #expect(
            try disk.fill("filler", within: 60) { full.log.contains(Self.diskFullMessage) }, "\(full.log.suffix(500))")
        #expect(eventually(within: 20) { others.contains { $0.isLeader } }, "\(full.log.suffix(1000))")
        // The new leader does not need this member's vote, so this member may learn of the election later.
        #expect(eventually { !full.isLeader })
        // The writes must still use up the space that the member reclaims.
        load.throttle(pauseSeconds: 0.05)
        let termBefore = try term(others[0])
        try disk.whileFull("filler") {
            let before = ledger.acknowledged
            #expect(eventually(within: 25) { ledger.acknowledged > before + 100 }, "no progress with a full disk")
            try expectV2Failover(by: full, to: others)
            // The member is out of service, so the remaining steps need only some writes in the background.
            load.throttle(pauseSeconds: 0.5)
            try expectV3Failover(by: full, to: others, in: testDir)
            #expect(try !isHealthy(full) && isHealthy(others[0]) && isHealthy(others[1]))
            let backup = try full.client().request("GET", "/etclite/backup")
            #expect(backup.status == 503 && backup.text.contains("no space left"), "\(backup.status) \(backup.text)")
        }
        #expect(
            try eventually(within: 40) { try others[1].client().get("/short").status == 404 }, "the key did not expire")

        // The full member must not buffer the entries that it cannot store.
        try disk.whileFull("filler") {
            let memory = try #require(full.child).bytes(of: .anonymous)
            let value = String(repeating: "v", count: 500_000)
            let count = 100
            for number in 0..<count {
                #expect(try V3JSONClient(port: others[number % 2].port).put("/large", value) != nil)
            }
            let grown = try #require(full.child).bytes(of: .anonymous) - memory
            #expect(grown < count * value.utf8.count / 2, "grew by \(grown) bytes from \(memory)")
        }
        #expect(try !full.isLeader && term(others[0]) == termBefore, "leadership changed again")
        #expect(full.log.components(separatedBy: "leadership transfer").count <= 3, "too many log lines: \(full.log)")
        #expect(full.log.components(separatedBy: "\n").count < 200, "too many log lines: \(full.log)")

        // After a kill, the member starts on the full disk, and the same process recovers.
        full.kill()
        try disk.fill("filler")
        try full.spawn()
        try full.awaitLog("restarting member", within: Server.startSeconds)
        Files.remove(disk.path + "/filler")
        #expect(
            eventually(within: 60) { (try? full.client(timeoutSeconds: 5).put("/room", "1").isSuccess) == true },
            "\(full.log.suffix(500))")
        #expect(try eventually(within: 20) { try isHealthy(full) })
        try load.stop()
        try cluster.stopAndExpectNoViolations(ledger)
    }

    @Test func connectedClientOfTheCCoreMovesToAnotherMember() throws {
        guard (try? Run("/usr/bin/python3", ["-c", "import grpc"]).succeeded) == true else {
            try Test.cancel("needs python3-grpcio")
        }
        let testDir = try TestDirectory()
        let (cluster, disks) = try cluster(["a"], megabytes: 64, in: testDir)
        // It takes the first address that works.
        let script = """
            import grpc, sys, time
            put = grpc.insecure_channel('ipv4:' + sys.argv[1]).unary_unary('/etcdserverpb.KV/Put')
            while True:
                try:
                    put(b'\\x0a\\x01k', timeout=30)
                    print('served', flush=True)
                except grpc.RpcError as error:
                    print(error.details(), flush=True)
                time.sleep(0.1)
            """
        let addresses = cluster.ports.map { "127.0.0.1:\($0)" }.joined(separator: ",")
        let client = try Child("/usr/bin/python3", ["-c", script, addresses], output: testDir("client.out"))
        var served: Int { client.text.ranges(of: "served").count }
        #expect(eventually(within: 60) { served > 0 }, "\(client.text)")
        let writer = try cluster["b"].client()
        try #require(disks["a"]).whileFull("filler") {
            let value = String(repeating: "v", count: 200_000)
            let isOut = try eventually(within: 90) {
                try writer.putWithoutEcho("/load", value).isSuccess && cluster["a"].looksDead
            }
            #expect(isOut)
            let before = served
            #expect(eventually(within: 60) { served > before + 20 }, "\(client.text.suffix(500))")
        }
    }

    @Test(
        "When all disks are full, reads continue, elections do not repeat, shutdown is prompt, and writes resume once a quorum has space"
    )
    func clusterWithAllDisksFullServesReadsAndRecovers() throws {
        let testDir = try TestDirectory()
        let (cluster, disks) = try cluster(["a", "b", "c"], megabytes: 160, flags: SmallDisk.withoutQuota, in: testDir)
        let members = cluster.members
        let ledger = Ledger()
        let load = Load(
            on: cluster.ports, ledger,
            .init(writers: 4, keysPerWriter: 20, maxValueBytes: 20_000, isPersistent: true, timeoutSeconds: 5))
        #expect(eventually(within: 25) { ledger.acknowledged > 100 })
        // Large values use up the space preallocated for the logs before flushes to `tree.db` detect the full disk.
        // They must continue after the first rejection, because small writes can fit into the other members' files
        // indefinitely.
        let burst = Load(
            on: cluster.ports, ledger,
            .init(
                writers: 8, firstWriter: 10, keysPerWriter: 1, maxValueBytes: 1_000_000, postEvery: 0,
                isPersistent: true,
                round: 1))
        // Members reclaim their own space first, so the disks are refilled. A member notices a full disk only when it
        // writes, and once a majority cannot write, the last one may never be sent another entry.
        let isMajorityStalled = try eventually(within: 90) {
            for disk in disks.values { try disk.fill("filler") }
            return members.count { $0.log.contains(Self.diskFullMessage) } >= 2
        }
        #expect(isMajorityStalled, "\(members.map { $0.log.suffix(300) })")
        try burst.stop()
        // The first member to be full has left service, and returns because the others are no quorum.
        for member in members { #expect(eventually { (try? member.client().get("/").status) == 200 }) }
        // Stop the leader. No member can take over, and none may keep campaigning.
        let stopped = try #require(members.first { $0.isLeader } ?? members.first)
        let stopRequestedAt = monotonicSeconds
        try stopped.stop()
        print("all disks full: the leader stopped in \(monotonicSeconds - stopRequestedAt) s")
        let others = members.filter { $0 !== stopped }
        sleep(4)
        let before = try others.map { try term($0) }.max() ?? 0
        // Repeated campaigns would start a new term at least every two seconds.
        let seconds = Soak.count(7, soak: 20)
        sleep(UInt32(seconds))
        let after = try others.map { try term($0) }.max() ?? 0
        #expect(after <= before + 2, "from term \(before) to \(after) in \(seconds) s")
        for member in others { #expect(try member.client().get("/").status == 200) }
        for member in others {
            sleep(1)
            Files.remove(try #require(disks[member.name]).path + "/filler")
        }
        let served = ledger.acknowledged
        #expect(
            eventually(within: 60) { ledger.acknowledged > served + 50 },
            "no progress although two of three members have space")
        Files.remove(try #require(disks[stopped.name]).path + "/filler")
        try stopped.start()
        #expect(eventually(within: 60) { (try? stopped.client().put("/room", "1").isSuccess) == true })
        try load.stop()
        try cluster.stopAndExpectNoViolations(ledger)
    }
}
