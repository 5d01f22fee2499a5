import Background
import NIOCore
import ReplicaCore
import Synchronization

/// The state of the client API that must be one for the whole member, however many event loops serve clients.
/// docs/architecture/threads.md lists what each loop has for itself.
package final class SharedClientState: Sendable {
    let grantedClaims = GrantedClaims()
    /// The number of loops that serve clients.
    let loopCount: Int
    /// Password hashing never uses more than one core.
    let passwords = FairSemaphore(limit: 1)
    let tokens: FairSemaphore
    /// Queries of the history and of `du`.
    let queries = FairSemaphore(limit: 2, reserve: 2)
    let hashes = FairSemaphore(limit: 4, reserve: 4)
    let traffic = TrafficMonitor()
    /// etcd's gateway sends all JSON calls over one gRPC connection, so `--max-concurrent-streams` covers them together.
    let jsonCalls: FairSemaphore?
    let slowRequestLines = Mutex(LogLineBudget())
    private let handlers = Mutex<[NIOLoopBound<PrometheusHandler>]>([])

    package init(loopCount: Int = 1, maxJSONCalls: Int? = nil) {
        self.loopCount = loopCount
        tokens = FairSemaphore(limit: 2 * loopCount)
        jsonCalls = maxJSONCalls.map { FairSemaphore(limit: $0) }
    }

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
