import DequeModule
import NIOCore

/// Limits the JSON calls in progress to `--max-concurrent-streams`. etcd's gateway sends them all over one gRPC connection, so
/// the limit covers all JSON clients together, and further calls wait. Confined to the event loop.
final class CallLimiter {
    /// The right to run one call. Releasing the object admits the next call.
    final class Slot {
        private let limiter: CallLimiter

        fileprivate init(_ limiter: CallLimiter) {
            self.limiter = limiter
            limiter.running += 1
        }

        deinit { limiter.release() }
    }

    private let limit: Int
    private let loop: any EventLoop
    private var running = 0
    /// A connection or stream has at most one waiting call, whose body the memory budget counts.
    private var waiting: Deque<(caller: V3Caller, start: () -> Void)> = []

    init(limit: Int, loop: any EventLoop) { (self.limit, self.loop) = (limit, loop) }

    /// Gives `caller` a slot and calls `start`, now or when it is its turn; never if the caller cancels first.
    ///
    /// - Returns: False if the call has to wait.
    func admit(_ caller: V3Caller, _ start: @escaping () -> Void) -> Bool {
        waiting.append((caller, start))
        caller.onCancel { [weak self, weak caller] in self?.waiting.removeAll { $0.caller === caller } }
        startWaitingCalls()
        return waiting.isEmpty
    }

    private func startWaitingCalls() {
        while running < limit, let (caller, start) = waiting.popFirst() {
            caller.onCancel {}
            caller.slot = Slot(self)
            start()
        }
    }

    private func release() {
        running -= 1
        guard !waiting.isEmpty else { return }
        // Defer to a later tick: a call ends in the middle of its response.
        let limiter = NIOLoopBound(self, eventLoop: loop)
        loop.execute { limiter.value.startWaitingCalls() }
    }
}
