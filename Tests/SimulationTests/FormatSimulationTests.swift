import Simulation
import TestSupport
import Testing

@Suite("Simulated clusters: the change of format")
struct FormatSimulationTests {
    @Test(arguments: [FormatChange.atStart, .byOperator])
    func formatChangesAmongCrashesAndSnapshots(change: FormatChange) {
        var missing: Set = ["starts in format 1", "starts in format 2", "snapshots received"]
        for seed in UInt64(1)...8 where Soak.isEnabled || !missing.isEmpty {
            var settings = SimulationSettings(faults: [.crashInWrite, .crashAll, .kill, .leaderAlone])
            settings.formatChange = change
            settings.safetyPhase = 40_000_000
            settings.faultPause = 2_000_000...6_000_000
            settings.entriesBetweenCompactions = 10
            settings.entriesKept = 1
            settings.enableHistory(retention: 1_000_000_000, archiveInterval: 5_000_000)
            let outcome = World.run(seed: seed, settings: settings)
            #expect(outcome.violation == nil, "seed \(seed)")
            missing.subtract(outcome.counts.keys)
        }
        #expect(missing.isEmpty, "\(missing.sorted())")
    }
}
