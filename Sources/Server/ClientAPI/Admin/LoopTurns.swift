import HTTPTransport
import NIOConcurrencyHelpers
import NIOCore
import NIOPosix
import ReplicaRuntime

/// Measures the longest turn of each event loop: the CPU time that its thread spends between two polls of its sockets.
///
/// SwiftNIO's own duration of a tick leaves out the socket handlers, and includes the time in which the thread had no
/// core.
package final class LoopTurns: NIOEventLoopMetricsDelegate {
    private typealias Turn = (end: NIODeadline, nanoseconds: Int64)

    /// One loop's turns within the window that no later one has reached, and therefore the longest first.
    private typealias Turns = NIOLockedValueBox<[Turn]>

    /// One loop's last reading of its CPU clock. Confined to that loop.
    private final class Reading {
        let turns = Turns([(.now(), 0)])
        var time = NIODeadline.now()
        var cpuTime = WallClock.threadCPUTime
    }

    /// `nonisolated(unsafe)`: each thread sees only its own value.
    private nonisolated(unsafe) let reading = ThreadSpecificVariable<Reading>()
    private let loops = NIOLockedValueBox<[String: Turns]>([:])

    private static let window = TimeAmount.seconds(60)
    /// Reading the CPU clock is a system call, so turns within this time count as one.
    private static let resolution = TimeAmount.milliseconds(1)

    package init() {}

    /// Called on a loop whose group has this delegate.
    package func measureCurrentLoop(as name: String) {
        let first = Reading()
        reading.currentValue = first
        loops.withLockedValue { $0[name] = first.turns }
    }

    package func processedTick(info: NIOEventLoopTickInfo) {
        let now = info.endTime
        guard let last = reading.currentValue, now - last.time >= Self.resolution else { return }
        let cpuTime = WallClock.threadCPUTime
        let nanoseconds = cpuTime - exchange(&last.cpuTime, with: cpuTime)
        last.time = now
        last.turns.withLockedValue { turns in
            while let shorter = turns.last, shorter.nanoseconds <= nanoseconds { turns.removeLast() }
            turns.append((now, nanoseconds))
            while now - turns[0].end > Self.window { turns.removeFirst() }
        }
    }

    func write(into page: inout ByteBuffer) {
        let longest = loops.withLockedValue { $0 }.map { name, turns in
            ("loop", name, "\(Double(turns.withLockedValue { $0[0].nanoseconds }) / 1e9)")
        }
        page.writeMetric(
            "etclite_loop_longest_turn_seconds", .gauge, longest.sorted { $0.1 < $1.1 },
            help:
                "Most CPU time in seconds that an event loop has spent between two polls of its sockets in the last minute."
        )
    }
}
