import Raft

/// Sequence numbers, send window and loss detection for the proposals forwarded to the leader of one term.
///
/// A number consists of the sender's incarnation (40 bits, higher than all its earlier ones) and a counter from 1 (24
/// bits). The leader accepts the next number of the same incarnation, or the first number of a later one. Delayed
/// messages from an earlier incarnation are therefore ignored, and the first message of a new one is not mistaken for a
/// duplicate.
///
/// When the counter is exhausted, the sender starts the next incarnation, but only after every message is acknowledged.
/// Otherwise the first message of the new incarnation could overtake a lost one, which the leader would then take for a
/// duplicate.
///
/// A timeout does not show that a message is lost: a slow link may still be delivering it. So the timer sends only a
/// *probe*, an empty message with the number 0. The leader, of any release, takes that for a duplicate and repeats its
/// last acknowledgement. Forwards keep their order on a connection, so the messages that precede an answered probe and
/// are still unacknowledged were lost or rejected. Only then are they sent again. A wrong conclusion costs bandwidth,
/// but the leader ignores the copies.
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
    /// For each unanswered probe, the number of the last message before it. An answer counts for the oldest one, so a
    /// lost probe can only delay a retransmission.
    private var probes = Queue<UInt64>()
    private var isRetransmissionDue = false
    private let settings: ReplicaSettings

    /// The repetition that the unacknowledged messages need.
    enum Retry {
        case probe
        case retransmit
    }

    static let probeNumber: UInt64 = 0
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
        let incarnation = number >> countBits
        let lastIncarnation = last >> countBits
        return incarnation == lastIncarnation
            ? number == last &+ 1 : incarnation > lastIncarnation && number & maxCount == 1
    }

    mutating func enterTerm(_ newTerm: Term) {
        guard newTerm != term else { return }
        term = newTerm
        count = 0
        acknowledged = 0
        probes.removeAll()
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
        retryAt = retryAt ?? now + retryTimeout
        return lastNumber
    }

    mutating func acknowledge(_ number: UInt64, at now: UInt64) {
        guard number <= lastNumber else { return }
        guard number > acknowledged else { return handleProbeAnswer(at: now) }
        markAcknowledged(number)
        retryTimeout = settings.forwardRetryMilliseconds
        if retryAt != nil { retryAt = now + retryTimeout }
    }

    private mutating func handleProbeAnswer(at now: UInt64) {
        guard let probed = probes.first else { return }
        probes.removeFirst()
        if probed > acknowledged { return requestRetransmission() }
        // That probe says nothing about later messages. If it was lost, and this answers a later one, the next answer
        // will tell.
        retrySoon(at: now)
    }

    /// Records that the leader is known to have accepted all messages up to `number`.
    mutating func markAcknowledged(_ number: UInt64) {
        acknowledged = max(acknowledged, number)
        // The answers to earlier probes would have arrived by now.
        while let probed = probes.first, probed < acknowledged { probes.removeFirst() }
    }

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

    /// Records that the leader has accepted none of the unacknowledged messages, and will not.
    mutating func requestRetransmission() {
        probes.removeAll()
        isRetransmissionDue = retryAt != nil
    }

    /// Returns the repetition that is due, if any, and schedules the next probe with exponential backoff.
    mutating func takeRetry(in current: Term, at now: UInt64) -> Retry? {
        guard current == term, let due = retryAt else { return nil }
        if isRetransmissionDue {
            isRetransmissionDue = false
            retryAt = now + retryTimeout
            return .retransmit
        }
        guard now >= due else { return nil }
        probes.append(lastNumber)
        retryTimeout = min(2 * retryTimeout, settings.maxForwardRetryMilliseconds)
        retryAt = now + retryTimeout
        return .probe
    }

    private mutating func clearInflight() {
        inflightMessages = 0
        inflightBytes = 0
        retryAt = nil
        isRetransmissionDue = false
        retryTimeout = settings.forwardRetryMilliseconds
    }
}
