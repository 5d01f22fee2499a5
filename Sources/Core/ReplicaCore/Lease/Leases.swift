import Auth
import Codec
import MVCC
import Raft
import Replication

/// Lease renewal, time-to-live requests and expiry, all of which the leader decides.
package final class Leases: ReplicaComponent {
    let context: ReplicaContext
    private let membership: Membership
    private let proposals: Proposals
    private let reads: Reads
    private var lessor: Lessor
    /// The requests of this member's clients that wait for the leader.
    private var forwarder: LeaseForwarder
    private var retries = DueQueue<MonotonicTime>()
    private var isRetryScheduled = false
    private var isSliceScheduled = false

    init(
        _ context: ReplicaContext, _ state: AppliedState, _ membership: Membership, _ proposals: Proposals,
        _ reads: Reads
    ) {
        self.context = context
        self.membership = membership
        self.proposals = proposals
        self.reads = reads
        lessor = Lessor(state.leases)
        forwarder = LeaseForwarder(lastNumber: context.firstNumber)
    }

    func checkInvariants() throws(BrokenInvariant) {
        try require(!lessor.isLeading || raft.isEstablishedLeader, "only an established leader decides about leases")
        try lessor.checkInvariants()
    }

    // MARK: Requests

    package var list: LeaseList { lessor.list }

    /// The reason not to propose a grant, if any. Short leases have further room, which long ones therefore cannot take
    /// for good.
    func rejection(of command: MVCCCommand) -> Unavailable? {
        guard case .grant(_, let seconds) = command else { return nil }
        let limit = context.configuration.maxLeases
        let reserve = seconds <= Self.maxShortSeconds ? limit / 2 : 0
        return lessor.applied.count < limit + reserve ? nil : .exceedsBudget("too many leases")
    }

    package func keepAlive(lease: Int64, completion: @escaping (Result<LeaseTime?, Unavailable>) -> Void) {
        startRequest(lease, renews: true, keys: nil, completion)
    }

    package func timeToLive(
        lease: Int64, keys: LeaseKeyQuery.Selection?, completion: @escaping (Result<LeaseTime?, Unavailable>) -> Void
    ) {
        startRequest(lease, renews: false, keys: keys, completion)
    }

    private func startRequest(
        _ lease: Int64, renews: Bool, keys: LeaseKeyQuery.Selection?,
        _ completion: @escaping (Result<LeaseTime?, Unavailable>) -> Void
    ) {
        if let reason = disk.readRejection { return completion(.failure(reason)) }
        let deadline = timers.monotonic + context.requestTimeout
        let number = forwarder.add(lease, renews: renews, keys: keys, deadline: deadline, completion)
        work.perform { attemptRequest(number) }
    }

    /// Serves the request locally on the leader, or forwards it. Retries until the deadline while no leader can
    /// respond.
    private func attemptRequest(_ number: UInt64) {
        guard !disk.isStopping, let request = forwarder.pendingRequest(number) else { return }
        if case .anyDenied = request.keys {
            // A check of permissions needs only the keys, which every member has, and not the leader's timer.
            handleResponse(number, .alive(granted: 0, remaining: 0))
        } else if raft.isLeading {
            serveRequest(request.lease, renews: request.renews) { [self] in handleResponse(number, $0) }
        } else if raft.leader != .none, network.isConnected(raft.leader) {
            let leader = raft.leader
            membership.send([
                .leaseRequest(
                    from: context.id, to: leader, term: raft.term, number: number, lease: request.lease,
                    renews: request.renews)
            ])
            // The response may be lost with its connection.
            scheduleRetry(number, after: 1_000_000_000)
        } else {
            scheduleRetry(number, after: 50_000_000)
        }
    }

    private func scheduleRetry(_ number: UInt64, after nanoseconds: Int64) {
        retries.add(number, at: timers.monotonic + nanoseconds)
        scheduleRetries()
    }

    /// One timer serves all requests. With one each, a fleet without a leader would keep the loop from polling, and so
    /// from electing one.
    private func scheduleRetries(isBehind: Bool = false) {
        guard !isRetryScheduled, retries.count > 0, !disk.isStopping else { return }
        isRetryScheduled = true
        timers.schedule(after: isBehind ? WorkSlice.pause : 25_000_000) { [self] in
            let due = retries.take(upTo: timers.monotonic, maxCount: WorkSlice.count)
            work.perform { for (number, _) in due { attemptRequest(number) } }
            isRetryScheduled = false
            scheduleRetries(isBehind: due.count == WorkSlice.count)
        }
    }

    /// Serves a request on the leader. On `.unknown`, the member that received it retries until its deadline.
    ///
    /// - Parameter member: The peer that has forwarded the request in the current term, or `.none`.
    private func serveRequest(
        _ lease: Int64, renews: Bool, confirmedBy member: MemberID = .none,
        _ completion: @escaping (LeaseLookupResult) -> Void
    ) {
        guard lessor.isLeading, !disk.isQuarantined else { return completion(.unknown) }
        if renews, lessor.beginRenewal(lease, at: timers.monotonic) {
            return confirmRenewal(of: lease, confirmedBy: member, completion)
        }
        // An overdue lease is neither renewed nor gone until its expiry is applied: a leader change can still bring it
        // back.
        if renews, lessor.contains(lease) { return completion(.unknown) }
        // Another member may have applied more, and acknowledged a grant or a revoke.
        reads.waitForReadIndex { [self] failure in
            work.perform {
                guard failure == nil, lessor.isLeading else { return completion(.unknown) }
                guard lessor.contains(lease) else { return completion(.none) }
                if renews { return serveRequest(lease, renews: true, completion) }
                completion(Self.leaseResponse(lessor.time(lease, at: timers.monotonic)))
            }
        }
    }

    /// Acknowledges a renewal once a quorum has confirmed the leadership and the reset of the lease's checkpoint, if it
    /// has one, is committed. It does not wait for apply.
    private func confirmRenewal(
        of lease: Int64, confirmedBy member: MemberID, _ completion: @escaping (LeaseLookupResult) -> Void
    ) {
        if let reset = lessor.checkpointReset(of: lease, at: timers.monotonic) { append(reset) }
        reads.confirmLeadership(committed: lessor.resetIndex(of: lease), confirmedBy: member) { [self] failure in
            work.perform {
                let committed = failure == nil ? raft.committed : nil
                let time = lessor.finishRenewal(lease, at: timers.monotonic, committed: committed)
                if time != nil { metrics.counters.mvcc.leasesRenewed += 1 }
                completion(Self.leaseResponse(time))
            }
        }
    }

    private static func leaseResponse(_ time: LeaseTime?) -> LeaseLookupResult {
        time.map { .alive(granted: $0.grantedSeconds, remaining: $0.remainingSeconds) } ?? .unknown
    }

    /// Serves a request that another member has forwarded.
    func serveRequest(_ number: UInt64, _ lease: Int64, renews: Bool, from member: MemberID, in term: Term) {
        serveRequest(lease, renews: renews, confirmedBy: term == raft.term ? member : .none) { [self] response in
            membership.send([.leaseResponse(from: context.id, to: member, term: raft.term, number: number, response)])
        }
    }

    func handleResponse(_ number: UInt64, _ response: LeaseLookupResult) {
        let time: LeaseTime?
        switch response {
        case .unknown: return scheduleRetry(number, after: 50_000_000)
        case .none: time = nil
        case .alive(let granted, let remaining): time = LeaseTime(grantedSeconds: granted, remainingSeconds: remaining)
        }
        retries.remove(number)
        switch forwarder.handleResponse(number, time) {
        case .callback(let callback): work.add(callback)
        case .lookUpKeys(let query): lookUpKeys(of: query)
        case nil: break
        }
    }

    func handleKeys(of query: LeaseKeyQuery, _ keys: [[UInt8]]?) {
        let (callbacks, isWantedAgain) = forwarder.keys(query, lessor.contains(query.lease) ? keys : nil)
        for callback in callbacks { work.add(callback) }
        if isWantedAgain { lookUpKeys(of: query) }
    }

    /// Looks up the lease's keys locally, once all acknowledged writes are applied.
    ///
    /// Renewals must go on while reads wait for an announced entry that no follower can sync. So after a quarter of
    /// an election timeout, which the shortest lease can spare, the check of a renewal's permission makes do with the
    /// applied keys, as it always does in etcd.
    private func lookUpKeys(of query: LeaseKeyQuery) {
        var fallback: (any Cancellable)?
        var isDone = false
        let token = reads.waitForReadIndex { [self] failure in
            fallback.take()?.cancel()
            if exchange(&isDone, with: true) { return }
            if let failure {
                work.perform { failKeys(of: query, failure) }
            } else {
                stateQueue.readLeaseKeys(query)
            }
        }
        guard !isDone, case .read(let number) = token, case .anyDenied(_, .write) = query.selection else { return }
        fallback = timers.schedule(after: raft.electionTimeout / 4) { [self] in
            guard !isDone, lessor.contains(query.lease), raft.applied.index >= raft.committed else { return }
            isDone = true
            reads.withdraw(number)
            stateQueue.readLeaseKeys(query)
        }
    }

    func failKeys(of query: LeaseKeyQuery, _ reason: Unavailable) {
        work.add(contentsOf: forwarder.failKeys(of: query, reason))
    }
    func failTimedOut(at now: MonotonicTime) { work.add(contentsOf: forwarder.failTimedOut(at: now)) }
    func failAll(_ reason: Unavailable) { work.inSlices(forwarder.failAll(reason)) { [unowned work] in work.add($0) } }

    // MARK: Applied entries

    func handleApplied(_ batch: AppliedBatch) {
        let now = timers.monotonic
        let noOpIndex = raft.machine.noOpIndex
        for offset in batch.results.indices {
            // Timers start after the entries of earlier terms, which may reset checkpoints, and before this leader's
            // own grants.
            if batch.index(ofResult: offset) == noOpIndex { startTimers(at: now) }
            guard case .mvcc(.success(let outcome), _, _) = batch.results[offset].outcome else { continue }
            switch outcome {
            case .granted(let lease, let seconds): lessor.granted(lease, seconds: seconds, at: now)
            case .revoked(let leases): lessor.revoked(leases)
            case .checkpointed(let change): lessor.checkpointed(change)
            case .operation, .compacted, .responseTooLarge: break
            }
        }
        lessor.recordApplied(upTo: batch.upTo.index)
    }

    func handleInstalled(_ state: AppliedState) { lessor.replace(state.leases) }

    // MARK: Expiry

    func stopLeading() { lessor.stopLeading() }

    /// Gives every lease its full TTL again, after a quarantine in which this leader rejected renewals.
    func extendAll() { lessor.extendAll(from: timers.monotonic) }

    /// Starts the timers of all leases when this member becomes the leader.
    private func startTimers(at now: MonotonicTime) {
        guard !lessor.isLeading, raft.isEstablishedLeader else { return }
        lessor.startLeading(at: now, grace: raft.electionTimeout)
    }

    func maintain(at now: MonotonicTime) {
        guard raft.isEstablishedLeader else { return }
        startTimers(at: now)
        // Leases expire in the order of their times, which only a complete heap has.
        if lessor.fillHeap() { return maintainSoon() }
        if writesLeaseCheckpoints, let checkpoint = lessor.takeCheckpoint(at: now) { append(checkpoint) }
        guard lessor.hasExpired(at: now), disk.canExpire, !disk.isQuarantined else { return }
        if raft.isSingleVoter { expireLeases() } else { reads.afterReadIndex { [self] in expireLeases() } }
    }

    private func maintainSoon() {
        guard !isSliceScheduled else { return }
        isSliceScheduled = true
        timers.schedule(after: WorkSlice.pause) { [self] in
            isSliceScheduled = false
            if !disk.isStopping { work.perform { maintain(at: timers.monotonic) } }
        }
    }

    /// Proposes the expiry of overdue leases. Requires that a quorum has confirmed the leadership, or that this is the
    /// only voter.
    private func expireLeases() {
        // A quarantined leader rejects renewals, so it must not expire leases either.
        guard raft.isEstablishedLeader, lessor.isLeading, disk.canExpire, !disk.isStopping, !disk.isQuarantined else {
            return
        }
        let due = lessor.takeExpired(at: timers.monotonic, maxCount: Self.maxExpiriesPerTick)
        if due.count < Self.maxExpiriesPerTick, lessor.hasExpired(at: timers.monotonic) { maintainSoon() }
        metrics.counters.mvcc.leasesExpired += UInt64(due.count)
        // One entry per lease: its keys are deleted at one revision, and a lease with very many keys does not delay
        // other expiries.
        let expiries = due.map {
            MVCCCodec.encode(
                .revoke(leases: [$0], isExpiry: true), time: clock.now, client: [], request: proposals.newRequest())
        }
        // Never forward these: the confirmation may predate a pause during which the leases were renewed with another
        // leader.
        raft.step(.leaderProposed(expiries))
    }

    /// Records the lease changes among entries that this leader has appended to its log.
    func recordAppended(_ entries: [LogEntry]) {
        for entry in entries {
            if let command = MVCCCodec.decodeLeaseChange(entry.payload) {
                lessor.recordAppended(command, at: entry.index)
            }
        }
    }

    private var writesLeaseCheckpoints: Bool {
        context.configuration.checkpointsLeases && !disk.isStalled && !disk.isStopping && !disk.isQuarantined
    }

    /// Appends the checkpoint to this leader's log or drops it. It is never forwarded, because another leader has
    /// another lease clock.
    private func append(_ checkpoint: LeaseCheckpoint) {
        let payload = MVCCCodec.encode(
            .checkpoint(checkpoint), time: clock.now, client: [], request: proposals.newRequest())
        raft.step(.leaderProposed([payload]))
    }

    /// Includes the leases of Kubernetes' events, which last just over an hour by default.
    private static let maxShortSeconds: Int64 = 7200
    /// A tick is 250 ms.
    private static let maxExpiriesPerTick = 250
}
