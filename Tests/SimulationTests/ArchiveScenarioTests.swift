import Simulation
import TestSupport
import Testing

@Suite("Simulated archives: old volumes, clones and empty starts")
struct ArchiveScenarioTests {
    /// Runs some seeds, and further ones until each of the events has occurred.
    private func run(
        _ scenarios: [ArchiveScenario], on storage: ArchiveStorage, seeds: UInt64, expecting events: Set<String>,
        sourceLocation: SourceLocation = #_sourceLocation
    ) {
        // A write-once bucket differs from the other only in that it tears no file.
        let seeds = Soak.seeds(storage == .writeOnceBucket ? 1 : seeds, soak: 100)
        var missing = events
        for seed in UInt64(1)...100 where seeds.contains(seed) || !missing.isEmpty {
            for scenario in scenarios {
                let outcome = ArchiveSimulation.run(scenario, on: storage, seed: seed)
                missing.subtract(outcome.counts.keys)
                guard let violation = outcome.violation else { continue }
                let lines = ["\(scenario), \(storage), seed \(seed): \(violation)"] + outcome.trace
                Issue.record("\(lines.joined(separator: "\n"))", sourceLocation: sourceLocation)
                return
            }
        }
        #expect(missing.isEmpty, "\(missing.sorted())", sourceLocation: sourceLocation)
    }

    @Test(arguments: ArchiveStorage.allCases)
    func archiveBecomesCompleteAfterFailedRequestsAndTornFiles(storage: ArchiveStorage) {
        var events: Set = ["crashes", "archives replayed"]
        if storage != .writeOnceBucket { events.formUnion(["uploads torn", "torn files replaced"]) }
        if storage != .directory {
            events.formUnion([
                "listings failed", "downloads failed", "uploads failed", "uploads unconfirmed",
                "runs with overlapping uploads",
            ])
        }
        run([.undisturbed], on: storage, seeds: 3, expecting: events)
    }

    @Test(arguments: ArchiveStorage.allCases)
    func oldVolumesAddNoOtherHistoryAndReportTheConflict(storage: ArchiveStorage) {
        run(
            [.oldVolumes, .overtakingOldVolumes, .oldVolumesAfterPruning], on: storage, seeds: 5,
            expecting: ["outlook disputed", "timelines disputed", "archives pruned by command"])
    }

    @Test(arguments: ArchiveStorage.allCases)
    func cloneReplacesNoFileAndIsReportedIfItSpoilsTheRestore(storage: ArchiveStorage) {
        run(
            [.clone, .cloneInStep], on: storage, seeds: 3,
            expecting: ["outlook two_histories", "outlook disputed", "segments with a taken name"])
    }

    @Test(arguments: ArchiveStorage.allCases)
    func emptiedArchiveBecomesRestorableAgain(storage: ArchiveStorage) {
        run([.emptiedArchive], on: storage, seeds: 2, expecting: ["emptied archives noticed", "archives replayed"])
    }

    @Test(arguments: ArchiveStorage.allCases)
    func emptyStartReplacesNoTimelineAndReportsTheConflict(storage: ArchiveStorage) {
        run([.emptyStart], on: storage, seeds: 3, expecting: ["outlook no_latest_timeline"])
    }

    @Test(arguments: ArchiveStorage.allCases)
    func forcedNewClusterReplacesItsEarlierTimeline(storage: ArchiveStorage) {
        let events: Set = storage == .directory ? ["archives replayed"] : ["archives replayed", "timelines replaced"]
        run([.forcedNewCluster], on: storage, seeds: 2, expecting: events)
    }

    @Test func seedDeterminesTheRun() {
        let traces = (0..<2).map { _ in ArchiveSimulation.run(.clone, on: .bucket, seed: 1).trace }
        #expect(traces[0] == traces[1])
    }
}
