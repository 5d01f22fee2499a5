import Dispatch
import Glibc

/// Turns SIGINT and SIGTERM into an event that tasks can wait for.
///
/// The signal handler writes to a pipe that is never read. The pipe therefore stays readable, and a signal that arrives
/// between two waits ends the second one.
enum Interrupt {
    /// Nil if the process has no free descriptors. The signals then keep their default action.
    private static let ends: (read: Int32, write: Int32)? = {
        var ends: [Int32] = [-1, -1]
        guard pipe(&ends) == 0 else { return nil }
        // The handler must not block on a full pipe.
        _ = fcntl(ends[1], F_SETFL, O_NONBLOCK)
        return (ends[0], ends[1])
    }()

    /// Waits for a signal or for the task's cancellation. From the first call on, the signals no longer terminate the
    /// process.
    @Sendable static func wait() async {
        let (events, continuation) = AsyncStream.makeStream(of: Void.self)
        // This access initializes `ends` before a signal handler can read it.
        let source = ends.map { DispatchSource.makeReadSource(fileDescriptor: $0.read, queue: .global()) }
        defer { source?.cancel() }
        if let source {
            for number in [SIGINT, SIGTERM] { signal(number) { _ in Interrupt.record() } }
            source.setEventHandler { continuation.finish() }
            source.activate()
        }
        for await _ in events {}
    }

    /// Runs in the signal handler, so it may call only async-signal-safe functions.
    private static func record() {
        let savedErrno = errno
        var byte: UInt8 = 0
        if let ends { _ = write(ends.write, &byte, 1) }
        errno = savedErrno
    }
}
