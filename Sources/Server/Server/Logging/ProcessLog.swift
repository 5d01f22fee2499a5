import Glibc
import Logging
import Synchronization

/// Sets up, reopens and flushes the log outputs of the process.
package enum ProcessLog {
    private struct State {
        /// One writer per output, so that a stalled output does not delay the others.
        var writers: [LineWriter] = []
        /// The outputs that are files.
        var files: [(path: String, descriptor: Int32)] = []
    }

    private static let state = Mutex(State())

    /// Makes every `Logger` of the process write in the configured format. Call once, before the first logger is created and
    /// after signals are blocked, so that the writer threads inherit the mask.
    ///
    /// - Returns: An error message if a log file cannot be opened. The log then goes to the other outputs, or to standard error.
    package static func open(_ configuration: ServerConfiguration) -> String? {
        LogThreshold.current = configuration.logLevel.loggerLevel
        let format = configuration.logFormat
        var (new, openError) = (State(), String?.none)
        func write(to descriptor: Int32) {
            let writer = LineWriter(descriptor: descriptor) { dropped in
                format.bytesNow(
                    level: .warning, label: "etcdmain",
                    text: "\(dropped) log lines were dropped because the log output did not accept them")
            }
            new.writers.append(writer)
        }
        for output in configuration.logOutputs {
            switch output {
            case .standardError: write(to: STDERR_FILENO)
            case .standardOutput: write(to: STDOUT_FILENO)
            case .file(let path):
                let opened = append(to: path)
                if opened >= 0 {
                    new.files.append((path, opened))
                    write(to: opened)
                } else {
                    openError = failure(path)
                }
            }
        }
        if new.writers.isEmpty { write(to: STDERR_FILENO) }
        state.withLock { $0 = new }
        LoggingSystem.bootstrap { [writers = new.writers] in LineLogHandler(label: $0, format: format, writers: writers) }
        return openError
    }

    /// Reopens the log files by name, for log rotation.
    ///
    /// - Returns: An error message for each file that cannot be reopened. Those keep their old descriptor.
    package static func reopen() -> [String] {
        state.withLock(\.files).compactMap { file in
            let opened = append(to: file.path)
            guard opened >= 0 else { return failure(file.path) }
            defer { close(opened) }
            // The writer thread may be in the middle of a line. It keeps its descriptor number, which refers to the new file from
            // the next write on.
            guard dup2(opened, file.descriptor) >= 0, fcntl(file.descriptor, F_SETFD, FD_CLOEXEC) >= 0 else {
                return failure(file.path)
            }
            return nil
        }
    }

    private static func failure(_ path: String) -> String { "open \(path): \(String(cString: strerror(errno)).lowercased())" }

    private static func append(to path: String) -> Int32 { Glibc.open(path, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0o640) }

    /// Flushes the log before the process exits. A stalled output delays the exit by at most `milliseconds`.
    package static func flush(milliseconds: Int = 1000) {
        let end = ContinuousClock.now + .milliseconds(milliseconds)
        for writer in state.withLock(\.writers) {
            writer.flush(milliseconds: max(1, Int((end - .now) / .milliseconds(1))))
        }
    }
}
