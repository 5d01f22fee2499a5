import Simulation
import Testing

@Suite("Lost and misdirected page writes in the simulator")
struct PageFaultTests {
    @Test(arguments: [FaultKind.lostPageWrite, .misdirectedPageWrite])
    func corruptMembersHealAndNoAcknowledgedWriteIsLost(fault: FaultKind) {
        var settings = SimulationSettings()
        settings.safetyPhase = 40_000_000
        settings.faultPause = 1_000_000...3_000_000
        settings.faults = [fault, fault, .transfer]
        settings.entriesBetweenCompactions = 30
        settings.entriesKept = 100
        let outcome = World.run(seed: 1, settings: settings)
        #expect(outcome.violation == nil, "\(outcome.violation?.description ?? "")")
        #expect(outcome.counts["members healed"] ?? 0 > 0)
    }
}
