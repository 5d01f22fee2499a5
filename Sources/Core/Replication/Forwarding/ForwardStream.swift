import Raft

/// Sequence numbers, send window and retransmission timer for the proposals forwarded to the leader of one term.
///
/// A number consists of the sender's incarnation (40 bits, higher than all its earlier ones) and a counter from 1 (24 bits). The
/// leader accepts the next number of the same incarnation, or the first number of a later one. Delayed messages from an earlier
/// incarnation are therefore ignored, and the first message of a new one is not mistaken for a duplicate.
///
/// When the counter is exhausted, the sender starts the next incarnation, but only after every message is acknowledged. Otherwise
/// the first message of the new incarnation could overtake a lost one, which the leader would then take for a duplicate.
struct ForwardStream: Sendable {
    private(set) var term: Term = 0
    private var incarnation: UInt64
    private var count: UInt64 = 0
    /// The leader has accepted all messages up to this number.
    private(set) var acknowledged: UInt64 = 0
    private var inflightMessages = 0
    private var inflightBytes = 0
    private(set) var retryAt: UInt64?
    private var retryTimeout: UInt64
    private let settings: ReplicaSettings

    static let countBits: UInt64 = 24
    static let maxCount: UInt64 = 1 << countBits - 1
    private static let maxIncarnation: UInt64 = 1 << 40 - 1

    init(incarnation: UInt64, settings: ReplicaSettings) {
        self.incarnation = max(1, incarnation & ForwardStream.maxIncarnation)
        self.settings = settings
        retryTimeout = settings.forwardRetryMilliseconds
    }

    /// The most recently assigned number.
    var lastNumber: UInt64 { incarnation << ForwardStream.countBits | count }

    /// Whether a leader that last accepted `last` from a sender may accept `number` from it.
    static func mayFollow(_ number: UInt64, _ last: UInt64) -> Bool {
        let (incarnation, lastIncarnation) = (number >> countBits, last >> countBits)
        return incarnation == lastIncarnation ? number == last &+ 1 : incarnation > lastIncarnation && number & maxCount == 1
    }

    mutating func enterTerm(_ newTerm: Term) {
        guard newTerm != term else { return }
        term = newTerm
        count = 0
        acknowledged = 0
        clearInflight()
    }

    private var isExhausted: Bool { count >= min(settings.maxForwardsPerIncarnation, ForwardStream.maxCount) }

    /// False while the window is full, or while the counter is exhausted and a message is unacknowledged.
    var maySend: Bool {
        if isExhausted { return acknowledged == lastNumber }
        return inflightMessages == 0
            || (inflightMessages < settings.forwardWindowMessages && inflightBytes < settings.forwardWindowBytes)
    }

    /// Records a new message and returns its number.
    mutating func recordSent(bytes: Int, at now: UInt64) -> UInt64 {
        if isExhausted { startIncarnation(after: lastNumber) }
        count += 1
        inflightMessages += 1
        inflightBytes += bytes
        retryAt = max(retryAt ?? now + retryTimeout, now + transmitMilliseconds)
        return lastNumber
    }

    mutating func acknowledge(_ number: UInt64, at now: UInt64) {
        guard number > acknowledged, number <= lastNumber else { return }
        acknowledged = number
        retryTimeout = settings.forwardRetryMilliseconds
        retryAt = now + retryTimeout + transmitMilliseconds
    }

    /// Extra time for transmitting the bytes in flight. With a fixed timeout, a large message on a slow link would be resent many
    /// times.
    private var transmitMilliseconds: UInt64 { UInt64(max(0, inflightBytes) / settings.minForwardBytesPerMillisecond) }

    /// Records that the leader is known to have accepted all messages up to `number`.
    mutating func markAcknowledged(_ number: UInt64) { acknowledged = max(acknowledged, number) }

    mutating func removeInflight(bytes: Int) {
        inflightMessages -= 1
        inflightBytes -= bytes
        if inflightMessages <= 0 { clearInflight() }
    }

    func isUnacknowledged(_ batch: SentProposals.Batch) -> Bool { batch.term == term && batch.number > acknowledged }

    /// The leader responds to an incarnation that looks outdated with the last number of the later one.
    func isFromLaterIncarnation(_ number: UInt64) -> Bool { number >> ForwardStream.countBits > incarnation }

    /// Keeps `acknowledged`, so that batches that are acknowledged but not yet applied do not count as in flight again.
    mutating func startIncarnation(after number: UInt64) {
        incarnation = min(number >> ForwardStream.countBits, ForwardStream.maxIncarnation - 1) + 1
        count = 0
        clearInflight()
    }

    mutating func retrySoon(at now: UInt64) {
        guard retryAt != nil else { return }
        retryTimeout = settings.forwardRetryMilliseconds
        retryAt = now + retryTimeout / 4
    }

    /// Returns whether a retransmission is due. If so, schedules the next one with exponential backoff.
    mutating func isDue(_ current: Term, at now: UInt64) -> Bool {
        guard current == term, let due = retryAt, now >= due else { return false }
        retryTimeout = min(2 * retryTimeout, settings.maxForwardRetryMilliseconds)
        retryAt = now + retryTimeout + transmitMilliseconds
        return true
    }

    private mutating func clearInflight() {
        inflightMessages = 0
        inflightBytes = 0
        retryAt = nil
        retryTimeout = settings.forwardRetryMilliseconds
    }
}
