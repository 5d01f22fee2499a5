import Auth
import Codec
import MVCC
import NIOCore
import Raft
import ReplicaCore
import Storage
import Synchronization
import V2Store

/// A message from a worker thread to the event loop.
enum LoopMessage: Sendable {
    /// The ticket of the last of `requests` persist requests that shared a commit.
    case persisted(PersistTicket, requests: Int, bytes: Int)
    case applied(AppliedBatch)
    case read(number: UInt64, ReadResult)
    case v3Read(number: UInt64, MVCCResult<OperationResult>)
    /// The events found by a history query, and the first revision that was not scanned.
    case changes(V3WatchHub.HistoryQuery, [MVCCEvent], next: Int64)
    case leaseKeys(lease: Int64, [[UInt8]])
    case watch(WatchToken, TreePath, StateMachine.HistoryLookup, index: UInt64)
    /// The history lookup of a v2 watch was rejected because too many are queued.
    case watchRefused(WatchToken, TreePath)
    /// The time up to which one slice of nodes expires.
    case expirySlice(Int64)
    case stateDurable(Index, isIdle: Bool = false)
    /// The log has been compacted up to this position.
    case logCompacted(LogPosition)
    /// The free space of the disk has changed.
    case spaceBudget(SpaceBudget)
    /// Writes to a file are stalled, or the stall has ended (nil).
    case writeStalled(WrittenFile, WriteStall?)
    case commitDuration(nanoseconds: UInt64, isLog: Bool)
    case flushed
    case digests([StateDigest])
    /// A snapshot has replaced the log and the state.
    case installed(InstalledSnapshot)
}

/// The parts of an installed snapshot's state that the event loop needs.
struct InstalledSnapshot: Sendable {
    var position: LogPosition
    /// Nanoseconds since 1970 UTC.
    var newestTime: Int64
    var keysIndex: UInt64
    var earliestExpiration: Int64?
    var members: [Member]
    var clusterVersion: String
    var authStore: V2AuthStore
    var revisions: (current: Int64, compacted: Int64)
    var leases: [(id: Int64, seconds: Int64)]
    var leaseCheckpoint: LeaseCheckpoint
}

/// One of the member's two database files.
enum WrittenFile: Sendable { case log, state }

/// The result of one applied entry. Not a tuple, for the same reason as `Reply`.
struct AppliedRequest: Sendable {
    let request: UInt64
    /// Nil for entries that are not changes of keys.
    let operation: Command.Operation?
    let outcome: AppliedOutcome
}

/// The results of consecutive applied entries, in order.
struct AppliedBatch: Sendable {
    var upTo: LogPosition
    /// The time of the newest entry, in nanoseconds since 1970 UTC.
    var newestTime: Int64
    var keysIndex: UInt64
    /// The time taken to apply the batch.
    var nanoseconds: UInt64
    var results: [AppliedRequest]
    var earliestExpiration: Int64?
    var revisions: (current: Int64, compacted: Int64)
    /// All members, if an entry changed them.
    var members: [Member]?
    /// The users and roles, if an entry changed them.
    var authStore: V2AuthStore?
}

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
    private struct State {
        var messages: [LoopMessage] = []
        /// The total of the sizes passed to `post`. Reset when the queue is empty.
        var bytes = 0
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

    private let state = Mutex(State())
    /// Notified when `State.bytes` falls below the limit.
    private let drained = Condition()
    private let loop: any EventLoop
    private let deliver: @Sendable ([LoopMessage]) -> Void

    /// `deliver` is called on the loop.
    init(loop: any EventLoop, deliver: @escaping @Sendable ([LoopMessage]) -> Void) {
        self.loop = loop
        self.deliver = deliver
    }

    var queuedBytes: Int { state.withLock { $0.bytes } }

    /// Posts large results, blocking while too many bytes of them are queued.
    func postWithBackpressure(_ messages: [LoopMessage], bytes: Int) {
        drained.wait { queuedBytes <= LoopMailbox.maxQueuedBytes }
        post(messages, bytes: bytes)
    }

    private static let maxQueuedBytes = 16 << 20

    func post(_ messages: [LoopMessage], bytes: Int = 0) {
        guard !messages.isEmpty else { return }
        let isAsleep = state.withLock { state in
            state.messages.append(contentsOf: messages)
            state.bytes += bytes
            defer { state.isLoopAwake = true }
            return !state.isLoopAwake
        }
        if isAsleep { loop.execute { self.deliverBatch() } }
    }

    private func deliverBatch() {
        deliver(state.withLock { $0.takeBatch() })
        let (hasMore, releasedBytes) = state.withLock { state -> (Bool, Int) in
            state.isLoopAwake = !state.messages.isEmpty
            if state.isLoopAwake { return (true, 0) }
            defer { state.bytes = 0 }
            return (false, state.bytes)
        }
        if releasedBytes > LoopMailbox.maxQueuedBytes { drained.notifyAll() }
        if hasMore { loop.execute { self.deliverBatch() } }
    }

    /// Takes a few milliseconds.
    fileprivate static let maxWeightPerTick = 2000
}
