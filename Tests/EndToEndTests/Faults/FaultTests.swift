import Foundation
import TestSupport
import Testing

/// Injects client, disk, process and network faults into a cluster that is serving ordinary clients.
@Suite("Faults", .blocking)
struct FaultTests {
    private static let environment = ProcessInfo.processInfo.environment
    private static let minutes = environment["ETCLITE_SOAK_MINUTES"].flatMap { Double($0) }
    private static let seed = environment["ETCLITE_SEED"].flatMap { UInt64($0) } ?? 20_261_128
    /// Restricts the run to scenarios whose name contains this string.
    private static let scenarioFilter = environment["ETCLITE_FAULT"]

    @Test("Each fault runs once on one cluster without crashes, lost writes or starved clients")
    func clusterSurvivesEachFault() throws {
        raiseDescriptorLimit()
        let harness = try FaultHarness(seed: Self.seed)
        for scenario in FaultScenario.all
        where Self.scenarioFilter.map({ scenario.name.contains($0) }) ?? (Soak.isEnabled || !scenario.isSoakOnly) {
            let start = monotonicSeconds
            let violations = harness.runScenarios([scenario], seed: Self.seed)
            print(Report.line(scenario.name, harness, seconds: monotonicSeconds - start))
            for violation in violations { Issue.record("\(violation)") }
            try #require(harness.areAllRunning, "after \(scenario.name)")
        }
        for violation in try harness.stopAndFindViolations() { Issue.record("\(violation)") }
        print("registers: \(harness.operations) operations, \(harness.undecided) histories undecided")
    }

    /// Run by `tools/soak`.
    @Test("Random faults, singly or combined, for a given time", .enabled(if: minutes != nil, "runs in tools/soak"))
    func soak() throws {
        raiseDescriptorLimit()
        let scale = FaultHarness.Scale(seconds: 8, keys: 60_000, maxGapSeconds: 20, sparesAFollower: false)
        let harness = try FaultHarness(scale: scale, seed: Self.seed)
        var generator = SeededGenerator(seed: Self.seed)
        let end = monotonicSeconds + (Self.minutes ?? 0) * 60
        var reported = monotonicSeconds
        var round = 0
        while monotonicSeconds < end {
            round += 1
            let clients = FaultScenario.clientScenarios.shuffled(using: &generator).prefix(generator.below(3))
            var scenarios = Array(clients)
            if clients.isEmpty || generator.chance(60) {
                scenarios.append(generator.pick(FaultScenario.memberScenarios))
            }
            let start = monotonicSeconds
            let violations = harness.runScenarios(scenarios, seed: generator.next())
            let name = scenarios.map(\.name).joined(separator: " + ")
            if monotonicSeconds > reported + 30 || !violations.isEmpty {
                reported = monotonicSeconds
                printAndFlush(Report.line("\(round): \(name)", harness, seconds: monotonicSeconds - start))
            }
            for violation in violations {
                printAndFlush("VIOLATION: \(violation)")
                Issue.record("seed \(Self.seed), round \(round): \(violation)")
            }
            try #require(harness.areAllRunning, "seed \(Self.seed), round \(round), after \(name)")
        }
        let violations = try harness.stopAndFindViolations()
        for violation in violations { Issue.record("seed \(Self.seed), at the end: \(violation)") }
        printAndFlush(
            "\(round) rounds, \(harness.probe.ledger.acknowledged) writes acknowledged and verified, \(harness.operations) operations on "
                + "registers (\(harness.undecided) histories undecided), term \(harness.highestTerm), seed \(Self.seed)"
        )
    }

    /// Flushes so that progress is visible when the output is a pipe.
    private func printAndFlush(_ text: String) {
        print(text)
        fflush(nil)
    }

    /// To exhaust a member's descriptors, the test process needs at least as many.
    private func raiseDescriptorLimit() {
        var limit = rlimit()
        guard getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit) == 0 else { return }
        limit.rlim_cur = limit.rlim_max
        setrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit)
    }
}

/// Formats progress lines.
private enum Report {
    static func line(_ name: String, _ harness: FaultHarness, seconds: Double) -> String {
        let latencies = harness.probe.drainLatencies()
        let gaps = harness.ports.indices.map { String(format: "%.1f", harness.probe.longestGap(of: $0)) }.joined(
            separator: "/")
        let members = harness.cluster.members.map { "\($0.name) \($0.residentBytes >> 20)/\($0.dataBytes >> 20)" }
            .joined(
                separator: ", ")
        return String(format: "%5.1f s  ", seconds) + name
            + String(
                format: " | %d writes, p50 %.0f ms, p99 %.0f ms, gaps %@ s, memory/data MB %@, term %d",
                harness.probe.ledger.acknowledged,
                latencies.p50, latencies.p99, gaps, members, harness.highestTerm)
    }
}
