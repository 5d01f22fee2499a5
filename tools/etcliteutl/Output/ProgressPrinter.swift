import Glibc
import Storage

/// Prints progress to standard error: nothing during the first second, then at most one line per second.
final class ProgressPrinter {
    private let isEnabled: Bool
    private var last = ContinuousClock.now

    init(isEnabled: Bool) { self.isEnabled = isEnabled || isatty(STDERR_FILENO) != 0 }

    var report: ProgressReport {
        { stage, done, total in
            guard self.isEnabled, ContinuousClock.now - self.last >= .seconds(1) else { return }
            self.last = .now
            var line = done == 0 ? stage : "\(stage): \(done)"
            if let total, total > 0 { line += " of \(total) (\(min(done, total) * 100 / total) %)" }
            Output.standardError(line)
        }
    }
}
