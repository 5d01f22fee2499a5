import NIOCore
import Primitives

/// Round-robin scheduling of connections with many pipelined requests.
///
/// The work runs in bounded batches, between which the event loop polls its sockets. `execute` would not allow that:
/// its tasks, and the tasks that they submit, all run before the next poll.
///
/// Confined to the event loop.
final class FairScheduler {
    private let loop: any EventLoop
    private let waiting = WorkQueue<HTTP1Connection>()
    private var isScheduled = false

    /// The time one connection may run before it yields.
    static let timeSlice = TimeAmount.milliseconds(1)
    private static let maxRunTime = TimeAmount.milliseconds(5)
    /// Must exceed the duration of the other tasks of the tick, or the next batch would run in the same tick.
    private static let pause = TimeAmount.milliseconds(1)

    init(loop: any EventLoop) { self.loop = loop }

    /// Queues a connection. It must not be added again before it has been resumed.
    func add(_ connection: HTTP1Connection) {
        waiting.append(connection)
        scheduleRun()
    }

    private func scheduleRun() {
        if isScheduled { return }
        isScheduled = true
        loop.assumeIsolated().scheduleTask(in: Self.pause, run)
    }

    private func run() {
        let end = NIODeadline.now() + Self.maxRunTime
        while let connection = waiting.popFirst() {
            connection.resumeProcessing()
            if NIODeadline.now() >= end { break }
        }
        // Cleared only now, or the next batch would already be due when this one ends.
        isScheduled = false
        if !waiting.isEmpty { scheduleRun() }
    }
}
