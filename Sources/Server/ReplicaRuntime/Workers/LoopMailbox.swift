import Background
import Codec
import NIOConcurrencyHelpers
import NIOCore
import ReplicaCore

extension LoopMessage {
    /// The approximate cost of handling the message, in key changes.
    var weight: Int {
        guard case .applied(let batch) = self else { return 1 }
        return batch.results.reduce(1) { sum, result in
            if case .expired(let events) = result.outcome { sum + events.count } else { sum + 1 }
        }
    }
}

/// Carries messages from the worker threads to the replica's event loop, in order and with one wake-up per burst. A long burst is
/// spread over several event-loop ticks, so that sockets and timers are not starved.
///
/// The queue is bounded by its producers: applied results by what the loop has dispatched (`ApplyPipeline`), and large read
/// results by `postWithBackpressure`.
final class LoopMailbox: Sendable {
    /// Large results that the loop has handled, and may have passed on to the connection loops. They count as queued until the
    /// last reference is released.
    final class Receipt: Sendable {
        private let mailbox: LoopMailbox
        private let bytes: Int

        fileprivate init(_ mailbox: LoopMailbox, bytes: Int) {
            self.mailbox = mailbox
            self.bytes = bytes
        }

        deinit {
            mailbox.state.withLockedValue { [bytes] in $0.forwardedBytes -= bytes }
            mailbox.drained.notifyAll()
        }
    }

    private struct State {
        var messages: [LoopMessage] = []
        /// The total of the sizes passed to `post`. Reset when the queue is empty.
        var bytes = 0
        /// The total of the receipts that exist.
        var forwardedBytes = 0
        /// Whether a delivery task is scheduled or running, so that a producer need not wake the loop.
        var isLoopAwake = false

        /// Removes the messages for one event-loop tick; at least one.
        mutating func takeBatch() -> [LoopMessage] {
            var budget = LoopMailbox.maxWeightPerTick
            let rest = messages.firstIndex { message in
                budget -= message.weight
                return budget < 0
            }
            var batch: [LoopMessage] = []
            guard let rest else {
                swap(&batch, &messages)
                return batch
            }
            batch = Array(messages[..<max(1, rest)])
            messages.removeFirst(batch.count)
            return batch
        }
    }

    private let state = NIOLockedValueBox(State())
    /// Notified when `queuedBytes` falls.
    private let drained = Condition()
    private let loop: any EventLoop
    private let deliver: @Sendable ([LoopMessage]) -> Void
    private let forward: @Sendable (Receipt) -> Void

    /// `deliver` and `forward` are called on the loop.
    init(
        loop: any EventLoop, deliver: @escaping @Sendable ([LoopMessage]) -> Void,
        forward: @escaping @Sendable (Receipt) -> Void = { _ in }
    ) {
        self.forward = forward
        self.loop = loop
        self.deliver = deliver
    }

    var queuedBytes: Int { state.withLockedValue { $0.bytes + $0.forwardedBytes } }

    /// Posts large results, blocking while too many bytes of them are queued.
    func postWithBackpressure(_ messages: [LoopMessage], bytes: Int) {
        drained.wait { queuedBytes <= LoopMailbox.maxQueuedBytes }
        post(messages, bytes: bytes)
    }

    private static let maxQueuedBytes = 16 << 20

    func post(_ messages: [LoopMessage], bytes: Int = 0) {
        guard !messages.isEmpty else { return }
        let isAsleep = state.withLockedValue { state in
            state.messages.append(contentsOf: messages)
            state.bytes += bytes
            defer { state.isLoopAwake = true }
            return !state.isLoopAwake
        }
        if isAsleep { loop.execute { self.deliverBatch() } }
    }

    private func deliverBatch() {
        deliver(state.withLockedValue { $0.takeBatch() })
        let (hasMore, releasedBytes) = state.withLockedValue { state -> (Bool, Int) in
            state.isLoopAwake = !state.messages.isEmpty
            if state.isLoopAwake { return (true, 0) }
            state.forwardedBytes += state.bytes
            defer { state.bytes = 0 }
            return (false, state.bytes)
        }
        if releasedBytes > 0 { forward(Receipt(self, bytes: releasedBytes)) }
        if hasMore { loop.execute { self.deliverBatch() } }
    }

    /// Takes a few milliseconds.
    fileprivate static let maxWeightPerTick = 2000
}
