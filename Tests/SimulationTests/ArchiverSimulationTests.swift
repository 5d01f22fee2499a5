import Simulation
import TestSupport
import Testing

@Suite("Simulated clusters: history and archive")
struct ArchiverSimulationTests {
    @Test func pruningBesideSeveralWritersBreaksNoRestoreWithinTheRetention() {
        var missing: Set = [
            "archives pruned", "archives pruned by command", "restores beside pruning", "archives replayed",
        ]
        for seed in UInt64(1)...20 where Soak.isEnabled || seed <= 2 || !missing.isEmpty {
            var settings = SimulationSettings()
            settings.safetyPhase = 30_000_000
            settings.thinkTime = 100_000...1_500_000
            settings.v3Watchers = 0
            settings.v2Watchers = 0
            settings.leaseHolders = 1
            settings.faultPause = 2_000_000...6_000_000
            settings.faults = [.kill, .crash, .clockJump]
            settings.enableHistory(retention: seed % 2 == 1 ? 24_000_000 : 0, archiveInterval: 4_000_000)
            settings.history?.archiveRetention = 5_000_000_000
            let outcome = World.run(seed: seed, settings: settings)
            #expect(outcome.violation == nil, "seed \(seed): \(outcome.violation?.description ?? "")")
            missing.subtract(outcome.counts.keys)
        }
        #expect(missing.isEmpty, "\(missing.sorted())")
    }

    @Test("Under crashes, full disks and snapshots the archive holds what was applied, and can be replayed")
    func archiveSurvivesFaults() {
        var missing: Set = [
            "segments closed", "base snapshots", "archiving failures", "archive gaps", "flushes not recorded",
            "snapshots installed", "power lost in a write", "archives replayed", "segments archived by a peer",
        ]
        for seed in UInt64(1)...8 where Soak.isEnabled || !missing.isEmpty {
            var settings = SimulationSettings()
            settings.safetyPhase = 20_000_000
            settings.thinkTime = 1_000...600_000
            settings.v3Watchers = 1
            settings.v2Watchers = 0
            settings.leaseHolders = 1
            settings.entriesBetweenCompactions = 30
            settings.entriesKept = 0
            settings.faultPause = 500_000...2_000_000
            settings.faults = [.kill, .crash, .crashInWrite, .crashInWrite, .fullDisk, .failedWrite, .clockJump]
            settings.enableHistory(retention: seed % 2 == 1 ? 24_000_000 : 0, archiveInterval: 4_000_000)
            let outcome = World.run(seed: seed, settings: settings)
            #expect(outcome.violation == nil, "seed \(seed): \(outcome.violation?.description ?? "")")
            missing.subtract(outcome.counts.keys)
        }
        #expect(missing.isEmpty, "\(missing.sorted())")
    }

    @Test func bucketThatFailsAndTearsUploadsHoldsWhatWasAppliedAndCanBeReplayed() {
        var missing: Set = [
            "listings failed", "downloads failed", "uploads failed", "uploads unconfirmed", "uploads torn",
            "restores beside pruning", "archives replayed",
        ]
        for seed in UInt64(1)...30 where Soak.isEnabled || seed <= 3 || !missing.isEmpty {
            var settings = SimulationSettings()
            settings.safetyPhase = 20_000_000
            settings.thinkTime = 100_000...1_500_000
            settings.v3Watchers = 0
            settings.v2Watchers = 0
            settings.leaseHolders = 1
            settings.faultPause = 500_000...4_000_000
            settings.faults = [.kill, .crash, .crashInWrite, .fullDisk, .clockJump]
            settings.enableHistory(
                retention: seed % 2 == 1 ? 24_000_000 : 0, archiveInterval: 4_000_000,
                storage: seed % 3 == 2 ? .writeOnceBucket : .bucket)
            if seed % 3 == 0 { settings.history?.archiveRetention = 5_000_000_000 }
            let outcome = World.run(seed: seed, settings: settings)
            #expect(outcome.violation == nil, "seed \(seed): \(outcome.violation?.description ?? "")")
            missing.subtract(outcome.counts.keys)
        }
        #expect(missing.isEmpty, "\(missing.sorted())")
    }
}
