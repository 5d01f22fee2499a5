import Raft
import Simulation
import TestSupport
import Testing

@Suite("Simulated clusters")
struct SimulationTests {
    /// Short runs, so that an unoptimized build completes several in a few seconds. `tools/simulate` runs the long
    /// ones.
    private func settings(of seed: UInt64) -> SimulationSettings {
        var random = SimulatedRandom(seed: seed)
        var settings = SimulationSettings(drawnFrom: &random)
        settings.safetyPhase = 20_000_000
        settings.thinkTime = 1_000...200_000
        settings.faultPause = 200_000...3_000_000
        return settings
    }

    @Test("A few sample seeds have no violations", arguments: Soak.seeds(3, soak: 6))
    func sampleSeedsHaveNoViolations(seed: UInt64) {
        let outcome = World.run(seed: seed, settings: settings(of: seed))
        #expect(outcome.violation == nil, "seed \(seed): \(outcome.violation?.description ?? "")")
        #expect(outcome.completed > 0)
    }

    @Test("A disk rollback is safe when the other members have the lost state")
    func diskRollbackIsSafeWhenOthersHaveTheLostState() {
        var rollbacks = 0
        for seed in UInt64(1)...4 where Soak.isEnabled || rollbacks <= 1 {
            var settings = settings(of: seed)
            settings.members = 3
            settings.safetyPhase = 120_000_000
            settings.faults = [.oldDisk, .oldDisk, .kill, .crash, .leaderAlone, .slowDisk]
            let outcome = World.run(seed: seed, settings: settings)
            #expect(outcome.violation == nil, "seed \(seed): \(outcome.violation?.description ?? "")")
            rollbacks += outcome.faults[.oldDisk] ?? 0
        }
        #expect(rollbacks > 1)
    }

    @Test(
        "With the leader's disk or all disks full, a majority with space serves clients and there is no election storm",
        .enabled(if: Soak.isEnabled, "runs in tools/soak"),
        arguments: [
            (FaultKind.fullLeader, "full leaders that had detected it"), (.allFull, "periods with all disks full"),
        ])
    func fullDisksCauseNoOutageOrElectionStorm(kind: FaultKind, countName: String) {
        var settings = SimulationSettings()
        settings.safetyPhase = 150_000_000
        settings.thinkTime = 20_000...600_000
        settings.maxValueBytes = 3_000
        settings.logFrames = 80
        // A frequently compacted log has free pages and would not notice the full disk.
        settings.entriesBetweenCompactions = 10_000
        settings.faultPause = 45_000_000...50_000_000
        settings.faults = [kind]
        let outcome = World.run(seed: 1, settings: settings)
        #expect(outcome.violation == nil, "\(outcome.violation?.description ?? "")")
        #expect(outcome.counts[countName, default: 0] > 0, "\(outcome.counts)")
    }

    @Test("With readers that block checkpoints and with deleted WALs, a member recovers everything or does not start")
    func deletedWALIsRecoveredOrReported() {
        var recovered = 0
        var rejected = 0
        for seed in UInt64(5)...12 where Soak.isEnabled || recovered == 0 || rejected == 0 {
            var settings = SimulationSettings()
            settings.safetyPhase = 20_000_000
            settings.thinkTime = 1_000...1_000_000
            settings.faultPause = 1_000_000...4_000_000
            settings.faults = [.longReader, .longReader, .deletedWAL]
            let outcome = World.run(seed: seed, settings: settings)
            #expect(outcome.violation == nil, "seed \(seed): \(outcome.violation?.description ?? "")")
            recovered += outcome.counts["starts without a WAL", default: 0]
            rejected += outcome.counts["corruption detected", default: 0]
        }
        #expect(recovered > 0 && rejected > 0, "\(recovered) recovered, \(rejected) rejected")
    }

    @Test("A single member reclaims log space between crashes and full disks, and loses nothing")
    func singleMemberReclaimsSpaceSafely() {
        var settings = SimulationSettings()
        settings.members = 1
        settings.safetyPhase = 40_000_000
        settings.thinkTime = 1_000...100_000
        settings.maxValueBytes = 3_000
        settings.entriesBetweenCompactions = 50
        settings.entriesKept = 0
        settings.faultPause = 500_000...3_000_000
        settings.faults = [.kill, .crash, .crashInWrite, .fullDisk]
        let outcome = World.run(seed: 1, settings: settings)
        #expect(outcome.violation == nil, "\(outcome.violation?.description ?? "")")
        #expect(outcome.counts["log space reclaimed", default: 0] > 0, "\(outcome.counts)")
    }

    @Test("A seed always produces the same run")
    func runIsDeterministic() {
        var drawn = settings(of: 7)
        if !Soak.isEnabled { drawn.safetyPhase = 10_000_000 }
        let first = World.run(seed: 7, settings: drawn)
        let second = World.run(seed: 7, settings: drawn)
        #expect(first.digest == second.digest)
        #expect(World.run(seed: 8, settings: drawn).digest != first.digest)
    }
}

@Suite("Simulated clusters: liveness and failover time")
struct SimulatedProgressTests {
    @Test(
        "After a silent leader failure with healthy followers, the median failover takes less than one and a half election timeouts",
        .enabled(if: Soak.isEnabled, "runs in tools/soak"))
    func silentLeaderFailureFailsOverQuickly() {
        var failoverTimes: [UInt64] = []
        for seed in UInt64(1)...6 where seed <= 3 || failoverTimes.count < 10 {
            var settings = SimulationSettings(faults: [.silentDeath])
            settings.safetyPhase = 600_000_000
            let outcome = World.run(seed: seed, settings: settings)
            #expect(outcome.violation == nil, "seed \(seed): \(outcome.violation?.description ?? "")")
            failoverTimes += outcome.failoverTimes
        }
        #expect(failoverTimes.count >= 10)
        // This is virtual time, so a slow test host cannot make it fail.
        #expect(failoverTimes.sorted()[failoverTimes.count / 2] < 1_500_000)
    }

    @Test(arguments: [3, 5])
    func healthyMajorityCompletesEveryOperationDuringLastingFaults(members: Int) {
        var settings = SimulationSettings()
        settings.members = members
        settings.safetyPhase = 3_000_000
        settings.lastingFaults = LastingFault.allCases
        let outcome = World.run(seed: 1, settings: settings)
        #expect(outcome.violation == nil, "\(outcome.violation?.description ?? "")")
        #expect(outcome.counts["lasting faults"] == LastingFault.allCases.count)
    }

    @Test("Values of 1 MB on links of 1 MB/s cause no further elections, and clients make progress")
    func largeValuesOnSlowLinksCauseNoElections() {
        for seed in Soak.seeds(1, soak: 2) {
            var settings = SimulationSettings()
            settings.bytesPerSecond = 1_000_000
            settings.maxValueBytes = 1_200_000
            settings.clients = 2
            settings.requestTimeout = 20_000_000
            settings.safetyPhase = 60_000_000
            let outcome = World.run(seed: seed, settings: settings)
            #expect(outcome.violation == nil, "seed \(seed): \(outcome.violation?.description ?? "")")
            #expect((1...2).contains(outcome.counts["elections"] ?? 0) && outcome.completed > 20, "\(outcome.counts)")
        }
    }

    @Test(
        "A member whose snapshots take longer than the log is retained catches up under load after a few of them",
        .enabled(if: Soak.isEnabled, "runs in tools/soak"))
    func memberCatchesUpDespiteSlowSnapshots() {
        var settings = SimulationSettings(faults: [.crash])
        settings.snapshotTime = 10_000_000...10_000_000
        settings.thinkTime = 20_000...1_700_000
        settings.leaseHolders = 0
        // About 60 entries arrive during one transfer. Initially the log is pinned for 8 compactions, or 40 entries.
        settings.entriesBetweenCompactions = 5
        settings.entriesKept = 0
        settings.faultPause = 100_000_000...100_000_000
        settings.safetyPhase = 295_000_000
        let outcome = World.run(seed: 1, settings: settings)
        #expect(outcome.violation == nil, "\(outcome.violation?.description ?? "")")
        let crashes = outcome.faults[.crash] ?? 0
        let sent = outcome.counts["snapshots sent"] ?? 0
        // If the member never caught up, there would be one snapshot every ten seconds.
        #expect(crashes > 0 && sent > crashes && sent <= 4 * crashes, "\(crashes) crashes, \(outcome.counts)")
    }
}
