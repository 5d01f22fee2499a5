import Foundation
import TestSupport
import Testing

/// Members that are killed, paused and restarted while clients write.
@Suite("Clusters: crashes under load", .blocking)
struct ClusterCrashTests {
    enum Victim: String, CaseIterable, Sendable {
        case leader, follower, everybody
    }

    @Test(
        "After kill -9 under load, every acknowledged write exists exactly once and all members have the same state",
        arguments: Victim.allCases)
    func killUnderLoadLosesNoAcknowledgedWrite(victim: Victim) throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir, flags: ["--snapshot-count", "500"])
        try cluster.start()
        let ledger = Ledger()
        var generator = SeededGenerator(seed: UInt64(getpid()))
        let rounds = Soak.count(2, soak: 3)
        for round in 1...rounds {
            let load = Load(on: cluster.ports, ledger, .init(isPersistent: true, timeoutSeconds: 10, round: round))
            let before = ledger.acknowledged
            #expect(eventually(within: 20) { ledger.acknowledged > before + 60 })
            usleep(UInt32.random(in: 0...200_000, using: &generator))
            let leader = try cluster.leader()
            let victims =
                switch victim {
                case .leader: [leader]
                case .follower: [cluster.followers(of: leader)[round % 2]]
                case .everybody: cluster.members
                }
            for member in victims { member.child?.send(SIGKILL) }
            for member in victims { member.kill() }
            // Only the kill needs the full load.
            load.throttle()
            if victim != .everybody {
                let before = ledger.acknowledged
                #expect(
                    eventually(within: 20) { ledger.acknowledged > before + 60 },
                    "the surviving members make no progress")
            }
            for member in victims { try member.spawn() }
            for member in victims { try member.awaitReady() }
            try load.stop()
            if round < rounds {
                let violations = try ledger.violations(on: try cluster.leader())
                #expect(violations == [], "round \(round)")
            }
        }
        try cluster.stopAndExpectNoViolations(ledger)
        print(
            "kill -9 of \(victim.rawValue): \(ledger.acknowledged) acknowledged writes checked; rejections: \(ledger.rejections)"
        )
    }

    @Test("A leader that is paused for 5 s is replaced, and on resuming neither leads nor serves a stale quorum read")
    func pausedLeaderIsReplacedAndServesNoStaleRead() throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir)
        try cluster.start()
        let leader = try cluster.leader()
        let others = cluster.followers(of: leader)
        let ledger = Ledger()
        #expect(try leader.client().put("/value", "old").isSuccess)
        let reader = leader.client()
        #expect(try reader.get("/value", "quorum=true").decodeBody().node?.value == "old")
        let load = Load(on: others.map(\.port), ledger, .init(writers: 4, isPersistent: true, timeoutSeconds: 10))
        load.throttle()
        #expect(eventually { ledger.acknowledged > 20 })

        leader.child?.send(SIGSTOP)
        let end = monotonicSeconds + 5
        // The followers only detect the pause by timeout. The write waits for a new leader and succeeds.
        let waited = try others[0].client().put("/value", "new")
        #expect(waited.isSuccess, "\(waited.text)")
        let before = ledger.acknowledged
        #expect(eventually { ledger.acknowledged > before + 20 })
        // Send a read to the paused leader, which can only respond after it resumes.
        let requests = ConcurrentRequests()
        requests.start("late", leader.port) { try $0.get("/value", "quorum=true") }
        usleep(UInt32(max(0.2, end - monotonicSeconds) * 1e6))
        leader.child?.send(SIGCONT)
        for (_, late) in try requests.awaitResponses(within: 20) {
            #expect(try late.decodeBody().node?.value == "new", "\(late.text)")
        }
        try load.stop()
        #expect(try cluster.leader() !== leader)
        #expect(ledger.rejections == [:])
        try cluster.stopAndExpectNoViolations(ledger)
    }

    @Test(
        "In a rolling restart under load, a stopping leader transfers leadership and clients of other members see no errors"
    )
    func rollingRestartTransfersLeadershipWithoutErrors() throws {
        let testDir = try TestDirectory()
        // By default, a leader that pauses for half a second is replaced, which would change the number of transfers.
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir, flags: ["--election-timeout", "3000"])
        try cluster.start()
        let ledger = Ledger()
        let load = Load(on: cluster.ports, ledger, .init(isPersistent: true))
        var transfers = 0
        // Restart both followers, then the leader, then its successor.
        for _ in 1...4 {
            let before = ledger.acknowledged
            #expect(eventually { ledger.acknowledged > before + 30 })
            let leader = try cluster.leader()
            let member = cluster.followers(of: leader).first { !$0.isMarked } ?? leader
            member.isMarked = true
            #expect(try member.stop() == .signal(SIGTERM))
            if member === leader {
                transfers += 1
                #expect(eventually { member.log.contains("starts leadership transfer to") }, "\(member.log)")
                #expect(try cluster.leader() !== member)
            }
            try member.start()
        }
        try load.stop()
        #expect(transfers == 2)
        #expect(ledger.rejections.keys.allSatisfy { $0.contains("server stopped") }, "\(ledger.rejections)")
        try cluster.stopAndExpectNoViolations(ledger)
    }
}
