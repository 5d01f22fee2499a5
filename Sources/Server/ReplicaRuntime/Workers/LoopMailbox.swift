import Background
import Codec
import NIOConcurrencyHelpers
import NIOCore
import ReplicaCore
import StorageFiles

extension LoopMessage {
    /// The approximate cost of handling the message, in key changes.
    var weight: Int {
        guard case .applied(let batch) = self else { return 1 }
        return batch.results.reduce(1) { sum, result in
            if case .expired(let events) = result.outcome { sum + events.count } else { sum + 1 }
        }
    }
}

/// Carries messages from the worker threads to the replica's event loop, in order and with one wake-up per burst. A
/// long burst is spread over several event-loop ticks, so that sockets and timers are not starved.
///
/// The queue is bounded by its producers: applied results by what the loop has dispatched (`ApplyTracker`), and large
/// read results by `postWithBackpressure`.
final class LoopMailbox: Sendable {
    /// Large results that may be on their way to the connection loops. They count as queued until the last reference is
    /// released.
    final class Receipt: Sendable {
        private let mailbox: LoopMailbox
        private let bytes: Int

        fileprivate init(_ mailbox: LoopMailbox, bytes: Int) {
            self.mailbox = mailbox
            self.bytes = bytes
        }

        deinit {
            mailbox.bytes.withLockedValue { [bytes] in $0 -= bytes }
            mailbox.drained.notifyAll()
        }
    }

    private let queue: LoopQueue<(messages: ArraySlice<LoopMessage>, bytes: Int)>
    /// The sizes of the queued messages and of the receipts that exist.
    private let bytes = NIOLockedValueBox(0)
    /// Notified when `queuedBytes` falls.
    private let drained = Condition()
    private let deliver: @Sendable ([LoopMessage]) -> Void
    private let forward: @Sendable (Receipt) -> Void

    /// `deliver` and `forward` are called on the loop.
    init(
        loop: any EventLoop, deliver: @escaping @Sendable ([LoopMessage]) -> Void,
        forward: @escaping @Sendable (Receipt) -> Void = { _ in }
    ) throws(StorageError) {
        self.forward = forward
        self.deliver = deliver
        queue = try LoopQueue(to: loop)
        loop.execute { [self] in
            queue.start { [weak self] in
                self?.deliverSlice()
                return false
            }
        }
    }

    var queuedBytes: Int { bytes.withLockedValue { $0 } }

    /// Posts large results, blocking while too many bytes of them are queued.
    func postWithBackpressure(_ messages: [LoopMessage], bytes: Int) {
        waitForRoom()
        post(messages, bytes: bytes)
    }

    func waitForRoom() { drained.wait { queuedBytes <= LoopMailbox.maxQueuedBytes } }

    /// Counts large results that go straight to the connection loops.
    func makeReceipt(bytes: Int) -> Receipt {
        self.bytes.withLockedValue { $0 += bytes }
        return Receipt(self, bytes: bytes)
    }

    private static let maxQueuedBytes = 16 << 20

    func post(_ messages: [LoopMessage], bytes: Int = 0) {
        guard !messages.isEmpty else { return }
        if bytes > 0 { self.bytes.withLockedValue { $0 += bytes } }
        var start = 0
        var weight = 0
        for (end, message) in zip(1..., messages) {
            weight += message.weight
            guard weight >= Self.maxWeightPerTick || end == messages.count else { continue }
            queue.post((messages[start..<end], end == messages.count ? bytes : 0))
            start = end
            weight = 0
        }
    }

    private func deliverSlice() {
        var messages: [LoopMessage] = []
        var bytes: Int = 0
        var weight: Int = 0
        while weight < Self.maxWeightPerTick, let batch = queue.take() {
            // Usually the only batch, and a whole array, which is then not copied.
            if messages.isEmpty { messages = Array(batch.messages) } else { messages += batch.messages }
            bytes += batch.bytes
            for message in batch.messages { weight += message.weight }
        }
        deliver(messages)
        if bytes > 0 { forward(Receipt(self, bytes: bytes)) }
    }

    /// Takes a few milliseconds.
    private static let maxWeightPerTick = 500
}
