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

    /// One loop's last reading of its CPU clock. Confined to that loop.
    private final class Reading {
        let loop: String
        var time = NIODeadline.now()
        var cpuTime = WallClock.threadCPUTime

        init(loop: String) { self.loop = loop }
    }

    /// `nonisolated(unsafe)`: each thread sees only its own value.
    private nonisolated(unsafe) let reading = ThreadSpecificVariable<Reading>()
    /// For each loop, the turns within the window that no later one has reached, and therefore the longest first.
    private let records = NIOLockedValueBox<[String: [Turn]]>([:])

    private static let window = TimeAmount.seconds(60)
    /// Reading the CPU clock is a system call, so turns within this time count as one.
    private static let resolution = TimeAmount.milliseconds(1)

    package init() {}

    /// Called on a loop whose group has this delegate.
    package func measureCurrentLoop(as name: String) {
        reading.currentValue = Reading(loop: name)
        record(0, of: name, at: .now())
    }

    package func processedTick(info: NIOEventLoopTickInfo) {
        guard let last = reading.currentValue, info.endTime - last.time >= Self.resolution else { return }
        let cpuTime = WallClock.threadCPUTime
        record(cpuTime - last.cpuTime, of: last.loop, at: info.endTime)
        last.time = info.endTime
        last.cpuTime = cpuTime
    }

    func record(_ nanoseconds: Int64, of loop: String, at now: NIODeadline) {
        records.withLockedValue { Self.add(nanoseconds, at: now, to: &$0[loop, default: []]) }
    }

    private static func add(_ nanoseconds: Int64, at now: NIODeadline, to turns: inout [Turn]) {
        turns.removeAll { $0.nanoseconds <= nanoseconds || now - $0.end > window }
        turns.append((now, nanoseconds))
    }

    func write(into page: inout ByteBuffer) {
        let longest = records.withLockedValue {
            $0.map { ("loop", $0.key, "\(Double($0.value[0].nanoseconds) / 1e9)") }
        }
        page.writeMetric(
            "etclite_loop_longest_turn_seconds", .gauge, longest.sorted { $0.1 < $1.1 },
            help:
                "Most CPU time in seconds that an event loop has spent between two polls of its sockets in the last minute."
        )
    }
}
