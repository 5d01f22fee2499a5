import Glibc
import ProcessSupport
import Simulation

/// The entry point of `tools/simulate`.
@main
struct Simulator {
    /// Further failures would add no information.
    private static let maxFailures = 20

    static func main() {
        guard let arguments = ProcessArguments.all.flatMap({ Arguments(Array($0.dropFirst())) }) else {
            print(Arguments.help)
            exit(2)
        }
        let start = ContinuousClock.now
        var report = Report()
        var failed: [UInt64] = []
        var seed = arguments.first
        while UInt64(report.seeds) < arguments.seeds, report.hours < arguments.hours ?? .infinity,
            failed.count < maxFailures
        {
            while arguments.isLongOnly, !World.isLong(seed: seed) { seed += 1 }
            let trace: ((String) -> Void)? = arguments.isTraced ? { printLine($0) } : nil
            let outcome = World.run(
                seed: seed, settings: arguments.settings, tracesMessages: arguments.tracesMessages, trace: trace)
            report.add(outcome)
            if arguments.isVerbose {
                let elapsed = seconds(since: start)
                printLine(
                    "seed \(seed): \(outcome.microseconds / 1_000_000) s, \(outcome.applied) entries, digest \(outcome.digest), "
                        + "\(Int(elapsed)) s so far")
            }
            if let violation = outcome.violation {
                printLine(
                    "seed \(seed) failed after \(Double(outcome.microseconds) / 1_000_000) simulated seconds: \(violation)"
                )
                printLine("settings: \(outcome.settings)")
                printLine("replay with: tools/simulate --seed \(seed)\(arguments.settingsOption) --trace")
                failed.append(seed)
            }
            seed += 1
        }
        if !failed.isEmpty { printLine("failed: \(failed.map(String.init).joined(separator: " "))") }
        printLine(report.text(seconds: seconds(since: start)))
        exit(failed.isEmpty ? 0 : 1)
    }

    /// Prints and flushes, so that progress is visible through a pipe.
    private static func printLine(_ text: String) {
        print(text)
        fflush(nil)
    }

    private static func seconds(since start: ContinuousClock.Instant) -> Double {
        let elapsed = start.duration(to: .now).components
        return Double(elapsed.seconds) + Double(elapsed.attoseconds) / 1e18
    }
}
