import SQLite
import Synchronization

/// Logs the progress of one long operation every 30 s, so that an operator can tell it from a hang. An operation that
/// ends earlier logs nothing.
package final class ProgressLog {
    package typealias Output = @Sendable (String) -> Void

    private static let interval = Duration.seconds(30)
    private static let processOutput = Mutex<Output?>(nil)

    /// Sets the output for all operations of this process. Until then, nothing is logged.
    package static func send(to output: @escaping Output) { processOutput.withLock { $0 = output } }

    private let subject: String
    private let output: (String) -> Void
    private let elapsed: () -> Duration
    private var due = ProgressLog.interval

    /// - Parameter subject: The beginning of each line, such as `checking tree.db`.
    package convenience init(_ subject: String) {
        let start = ContinuousClock.now
        let output = Self.processOutput.withLock { $0 }
        self.init(subject, elapsed: { ContinuousClock.now - start }, output: { output?($0) })
    }

    package init(_ subject: String, elapsed: @escaping () -> Duration, output: @escaping (String) -> Void) {
        self.subject = subject
        self.elapsed = elapsed
        self.output = output
    }

    /// A `ProgressReport`.
    package func report(_ stage: String, _ done: UInt64, _ total: UInt64?) {
        let now = elapsed()
        guard now >= due else { return }
        due = now + Self.interval
        let amount = if let total { ": \(done) of \(total)" } else { done > 0 ? ": \(done)" : "" }
        output("\(subject) for \(now.components.seconds) s; \(stage)\(amount)")
    }

    /// Reports the pages that `body` reads, because a single call into SQLite can take minutes.
    ///
    /// - Parameters:
    ///   - passes: How often `body` reads a typical file.
    ///   - reading: Counts for a bar that the caller shows when it chooses. By default, one is shown at once.
    package func countingReads<Value, Failure>(
        of connection: Connection, stage: String, passes: Int = 1, reading: ByteProgress.Reading? = nil,
        _ body: () throws(Failure) -> Value
    ) throws(Failure) -> Value {
        let label = stage + ", pages read"
        let bar: ByteProgress.Reading =
            reading ?? ByteProgress.Reading("checking, " + stage, of: connection.path, passes: passes)
        if reading == nil { bar.show() }
        let pageBytes: Int = (try? connection.pageBytes()) ?? 0
        var pages: UInt64 = 0
        let onRead = { (_: Int) in
            pages += 1
            bar.add(pageBytes)
            self.report(label, pages, nil)
        }
        return try connection.observingReads(onRead, during: body)
    }
}
