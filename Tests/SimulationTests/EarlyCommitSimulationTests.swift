import Simulation
import TestSupport
import Testing

@Suite("Simulated clusters: read indexes and early commits")
struct EarlyCommitSimulationTests {
    @Test(arguments: [
        PlantedBug.learnerConfirms, .requestConfirmsOthers, .readJoinsEarlierRound, .commitAheadOfLeader,
        .readIgnoresEarlyCommits,
    ])
    func settingsOfAPlantedBugPassWithoutIt(bug: PlantedBug) {
        var settings = SimulationSettings(planting: bug)
        settings.plantedBug = nil
        for seed in Soak.seeds(1, soak: 5) {
            let outcome = World.run(seed: seed, settings: settings)
            #expect(outcome.violation == nil, "seed \(seed)")
            #expect(outcome.counts["read indexes checked", default: 0] > 0)
        }
    }

    @Test func earlyCommitsAreSafeWithRestartsAndSlowDisks() {
        var missing: Set = ["early commits"]
        for seed in UInt64(1)...8 where Soak.isEnabled || !missing.isEmpty {
            var settings = SimulationSettings(faults: [.crash, .shutdown, .shutdown, .lateLeader])
            settings.safetyPhase = 20_000_000
            settings.faultPause = 2_000_000...4_000_000
            settings.fsync = 200...400_000
            settings.indexReaders = 2
            let outcome = World.run(seed: seed, settings: settings)
            #expect(outcome.violation == nil, "seed \(seed)")
            missing.subtract(outcome.counts.keys)
        }
        #expect(missing.isEmpty, "\(missing.sorted())")
    }
}
