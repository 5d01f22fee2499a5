import Simulation
import Testing

@Suite("A planted divergence in the simulator")
struct PlantedDivergenceTests {
    @Test(arguments: 0..<3)
    func onlyThePlantedMemberDivergesAndTheClusterContinues(host: Int) {
        var settings = SimulationSettings()
        settings.safetyPhase = 10_000_000
        settings.thinkTime = 1_000...200_000
        settings.faultPause = 2_000_000...3_000_000
        settings.faults = [.kill]
        // A snapshot would replace, or spread, the planted state.
        settings.entriesBetweenCompactions = 10_000
        settings.entriesKept = 10_000
        settings.divergingHost = host
        let outcome = World.run(seed: 1, settings: settings)
        #expect(outcome.violation == nil, "\(outcome.violation?.description ?? "")")
        #expect(outcome.counts["divergences found"] == 1)
    }
}
