import Codec
import NIOCore
import ReplicaCore

/// The system's clocks and the timers of an event loop. Confined to that loop, except for the clocks.
final class LoopTimers: ReplicaTimers {
    private let loop: any EventLoop

    init(_ loop: any EventLoop) { self.loop = loop }

    var monotonic: MonotonicTime { WallClock.monotonic }
    var bootTime: Int64 { WallClock.bootTime }
    var systemTime: Int64 { WallClock.systemTime }

    func execute(_ body: @escaping () -> Void) { loop.assumeIsolated().execute(body) }

    func schedule(after nanoseconds: Int64, _ body: @escaping () -> Void) -> any Cancellable {
        loop.assumeIsolated().scheduleTask(in: .nanoseconds(nanoseconds), body)
    }
}

extension Scheduled: Cancellable {}
