import Glibc
import GoCompat
import Logging
import Synchronization

/// Sets up, reopens and flushes the log outputs of the process.
package enum ProcessLog {
    private struct State {
        /// One writer per output, so that a stalled output does not delay the others.
        var writers: [LineWriter] = []
        var journal: LineWriter?
        var files: [LogFile] = []
    }

    private static let state = Mutex(State())

    /// Makes every `Logger` of the process write in the configured format. Call once, before the first logger is
    /// created and after signals are blocked, so that the writer threads inherit the mask.
    ///
    /// - Returns: An error message if a log file cannot be opened. The log then goes to the other outputs, or to
    ///   standard error.
    package static func open(_ configuration: ServerConfiguration) -> String? {
        LogThreshold.current = configuration.logLevel
        let format = configuration.logFormat
        var new = State()
        var openError = String?.none
        let dropReport: LineWriter.DropReporter = {
            let text = "\($0) log lines were dropped because the log output did not accept them"
            return format.bytes(level: .warning, label: "etcdmain", ZapEntry(text))
        }
        for output in configuration.logOutputs {
            switch output {
            case .standardError: new.writers.append(LineWriter(descriptor: STDERR_FILENO, dropReport: dropReport))
            case .standardOutput: new.writers.append(LineWriter(descriptor: STDOUT_FILENO, dropReport: dropReport))
            case .journal:
                if let socket = Journal.connect() {
                    new.journal = LineWriter(descriptor: socket) { Journal.datagram(dropReport($0), level: .warning) }
                } else if !configuration.logOutputs.contains(.standardError) {
                    new.writers.append(LineWriter(descriptor: STDERR_FILENO, dropReport: dropReport))
                }
            case .file(let path):
                do {
                    let file = try LogFile(path: path, rotation: configuration.logRotation)
                    new.files.append(file)
                    new.writers.append(
                        LineWriter(
                            descriptor: file.descriptor, willWrite: { file.rotateIfFull(adding: $0) },
                            dropReport: dropReport))
                } catch {
                    openError = error.reason
                }
            }
        }
        if new.writers.isEmpty, new.journal == nil {
            new.writers.append(LineWriter(descriptor: STDERR_FILENO, dropReport: dropReport))
        }
        state.withLock { $0 = new }
        LoggingSystem.bootstrap { [new] in
            LineLogHandler(label: $0, format: format, writers: new.writers, journal: new.journal)
        }
        return openError
    }

    /// Reopens the log files by name, after another program has rotated them.
    ///
    /// - Returns: An error message for each file that cannot be reopened. Those keep their old descriptor.
    package static func reopen() -> [String] {
        state.withLock(\.files).compactMap { file in
            do throws(StartupError) {
                try file.reopen()
                return nil
            } catch {
                return error.reason
            }
        }
    }

    /// Flushes the log before the process exits. A stalled output delays the exit by at most `milliseconds`.
    package static func flush(milliseconds: Int = 1000) {
        let end = ContinuousClock.now + .milliseconds(milliseconds)
        for writer in state.withLock({ $0.writers + [$0.journal].compactMap(\.self) }) {
            writer.flush(milliseconds: max(1, Int((end - .now) / .milliseconds(1))))
        }
    }
}
