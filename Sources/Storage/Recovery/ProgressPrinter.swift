import Glibc
import Synchronization

/// Prints the progress of a command: nothing during the first second, then one line per second, until it is released.
///
/// A thread of its own does the printing, because a single call into SQLite, such as a copy or an integrity check, can take
/// minutes.
package final class ProgressPrinter: Sendable {
    private struct State {
        var stage: String
        var done: UInt64 = 0
        var total: UInt64?
        /// `ProgressPrinter.outputs` at the last report.
        var outputs = ProgressPrinter.outputs.load(ordering: .relaxed)
    }

    private let state: Mutex<State>
    private let write: @Sendable (String) -> Void
    private let start = ContinuousClock.now
    private static let outputs = Atomic(0)

    /// - Parameters:
    ///   - stage: What the command does until its first report.
    ///   - isForced: Whether to print although standard error is not a terminal.
    ///   - write: Writes a line to standard error.
    package init(_ stage: String, isForced: Bool = false, write: @escaping @Sendable (String) -> Void) {
        ProgressPrinter.pause()
        state = Mutex(State(stage: stage))
        self.write = write
        guard isForced || isatty(STDERR_FILENO) != 0 else { return }
        let (ticker, thread) = (Unmanaged.passRetained(Ticker(self)), UnsafeMutablePointer<pthread_t>.allocate(capacity: 1))
        defer { thread.deallocate() }
        let result = pthread_create(
            thread, nil,
            { context in
                if let context { Unmanaged<Ticker>.fromOpaque(context).takeRetainedValue().run() }
                return nil
            }, ticker.toOpaque())
        if result == 0 { pthread_detach(thread.pointee) } else { ticker.release() }
    }

    /// Keeps the printer alive.
    package var report: @Sendable (_ stage: String, _ done: UInt64, _ total: UInt64?) -> Void {
        { stage, done, total in self.state.withLock { $0 = State(stage: stage, done: done, total: total) } }
    }

    /// Silences all printers until their next report. Call it when printing a result, which progress must not interrupt.
    package static func pause() { outputs.wrappingAdd(1, ordering: .relaxed) }

    private func printLine() {
        let current = state.withLock { $0 }
        guard current.outputs == ProgressPrinter.outputs.load(ordering: .relaxed) else { return }
        var line = current.done == 0 && current.total == nil ? current.stage : "\(current.stage): \(current.done)"
        if let total = current.total, total > 0 {
            line += " of \(total) (\(Int(Double(min(current.done, total)) / Double(total) * 100)) %)"
        }
        write("\(line) [\((ContinuousClock.now - start).components.seconds) s]")
    }

    private final class Ticker {
        private weak var printer: ProgressPrinter?

        init(_ printer: ProgressPrinter) { self.printer = printer }

        func run() {
            repeat { sleep(1) } while printer?.printLine() != nil
        }
    }
}
