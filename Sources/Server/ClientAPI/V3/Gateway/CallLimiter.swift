import DequeModule
import NIOCore
import Synchronization

/// Limits the JSON calls in progress to `--max-concurrent-streams`. etcd's gateway sends them all over one gRPC connection, so
/// the limit covers all JSON clients together, and further calls wait. Confined to the event loop.
final class CallLimiter {
    /// The right to run one call. Releasing the object admits the next call.
    final class Slot {
        private let slots: CallSlots

        fileprivate init(of slots: CallSlots) { self.slots = slots }

        deinit { slots.release() }
    }

    private let limit: Int
    private let slots: CallSlots
    private let loop: any EventLoop
    /// Whether this loop waits for a slot. It asks for one at a time, so the loops take turns.
    private var isQueued = false
    /// A connection or stream has at most one waiting call, whose body the memory budget counts.
    private var waiting: Deque<(caller: V3Caller, start: () -> Void)> = []

    init(limit: Int, slots: CallSlots = CallSlots(), loop: any EventLoop) {
        (self.limit, self.slots, self.loop) = (limit, slots, loop)
    }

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
        let (limiter, loop) = (NIOLoopBound(self, eventLoop: loop), loop)
        while !isQueued, !waiting.isEmpty {
            // In a later tick: a call ends in the middle of its response.
            isQueued = !slots.acquire(limit: limit) { loop.execute { limiter.value.handleGrant() } }
            if !isQueued { startNextCall() }
        }
    }

    private func handleGrant() {
        isQueued = false
        startNextCall()
        startWaitingCalls()
    }

    /// Uses a slot that has been acquired.
    private func startNextCall() {
        guard let (caller, start) = waiting.popFirst() else { return slots.release() }
        caller.onCancel {}
        caller.slot = Slot(of: slots)
        start()
    }
}

/// The JSON calls in progress on all loops: a counting semaphore that does not block.
final class CallSlots: Sendable {
    private let state = Mutex<(running: Int, waiting: Deque<@Sendable () -> Void>)>((0, []))

    /// Returns false if no slot is free. `grant` is then called, on any thread, when the caller has been given one.
    func acquire(limit: Int, orLater grant: @escaping @Sendable () -> Void) -> Bool {
        state.withLock { state in
            let isFree = state.running < limit
            if isFree { state.running += 1 } else { state.waiting.append(grant) }
            return isFree
        }
    }

    func release() {
        let grant = state.withLock { state in
            if state.waiting.isEmpty { state.running -= 1 }
            return state.waiting.popFirst()
        }
        grant?()
    }
}
