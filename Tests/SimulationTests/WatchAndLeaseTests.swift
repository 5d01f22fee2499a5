import Simulation
import TestSupport
import Testing

@Suite("Simulated clusters: watches and leases")
struct WatchAndLeaseTests {
    @Test("Watches and leases take all their paths under faults, without a violation")
    func watchesAndLeasesTakeAllPaths() {
        var missing: Set = [
            "watches from now", "watches from a revision", "watches resumed", "watch deliveries",
            "watch deliveries to a stalled client", "watches cancelled by a compaction", "watch progress responses",
            "watch progress notifications", "v2 watch events", "leases granted", "leases renewed",
            "leases renewed through a follower", "lease TTLs reported", "leases reported as gone", "leases abandoned",
            "leases expired", "leases revoked", "leases ended with keys", "lease checkpoints",
            "writes of several entries",
            "snapshots installed", "large deletions", "revisions delivered in pieces", "detached reads",
            "reads compared with the model", "reads on the loop", "reads that missed on the loop",
        ]
        for seed in UInt64(1)...6 where Soak.isEnabled || !missing.isEmpty {
            var settings = SimulationSettings()
            settings.safetyPhase = 25_000_000
            settings.thinkTime = 1_000...400_000
            settings.v3Watchers = 4
            settings.leaseHolders = 4
            settings.checkpointsLeases = seed % 2 == 1
            settings.entriesBetweenCompactions = 30
            settings.entriesKept = 0
            settings.clockSkews = [100, -100, 0]
            settings.faultPause = 2_000_000...5_000_000
            settings.faults = [.kill, .pause, .leaderAlone, .clockJump, .shutdown]
            let outcome = World.run(seed: seed, settings: settings)
            #expect(outcome.violation == nil, "seed \(seed): \(outcome.violation?.description ?? "")")
            missing.subtract(outcome.counts.keys)
        }
        #expect(missing.isEmpty, "\(missing.sorted())")
    }

    @Test("A bug planted in the host is found by its checker", arguments: PlantedBug.allCases)
    func plantedBugIsFound(bug: PlantedBug) {
        let property =
            switch bug {
            case .unnoticedHang: "liveness with a sick minority"
            case .ttlFromReceiver: "no key expires early"
            case .flushAheadOfLog: "flushed <= durable"
            case .lostEvents: "no watch gap"
            case .repeatedHistory: "no watch duplicate"
            case .reversedHistory: "watch order"
            case .noEvents: "watch progress"
            case .lostV2Events: "no v2 watch gap"
            case .fastClock: "no lease ends early"
            case .lostRevokes: "no lease comes back"
            case .stalledApply: "progress"
            case .unrecordedFlushes: "no history gap"
            case .eagerPruning: "restorable archive"
            case .longLeases: "abandoned leases end"
            case .learnerConfirms, .requestConfirmsOthers, .readJoinsEarlierRound, .readIgnoresEarlyCommits:
                "no stale read"
            case .commitAheadOfLeader: "early commit"
            }
        // Another checker may be the first to notice the bug in one seed.
        let isFound = (UInt64(1)...5).contains {
            World.run(seed: $0, settings: SimulationSettings(planting: bug)).violation?.property == property
        }
        #expect(isFound)
    }
}
