import NIOCore
import Synchronization

/// The `/metrics` handlers of all loops that serve clients, so that each can report the member's totals.
package final class PrometheusHandlers: Sendable {
    private let loopCount: Int
    private let handlers = Mutex<[NIOLoopBound<PrometheusHandler>]>([])

    package init(loopCount: Int = 1) { self.loopCount = loopCount }

    /// Called on the handler's loop.
    func add(_ handler: PrometheusHandler, of loop: any EventLoop) {
        guard loopCount > 1 else { return }
        let bound = NIOLoopBound(handler, eventLoop: loop)
        handlers.withLock { $0.append(bound) }
    }

    /// Nil if there is only one loop.
    var firstHandler: NIOLoopBound<PrometheusHandler>? { handlers.withLock { $0.first } }

    /// Sums the metrics of the loops other than `loop`, on which the future completes.
    func metrics(ofLoopsOtherThan loop: any EventLoop) -> EventLoopFuture<LoopMetrics> {
        let parts = handlers.withLock { $0 }.filter { $0.eventLoop !== loop }.map { handler in
            handler.eventLoop.submit { handler.value.ownMetrics }
        }
        return EventLoopFuture.reduce(into: LoopMetrics(), parts, on: loop) { $0.add($1) }
    }
}
