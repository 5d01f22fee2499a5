import Codec
import Raft

/// Proposals that were forwarded to the leader and are not yet applied locally. The messages are numbered, so
/// duplicates are harmless (`ForwardStream`, `ForwardInbox`). Their log indexes are unknown here, so outcomes are
/// determined from request numbers:
///
/// ```
///   the request is applied                    done
///   an entry of a later term is applied       lost: all committed entries of an older term precede the first
///   before the request                              committed entry of a newer one (Leader Completeness, thesis §3.6)
/// ```
///
/// A message is retained for retransmission until the leader acknowledges it or its proposals are applied.
struct SentProposals: Sendable {
    /// The proposals sent in one message.
    struct Batch: Sendable {
        var term: Term
        var number: UInt64
        var payloads: [EntryPayload]
        var bytes = 0
        /// The number of its requests that are not yet applied.
        var unappliedCount = 0
        /// The batch has proposals that are not tracked to apply (unnumbered or abandoned), so only an acknowledgement
        /// shows that they arrived.
        var needsAcknowledgement = false
    }

    /// The size of all retained batches.
    private(set) var bytes = 0
    private var batches = Queue<Batch>()
    /// Maps each request to its batch, counting from the first batch ever sent.
    private var batchByRequest: [UInt64: UInt64] = [:]
    private var batchesDropped: UInt64 = 0
    private var stream: ForwardStream

    init(incarnation: UInt64, settings: ReplicaSettings) {
        stream = ForwardStream(incarnation: incarnation, settings: settings)
    }

    /// The number of requests whose outcome is unknown.
    var count: Int { batchByRequest.count }

    /// Messages are never resent in another term, so no retry is due in one.
    func retryAt(in term: Term) -> UInt64? { stream.term == term ? stream.retryAt : nil }

    // MARK: Sending

    /// Directs further messages to the leader of `term`.
    mutating func enterTerm(_ term: Term) { stream.enterTerm(term) }

    /// False while further batches must wait for an acknowledgement.
    var mayAdd: Bool { stream.maySend }

    /// Adds a batch and returns the number to send it with.
    mutating func add(_ payloads: [EntryPayload], at now: UInt64) -> UInt64 {
        var batch = Batch(term: stream.term, number: 0, payloads: payloads)
        for payload in payloads {
            batch.bytes += payload.size
            if payload.request == 0 {
                batch.needsAcknowledgement = true
            } else if batchByRequest.updateValue(batchesDropped + UInt64(batches.count), forKey: payload.request) == nil
            {
                batch.unappliedCount += 1
            }
        }
        bytes += batch.bytes
        batch.number = stream.recordSent(bytes: batch.bytes, at: now)
        batches.append(batch)
        return batch.number
    }

    /// Returns a probe or the unacknowledged batches, if either is due.
    mutating func dueForRetry(in term: Term, at now: UInt64) -> [Batch] {
        switch stream.takeRetry(in: term, at: now) {
        case .probe?: return [Batch(term: term, number: ForwardStream.probeNumber, payloads: [])]
        case .retransmit?: return batches.all.filter { stream.isUnacknowledged($0) }
        case nil: return []
        }
    }

    mutating func handleLinkLost(at now: UInt64) { stream.retrySoon(at: now) }

    mutating func acknowledge(term: Term, number: UInt64, at now: UInt64) {
        guard stream.term == term else { return }
        if stream.isFromLaterIncarnation(number) {
            // An earlier incarnation had a higher number because the clock went back. The leader has accepted nothing
            // from this one, so renumber the unacknowledged batches.
            stream.startIncarnation(after: number)
            for slot in 0..<batches.count where stream.isUnacknowledged(batches[slot]) {
                let bytes = batches[slot].bytes
                batches[slot].number = stream.recordSent(bytes: bytes, at: now)
            }
            return stream.requestRetransmission()
        }
        let before = stream.acknowledged
        stream.acknowledge(number, at: now)
        for batch in batches.all
        where batch.term == term && batch.number > before && batch.number <= stream.acknowledged {
            stream.removeInflight(bytes: batch.bytes)
        }
        dropCompleted()
    }

    // MARK: Outcomes

    mutating func markApplied(_ requests: [UInt64]) { for request in requests { _ = removeRequest(of: request) } }

    /// Stops tracking a request that no client is waiting for. Returns false if it is unknown. Retransmissions omit it,
    /// because a client that has timed out may have written a newer value since.
    mutating func abandon(_ request: UInt64) -> Bool {
        guard let slot = removeRequest(of: request) else { return false }
        batches[slot].needsAcknowledgement = true
        batches[slot].payloads.removeAll { $0.request == request }
        return true
    }

    /// Returns the proposals that are lost now that an entry of `term` is applied. Earlier requests must have been
    /// passed to `markApplied`.
    mutating func handleApplied(_ term: Term) -> [EntryPayload] {
        var lost: [EntryPayload] = []
        while let batch = batches.first, batch.term < term {
            if batch.unappliedCount > 0 {
                lost += batch.payloads.filter {
                    $0.request != 0 && batchByRequest.removeValue(forKey: $0.request) != nil
                }
            }
            dropFirst()
        }
        dropCompleted()
        return lost
    }

    /// Drops all batches, because their outcomes can no longer be observed.
    mutating func forgetAll() {
        while !batches.isEmpty { dropFirst() }
        batchByRequest.removeAll()
        // Start a new sequence. The leader would otherwise wait for the numbers of the dropped batches.
        stream.startIncarnation(after: stream.lastNumber)
    }

    /// Stops tracking the request and returns the slot of its batch in `batches`.
    private mutating func removeRequest(of request: UInt64) -> Int? {
        guard let batch = batchByRequest.removeValue(forKey: request), batch >= batchesDropped else { return nil }
        let slot = Int(batch - batchesDropped)
        batches[slot].unappliedCount -= 1
        return slot
    }

    /// Drops the oldest batches that need no retransmission.
    mutating func dropCompleted() {
        while let batch = batches.first, batch.unappliedCount <= 0 {
            // If all its requests were applied, the leader has accepted this batch and all earlier ones. Otherwise wait
            // for the acknowledgement.
            let isAccepted = !batch.needsAcknowledgement || batch.term != stream.term || !stream.isUnacknowledged(batch)
            guard isAccepted else { return }
            if stream.isUnacknowledged(batch) {
                stream.markAcknowledged(batch.number)
                stream.removeInflight(bytes: batch.bytes)
            }
            dropFirst()
        }
    }

    private mutating func dropFirst() {
        guard let batch = batches.first else { return }
        bytes -= batch.bytes
        batches.removeFirst()
        batchesDropped += 1
    }
}
