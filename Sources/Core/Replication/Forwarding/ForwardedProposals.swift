import Codec
import Raft

/// Tracks the proposals of local clients until they are applied, so that a leader change neither loses nor duplicates
/// any.
///
/// ```
///                        ┌───── sent ──────┐    forwarded to the leader: `SentProposals`
///   client ──> waiting ──┤                 ├──> applied
///                 ^      └─── appended ────┘    in the local log, as leader: `AppendedProposals`
///                 └──────────────┴─ lost: certain never to be committed
/// ```
///
/// A proposal is in exactly one of the states waiting, sent and appended. It returns to waiting only when the earlier
/// attempt can no longer be committed; the two types named above explain how they detect this. An abandoned proposal is
/// not proposed (again), but an attempt that is already in flight may still commit.
struct ForwardedProposals: Sendable {
    private(set) var waiting = Queue<EntryPayload>()
    private var waitingBytes = 0
    var sent: SentProposals
    private var appended = AppendedProposals()
    /// Waiting or appended requests that no client is waiting for any more.
    private var abandoned: Set<UInt64> = []
    private let settings: ReplicaSettings

    init(incarnation: UInt64, settings: ReplicaSettings) {
        sent = SentProposals(incarnation: incarnation, settings: settings)
        self.settings = settings
    }

    /// The size of the waiting and sent proposals.
    var bytes: Int { waitingBytes + sent.bytes }
    var hasCapacity: Bool {
        bytes < settings.maxForwardBytes && waiting.count + sent.count < settings.maxForwardEntries
    }

    // MARK: Waiting

    mutating func enqueue(_ payloads: [EntryPayload]) {
        for payload in payloads { waitingBytes += payload.size }
        waiting.append(contentsOf: payloads)
    }

    /// Returns proposals to the front of the queue, because they were lost, or were dequeued but neither sent nor
    /// appended.
    mutating func requeue(_ payloads: [EntryPayload]) {
        let wanted = payloads.filter { abandoned.remove($0.request) == nil }
        for payload in wanted { waitingBytes += payload.size }
        waiting.prepend(wanted)
    }

    /// Dequeues the oldest proposals that fit into one message. A membership change is always dequeued alone.
    mutating func dequeueBatch() -> [EntryPayload] {
        var batch: [EntryPayload] = []
        var remainingBytes = settings.maxMessageBytes
        var scanned = 0
        while scanned < waiting.count {
            let payload = waiting[scanned]
            let isChange = payload.kind == EntryKind.membership.rawValue
            guard
                batch.isEmpty
                    || (payload.size <= remainingBytes && batch.count < settings.maxMessageEntries && !isChange)
            else { break }
            scanned += 1
            waitingBytes -= payload.size
            if !abandoned.isEmpty, abandoned.remove(payload.request) != nil { continue }
            remainingBytes -= payload.size
            batch.append(payload)
            if isChange { break }
        }
        waiting.removeFirst(scanned)
        forgetAbandoned()
        return batch
    }

    // MARK: Appended and sent

    /// Records that this member, as the leader of `term`, appended the payloads starting at index `first`.
    mutating func recordAppended(_ payloads: [EntryPayload], at first: Index, term: Term) {
        appended.add(payloads, at: first, term: term)
    }

    /// Returns the messages that the window allows to be sent to the leader of `term` now.
    mutating func forward(from: MemberID, to leader: MemberID, term: Term, at now: UInt64) -> [PeerMessage] {
        sent.enterTerm(term)
        var messages: [PeerMessage] = []
        while !waiting.isEmpty, sent.mayAdd {
            let payloads = dequeueBatch()
            if payloads.isEmpty { continue }
            let number = sent.add(payloads, at: now)
            messages.append(.forward(from: from, to: leader, term: term, number: number, payloads: payloads))
        }
        return messages
    }

    /// Returns a probe or the unacknowledged messages, if either is due.
    mutating func retransmit(from: MemberID, to leader: MemberID, term: Term, at now: UInt64) -> [PeerMessage] {
        sent.dueForRetry(in: term, at: now).map {
            .forward(from: from, to: leader, term: term, number: $0.number, payloads: $0.payloads)
        }
    }

    // MARK: Outcomes

    mutating func abandon(_ requests: [UInt64]) {
        for request in requests where request != 0 {
            if sent.abandon(request) || (waiting.isEmpty && appended.isEmpty) { continue }
            // Clearing the set is safe: at worst, some abandoned requests are still proposed.
            if abandoned.count >= settings.maxForwardEntries { abandoned.removeAll() }
            abandoned.insert(request)
        }
        sent.dropCompleted()
    }

    /// Requeues lost proposals. All entries up to `position` must be applied, and their requests passed to
    /// `sent.markApplied`. `termAt` looks up terms in the log.
    mutating func handleApplied(_ position: LogPosition, term termAt: (Index) -> Term?) {
        let lost = appended.handleApplied(position, termAt) + sent.handleApplied(position.term)
        requeue(lost)
        forgetAbandoned()
    }

    /// Called after a snapshot is installed. Proposals in flight may be among the skipped entries, so they are not
    /// proposed again.
    mutating func forgetInFlight() {
        appended.removeAll()
        sent.forgetAll()
        forgetAbandoned()
    }

    private mutating func forgetAbandoned() {
        if waiting.isEmpty, appended.isEmpty, !abandoned.isEmpty { abandoned.removeAll() }
    }
}
