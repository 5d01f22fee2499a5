import Glibc
import Synchronization

/// Shows the progress of this process's command on standard error, after each second without other output.
///
/// A thread of its own does the printing, because a single call into SQLite, such as a copy or an integrity check, can
/// take minutes. So a command that reports nothing still shows that it is running.
package enum ProgressPrinter {
    /// Nil unless progress is shown. The lock also keeps it away from other output.
    private static let line = Mutex<ProgressLine?>(nil)
    private static let hasThread = Atomic(false)
    /// The width of a terminal that does not know its own.
    private static let defaultColumns = 80

    /// - Parameter isForced: Whether to print although standard error is not a terminal.
    package static func start(_ stage: String, isForced: Bool = false) {
        guard isForced || isatty(STDERR_FILENO) != 0 else { return }
        line.withLock { $0 = $0 ?? ProgressLine(stage) }
        report(stage)
        guard !hasThread.exchange(true, ordering: .relaxed) else { return }
        var thread = pthread_t()
        if pthread_create(&thread, nil, { _ in ProgressPrinter.tickForever() }, nil) == 0 { pthread_detach(thread) }
    }

    package static func stop() {
        line.withLock {
            show($0?.erase())
            $0 = nil
        }
    }

    /// Whether a command should spend time on finding a total.
    package static var isShown: Bool { line.withLock { $0 != nil } }

    /// Has no effect before `start`.
    @Sendable package static func report(_ stage: String, _ done: UInt64 = 0, _ total: UInt64? = nil) {
        line.withLock { $0?.progress = Progress(stage: stage, done: { done }, total: total) }
    }

    package static func reportBytes(_ stage: String, _ bytes: UInt64, of total: UInt64?) {
        line.withLock { $0?.progress = Progress(stage: stage, done: { bytes }, total: total, isInBytes: true) }
    }

    package static func reportKeys(_ stage: String, _ keys: UInt64, of total: UInt64?, bytes: UInt64) {
        line.withLock { $0?.progress = Progress(stage: stage, done: { keys }, total: total, bytes: bytes) }
    }

    /// Shows a stage whose bytes are read off by the printing thread.
    @Sendable package static func follow(_ stage: String, totalBytes: Int, done: @escaping @Sendable () -> Int) {
        line.withLock {
            $0?.progress = Progress(
                stage: stage, done: { UInt64(clamping: done()) }, total: UInt64(clamping: totalBytes), isInBytes: true)
        }
    }

    /// Like `Descriptor.write`, but removes the progress first. All text for the standard streams must pass through
    /// here.
    package static func write(_ bytes: [UInt8], to descriptor: Int32) -> Int32 {
        let code = line.withLock { line -> Int32? in
            // Output to a file is not in the way. A pipe may lead to the terminal, or to a pager that has the whole
            // screen.
            guard line != nil, !bytes.isEmpty, lseek(descriptor, 0, SEEK_CUR) < 0 else { return nil }
            show(line?.erase())
            line?.noteOutput(endsLine: bytes.last == UInt8(ascii: "\n"))
            return Descriptor.write(bytes, to: descriptor)
        }
        return code ?? Descriptor.write(bytes, to: descriptor)
    }

    /// Lets progress continue after a question, whose line the user has ended.
    package static func noteAnswer() { line.withLock { $0?.noteOutput(endsLine: true) } }

    private static func tickForever() -> Never {
        let start = ContinuousClock.now
        while true {
            sleep(1)
            line.withLock {
                show($0?.tick(seconds: (ContinuousClock.now - start).components.seconds, columns: columns))
            }
        }
    }

    /// Nil if standard error is not a terminal.
    private static var columns: Int? {
        var size = winsize()
        guard ioctl(STDERR_FILENO, UInt(TIOCGWINSZ), &size) == 0 else { return nil }
        return size.ws_col == 0 ? defaultColumns : Int(size.ws_col)
    }

    private static func show(_ text: String?) { _ = Descriptor.write(Array((text ?? "").utf8), to: STDERR_FILENO) }
}
