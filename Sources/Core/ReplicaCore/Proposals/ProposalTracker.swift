import Codec
import MVCC

/// Tracks the pending proposals of this member and batches them for group commit.
///
/// Admission is bounded by count and by bytes. An admitted proposal waits until its batch is due. It completes exactly
/// once, with its result or with an error, unless its client withdraws it.
struct ProposalTracker {
    /// A write that a client of this member is waiting for.
    struct Pending {
        let request: UInt64
        let start: MonotonicTime
        fileprivate let bytes: Int
        fileprivate let completion: Completion
        fileprivate let batchTime: BatchTime

        fileprivate var timing: RequestTiming { RequestTiming(submitted: start, proposed: batchTime.proposed) }
    }

    /// The time at which a batch was proposed, shared by its requests.
    fileprivate final class BatchTime {
        var proposed: MonotonicTime?
    }

    /// The completion handler of a proposal.
    enum Completion {
        /// A write to the v2 store.
        case v2((ProposalResult) -> Void)
        /// A write to the MVCC store.
        case v3((MVCCResult<MVCCOutcome>) -> Void)
        /// A change of the membership, of users or of roles.
        case admin((AdminOutcome) -> Void)
    }

    enum AdminOutcome {
        case applied(AppliedOutcome)
        case unavailable(Unavailable)
    }

    enum Schedule { case now, endOfTick, alreadyScheduled }

    private var waitList = WaitList<Pending>()
    /// The total size of the pending proposals.
    private(set) var bytes = 0
    private var adminCount = 0
    private var adminBytes = 0
    private var batch: [EntryPayload] = []
    private var batchBytes = 0
    private var batchTime = BatchTime()
    private var policy = GroupCommitPolicy()
    /// Whether a task is scheduled to propose the batch at the end of this event-loop tick.
    private var isScheduled = false
    private var lastRequest: UInt64
    private let maxPending: Int
    private let maxBytes: Int

    /// The memory that a proposal uses in addition to its value and path.
    private static let overhead = 256
    private static let maxBatchCount = 512

    /// - Parameters:
    ///   - lastRequest: Requests are numbered after this one.
    ///   - maxBytes: The limit for the payloads of all pending proposals. A single proposal of any size is admitted.
    init(maxPending: Int, maxBytes: Int, lastRequest: UInt64) {
        self.maxPending = maxPending
        self.maxBytes = maxBytes
        self.lastRequest = lastRequest
    }

    var count: Int { waitList.count - adminCount }

    mutating func newRequest() -> UInt64 {
        lastRequest &+= 1
        return lastRequest
    }

    func checkInvariants() throws(BrokenInvariant) {
        try require(
            0 <= adminCount && adminCount <= waitList.count && adminBytes <= bytes, "admin proposals are pending")
        try require(batch.isEmpty || isScheduled || isDelaying, "a batch has a task or a timer that proposes it")
        guard waitList.count + batch.count <= BrokenInvariant.maxCheckedCount else { return }
        try require(bytes == waitList.all.reduce(0) { $0 + $1.bytes }, "exactly the pending proposals take capacity")
        try require(batchBytes == batch.reduce(0) { $0 + $1.size }, "the size of a batch is that of its proposals")
    }

    // MARK: Admission

    /// - Parameter size: The payload size of the command in bytes.
    @inline(__always)
    func hasCapacity(for size: Int) -> Bool {
        waitList.count < maxPending && (bytes == 0 || bytes + size + Self.overhead <= maxBytes)
    }

    /// Each login with a simple token is such a request. Writes cannot take their capacity.
    var hasAdminCapacity: Bool { adminCount < max(maxPending, 64) && adminBytes < maxBytes }

    mutating func add(_ payload: EntryPayload, start: MonotonicTime, timeout: Int64, _ completion: Completion) {
        let size = payload.size + Self.overhead
        bytes += size
        if case .admin = completion {
            adminCount = adminCount + 1
            adminBytes = adminBytes + size
        }
        waitList.add(
            payload.request, deadline: start + timeout,
            Pending(request: payload.request, start: start, bytes: size, completion: completion, batchTime: batchTime))
    }

    // MARK: Batching

    /// Adds a proposal to the current batch and returns when to propose it.
    ///
    /// The requests of one event-loop tick share a batch, because each batch costs every member a commit and a wake-up
    /// of all its threads.
    mutating func addToBatch(_ payload: EntryPayload) -> Schedule {
        batch.append(payload)
        batchBytes += payload.size
        if batch.count >= Self.maxBatchCount { return .now }
        if isScheduled { return .alreadyScheduled }
        isScheduled = true
        return .endOfTick
    }

    /// Records that the task scheduled for the end of the tick has run.
    mutating func handleEndOfTick() { isScheduled = false }

    /// Returns the time until which the batch waits for more proposals (see `GroupCommitPolicy`), or nil if it is due.
    mutating func delayDeadline(isSingleVoter: Bool, at now: MonotonicTime) -> MonotonicTime? {
        policy.delayDeadline(
            count: batch.count, bytes: batchBytes, waiting: waitList.count, isSingleVoter: isSingleVoter, at: now)
    }

    /// While true, call `delayDeadline` again when proposals complete and when the deadline passes.
    var isDelaying: Bool { policy.isDelaying }

    /// Call after `complete`.
    mutating func recordCompletions(at now: MonotonicTime) {
        if waitList.count <= batch.count { policy.recordCompletion(at: now) }
    }

    /// Removes and returns the current batch, which may be empty.
    mutating func takeBatch(at now: MonotonicTime) -> [EntryPayload] {
        let taken = exchange(&batch, with: [])
        batch.reserveCapacity(taken.count)
        batchBytes = 0
        batchTime.proposed = now
        batchTime = BatchTime()
        policy.recordProposal(waiting: waitList.count, at: now)
        return taken
    }

    // MARK: Completion

    func isPending(_ request: UInt64) -> Bool { waitList[request] != nil }

    /// Completes an applied request of this process. Returns nil if no client is waiting for it.
    mutating func complete(_ request: UInt64, _ outcome: AppliedOutcome) -> DeferredCallback? {
        remove(request).map { Self.callback(of: outcome, to: $0.completion, $0.timing) }
    }

    /// Completes the requests of `proposer`, which is this process, in a batch of applied entries.
    mutating func complete(
        _ batch: AppliedBatch, of proposer: Proposer, _ timeline: EntryTimeline, at now: MonotonicTime,
        into callbacks: inout [DeferredCallback]
    ) {
        let dispatched = timeline.dispatchTime(of: batch.upTo.index)
        for position in batch.results.indices where batch.results[position].proposer == proposer {
            guard let pending = remove(batch.results[position].request) else { continue }
            var timing = pending.timing
            timing.dispatched = dispatched
            timing.completed = now
            timing.fsync = timeline.commitNanoseconds(of: batch.index(ofResult: position))
            timing.execution = batch.results[position].nanoseconds
            callbacks.append(Self.callback(of: batch.results[position].outcome, to: pending.completion, timing))
        }
    }

    private static func callback(of outcome: AppliedOutcome, to completion: Completion, _ timing: RequestTiming)
        -> DeferredCallback
    {
        switch completion {
        case .admin(let completion): return .admin(Reply(completion, .applied(outcome), timing))
        case .v2(let completion):
            let result: ProposalResult =
                switch outcome {
                case .event(let event): .applied(event)
                case .rejected(let error, let index): .rejected(error, index: index)
                case .denied: .denied
                case .mvcc(.failure(.noSpace), _, _): .unavailable(.quotaExceeded)
                case .nothing, .expired, .membership, .membershipRejected, .v2Auth, .v2AuthRejected, .v3Auth, .mvcc:
                    .unavailable(.stopped)
                }
            return .proposal(Reply(completion, result, timing))
        case .v3(let completion):
            let result: MVCCResult<MVCCOutcome> =
                switch outcome {
                case .mvcc(.success(let outcome), _, let revision): .done(outcome, revision: revision)
                case .mvcc(.failure(let error), _, let revision): .rejected(error, revision: revision)
                case .denied: .denied
                default: .unavailable(.stopped)
                }
            return .v3Write(Reply(completion, result, timing))
        }
    }

    /// Fails a request that, as far as this member knows, will not be applied.
    mutating func fail(_ request: UInt64, _ reason: Unavailable) -> DeferredCallback? {
        remove(request).map { Self.failure(of: $0, reason) }
    }

    /// Removes all pending proposals, including those still in the batch. The caller fails each with `failure(of:_:)`.
    mutating func takeAll() -> [Pending] {
        let taken = releaseCapacity(Array(waitList.removeAll()))
        let requests = Set(taken.map(\.request))
        batch.removeAll { requests.contains($0.request) }
        batchBytes = batch.reduce(0) { $0 + $1.size }
        return taken
    }

    /// Removes the proposals that have timed out. The caller fails each with `failure(of:_:)`.
    mutating func takeTimedOut(at now: MonotonicTime) -> [Pending] { releaseCapacity(waitList.removeExpired(at: now)) }

    static func failure(of pending: Pending, _ reason: Unavailable) -> DeferredCallback {
        // A v3 client takes a disk-full error to mean that the write will never be applied, but this one still may be.
        if case .v3 = pending.completion, reason == .diskFull { return failure(of: pending, .timedOut) }
        return failure(of: pending.completion, reason, pending.timing)
    }

    static func failure(of completion: Completion, _ reason: Unavailable, _ timing: RequestTiming) -> DeferredCallback {
        switch completion {
        case .v2(let completion): .proposal(Reply(completion, .unavailable(reason), timing))
        case .v3(let completion): .v3Write(Reply(completion, .unavailable(reason), timing))
        case .admin(let completion): .admin(Reply(completion, .unavailable(reason), timing))
        }
    }

    enum Withdrawn { case notPending, notYetProposed, proposed }

    /// Removes a proposal whose client has disconnected, without completing it. If it is still in the batch, it is not
    /// proposed.
    mutating func withdraw(_ request: UInt64) -> Withdrawn {
        guard remove(request) != nil else { return .notPending }
        guard let index = batch.lastIndex(where: { $0.request == request }) else { return .proposed }
        batchBytes -= batch.remove(at: index).size
        return .notYetProposed
    }

    private mutating func remove(_ request: UInt64) -> Pending? {
        guard let pending = waitList.remove(request) else { return nil }
        releaseCapacity(pending)
        return pending
    }

    private mutating func releaseCapacity(_ all: [Pending]) -> [Pending] {
        for pending in all { releaseCapacity(pending) }
        return all
    }

    private mutating func releaseCapacity(_ pending: Pending) {
        bytes -= pending.bytes
        if case .admin = pending.completion {
            adminCount = adminCount - 1
            adminBytes = adminBytes - pending.bytes
        }
    }
}
