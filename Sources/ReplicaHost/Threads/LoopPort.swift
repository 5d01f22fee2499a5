import Access
import Keyspace
import NIOCore
import Raft
import Replica
import Revisions
import Storage
import Synchronization
import Wire

/// What the threads tell the loop.
enum LoopMessage: Sendable {
    /// The last of `requests` persist requests that shared a commit.
    case persisted(PersistTicket, requests: Int, bytes: Int)
    case applied(AppliedBatch)
    case read(number: UInt64, ReadResult)
    case revisionRead(number: UInt64, RevisionResult<OperationResult>)
    /// The changes that a question wanted, and the revision behind those that were looked at.
    case changes(RevisionWatchDesk.Question, [RevisionEvent], next: Int64)
    case leaseKeys(lease: Int64, [[UInt8]])
    case watch(WatchToken, TreePath, EntryApplier.Past, index: UInt64)
    /// Too many look into the past.
    case watchRefused(WatchToken, TreePath)
    /// About so many nodes expire up to there.
    case expirySlice(Int64)
    case treeDurable(Index, isAtRest: Bool = false)
    /// Entries up to here are gone from the log.
    case logWasCut(LogPosition)
    /// The free space of the disk has changed.
    case spaceBudget(SpaceBudget)
    /// A file cannot be written, or can be again.
    case hindered(WrittenFile, Hindrance?)
    case commitTook(nanoseconds: UInt64, isLog: Bool)
    case flushed
    case digests([StateDigest])
    /// A snapshot has taken the place of log and tree.
    case installed(InstalledTree)
}

/// What the loop must know of a tree that came as a snapshot.
struct InstalledTree: Sendable {
    var position: LogPosition
    /// Nanoseconds since 1970 UTC.
    var newestTime: Int64
    var keysIndex: UInt64
    var earliestExpiration: Int64?
    var members: [Member]
    var clusterVersion: String
    var access: AccessState
    var revisions: (current: Int64, compacted: Int64)
    var leases: [(id: Int64, seconds: Int64)]
    var leaseCheckpoint: LeaseCheckpoint
}

enum WrittenFile: Sendable { case log, tree }

/// What came of one entry. Not a tuple, as in `Reply`.
struct AppliedRequest: Sendable {
    let request: UInt64
    /// Nil for entries that are not changes of keys.
    let operation: Command.Operation?
    let outcome: AppliedOutcome
}

/// Results of one burst of the apply thread, in order.
struct AppliedBatch: Sendable {
    var upTo: LogPosition
    /// Of the newest entry; nanoseconds since 1970 UTC.
    var newestTime: Int64
    var keysIndex: UInt64
    /// What applying all of it took.
    var nanoseconds: UInt64
    var results: [AppliedRequest]
    var earliestExpiration: Int64?
    var revisions: (current: Int64, compacted: Int64)
    /// All members, when one of the entries changed them.
    var members: [Member]?
    /// Users and roles, when one of the entries changed them.
    var access: AccessState?
}

extension LoopMessage {
    /// How much work it makes, roughly in changes of keys.
    var weight: Int {
        guard case .applied(let batch) = self else { return 1 }
        return batch.results.reduce(1) { sum, result in
            if case .expired(let events) = result.outcome { sum + events.count } else { sum + 1 }
        }
    }
}

/// Carries messages from the threads to the replica's loop: in order, and with one wake-up a burst. A long burst comes in several turns of the
/// loop, so that sockets and timers have theirs.
///
/// What may wait is bounded by what the loop has asked for: what is applied by what it handed on (`Line`), and large readings
/// by the apply thread, which looks at `bytesWaiting` before it makes another.
final class LoopPort: Sendable {
    private struct Waiting {
        var messages: [LoopMessage] = []
        /// Of those that were posted with their size, until none is left.
        var bytes = 0
        /// The loop has been woken and will look again: whoever posts meanwhile need not wake it.
        var isLoopAwake = false

        /// What there is time for in one turn; at least one.
        mutating func takeSome() -> [LoopMessage] {
            var room = LoopPort.weightInATurn
            let rest = messages.firstIndex { message in
                room -= message.weight
                return room < 0
            }
            var some: [LoopMessage] = []
            guard let rest else {
                swap(&some, &messages)
                return some
            }
            some = Array(messages[..<max(1, rest)])
            messages.removeFirst(some.count)
            return some
        }
    }

    private let waiting = Mutex(Waiting())
    private let loop: any EventLoop
    private let deliver: @Sendable ([LoopMessage]) -> Void

    /// `deliver` is called on the loop.
    init(loop: any EventLoop, deliver: @escaping @Sendable ([LoopMessage]) -> Void) {
        self.loop = loop
        self.deliver = deliver
    }

    var bytesWaiting: Int { waiting.withLock { $0.bytes } }

    /// For large readings: waits while the loop has too much of them.
    func postInTurn(_ messages: [LoopMessage], bytes: Int) {
        while bytesWaiting > LoopPort.bytesReadMax { sleepAMillisecond() }
        post(messages, bytes: bytes)
    }

    private static let bytesReadMax = 16 << 20

    func post(_ messages: [LoopMessage], bytes: Int = 0) {
        guard !messages.isEmpty else { return }
        let isAsleep = waiting.withLock { waiting in
            waiting.messages.append(contentsOf: messages)
            waiting.bytes += bytes
            defer { waiting.isLoopAwake = true }
            return !waiting.isLoopAwake
        }
        if isAsleep { loop.execute { self.deliverSome() } }
    }

    private func deliverSome() {
        deliver(waiting.withLock { $0.takeSome() })
        let isMore = waiting.withLock { waiting in
            waiting.isLoopAwake = !waiting.messages.isEmpty
            if !waiting.isLoopAwake { waiting.bytes = 0 }
            return waiting.isLoopAwake
        }
        if isMore { loop.execute { self.deliverSome() } }
    }

    /// A few milliseconds.
    fileprivate static let weightInATurn = 2000
}
