import Codec
import MVCC
import NIOCore
import PeerTransport
import Raft
import ReplicaCore

/// Lease renewal, time-to-live requests and expiry, all of which the leader decides.
extension ReplicaService {
    package var leases: [Int64] { lessor.ids }

    package func keepAlive(lease: Int64, completion: @escaping (Result<LeaseTime?, Unavailable>) -> Void) {
        startLeaseRequest(lease, renews: true, withKeys: false, completion)
    }

    package func timeToLive(lease: Int64, withKeys: Bool, completion: @escaping (Result<LeaseTime?, Unavailable>) -> Void) {
        startLeaseRequest(lease, renews: false, withKeys: withKeys, completion)
    }

    private func startLeaseRequest(
        _ lease: Int64, renews: Bool, withKeys: Bool, _ completion: @escaping (Result<LeaseTime?, Unavailable>) -> Void
    ) {
        loop.assertInEventLoop()
        if diskState.isQuarantined { return completion(.failure(.corrupt)) }
        let deadline = WallClock.monotonic + configuration.requestTimeoutNanoseconds
        guard !diskState.isStopping,
            let number = leaseForwarder.add(lease, renews: renews, withKeys: withKeys, deadline: deadline, completion)
        else { return completion(.failure(diskState.isStopping ? .stopped : .overloaded)) }
        performUpdate { attemptLeaseRequest(number) }
    }

    /// Serves the request locally on the leader, or forwards it. Retries until the deadline while no leader can respond.
    private func attemptLeaseRequest(_ number: UInt64) {
        guard !diskState.isStopping, let request = leaseForwarder.pendingRequest(number) else { return }
        if isLeading {
            serveLeaseRequest(request.lease, renews: request.renews) { [self] in handleLeaseResponse(number, $0) }
        } else if machine.core.leader != .none, auth.supports(.mvcc, machine.core.leader),
            links?.isConnected(machine.core.leader) == true
        {
            let leader = machine.core.leader
            send([
                .leaseRequest(
                    from: identity.member, to: leader, term: machine.core.term, number: number, lease: request.lease,
                    renews: request.renews)
            ])
            // The response may be lost with its connection.
            scheduleLeaseRetry(number, in: .seconds(1))
        } else {
            scheduleLeaseRetry(number, in: .milliseconds(50))
        }
    }

    private func scheduleLeaseRetry(_ number: UInt64, in time: TimeAmount) {
        // Only the latest timer counts, because each attempt schedules the next.
        guard let attempt = leaseForwarder.newAttempt(number) else { return }
        let service = NIOLoopBound(self, eventLoop: loop)
        loop.scheduleTask(in: time) {
            guard service.value.leaseForwarder.pendingRequest(number)?.attempt == attempt else { return }
            service.value.performUpdate { service.value.attemptLeaseRequest(number) }
        }
    }

    /// Serves a request on the leader. On `.unknown`, the member that received it retries until its deadline.
    private func serveLeaseRequest(_ lease: Int64, renews: Bool, _ completion: @escaping (LeaseLookupResult) -> Void) {
        guard lessor.isLeading, !diskState.isQuarantined else { return completion(.unknown) }
        if renews, lessor.beginRenewal(lease, at: WallClock.monotonic) { return confirmRenewal(of: lease, completion) }
        // An overdue lease is neither renewed nor gone until its expiry is applied: a leader change can still bring it back.
        if renews, lessor.contains(lease) { return completion(.unknown) }
        // Another member may have applied more, and acknowledged a grant or a revoke.
        _ = waitForReadIndex { [self] failure in
            performUpdate {
                guard failure == nil, lessor.isLeading else { return completion(.unknown) }
                guard lessor.contains(lease) else { return completion(.none) }
                if renews { return serveLeaseRequest(lease, renews: true, completion) }
                completion(Self.leaseResponse(lessor.time(lease, at: WallClock.monotonic)))
            }
        }
    }

    /// Acknowledges a renewal once a quorum has confirmed the leadership and the reset of the lease's checkpoint, if it has one,
    /// is committed. It does not wait for apply.
    private func confirmRenewal(of lease: Int64, _ completion: @escaping (LeaseLookupResult) -> Void) {
        if let reset = lessor.checkpointReset(of: lease, at: WallClock.monotonic) { append(reset) }
        confirmLeadership(committed: lessor.resetIndex(of: lease)) { [self] failure in
            performUpdate {
                let committed = failure == nil ? machine.core.committed : nil
                let time = lessor.finishRenewal(lease, at: WallClock.monotonic, committed: committed)
                if time != nil { metrics.counters.mvcc.leasesRenewed += 1 }
                completion(Self.leaseResponse(time))
            }
        }
    }

    private static func leaseResponse(_ time: LeaseTime?) -> LeaseLookupResult {
        time.map { .alive(granted: $0.grantedSeconds, remaining: $0.remainingSeconds) } ?? .unknown
    }

    /// Serves a request that another member has forwarded.
    func serveLeaseRequest(_ number: UInt64, _ lease: Int64, renews: Bool, to member: MemberID) {
        serveLeaseRequest(lease, renews: renews) { [self] response in
            send([.leaseResponse(from: identity.member, to: member, term: machine.core.term, number: number, response)])
        }
    }

    func handleLeaseResponse(_ number: UInt64, _ response: LeaseLookupResult) {
        let time: LeaseTime?
        switch response {
        case .unknown: return scheduleLeaseRetry(number, in: .milliseconds(50))
        case .none: time = nil
        case .alive(let granted, let remaining): time = LeaseTime(grantedSeconds: granted, remainingSeconds: remaining)
        }
        switch leaseForwarder.handleResponse(number, time) {
        case .callback(let callback): deferCallback(callback)
        case .lookUpKeys(let lease): lookUpKeys(of: lease)
        case nil: break
        }
    }

    func handleLeaseKeys(_ lease: Int64, _ keys: [[UInt8]]) {
        let (callbacks, isWantedAgain) = leaseForwarder.keys(lease, lessor.contains(lease) ? keys : nil)
        for callback in callbacks { deferCallback(callback) }
        if isWantedAgain { lookUpKeys(of: lease) }
    }

    /// Looks up the lease's keys locally, once all acknowledged writes are applied.
    private func lookUpKeys(of lease: Int64) {
        _ = waitForReadIndex { [self] failure in
            if let failure {
                performUpdate { deferCallbacks(leaseForwarder.failKeys(of: lease, failure)) }
            } else {
                threads?.applyWorker.submit(.leaseKeys(lease))
            }
        }
    }

    // MARK: Expiry

    /// Starts the timers of all leases when this member becomes the leader.
    func startLeaseTimers(at now: Int64) {
        guard !lessor.isLeading, isEstablishedLeader else { return }
        lessor.startLeading(at: now, grace: Int64(clamping: configuration.electionMilliseconds) * 1_000_000)
    }

    func maintainLeases(at now: Int64) {
        guard isEstablishedLeader else { return }
        startLeaseTimers(at: now)
        if writesLeaseCheckpoints, let checkpoint = lessor.takeCheckpoint(at: now) { append(checkpoint) }
        guard lessor.hasExpired(at: now), !diskState.isFull, !diskState.isQuarantined else { return }
        if isSingleVoter { expireLeases() } else { _ = confirmLeadershipForExpiry() }
    }

    /// Proposes the expiry of overdue leases. Requires that a quorum has confirmed the leadership, or that this is the only
    /// voter.
    func expireLeases() {
        // A quarantined leader rejects renewals, so it must not expire leases either.
        guard isEstablishedLeader, lessor.isLeading, !diskState.isFull, !diskState.isStopping, !diskState.isQuarantined else {
            return
        }
        let due = lessor.takeExpired(at: WallClock.monotonic, maxCount: Self.maxExpiriesPerTick)
        metrics.counters.mvcc.leasesExpired += UInt64(due.count)
        // One entry per lease: its keys are deleted at one revision, and a lease with very many keys does not delay other
        // expiries.
        let expiries = due.map {
            MVCCCodec.encode(.revoke(leases: [$0], isExpiry: true), time: clock.now, client: [], request: proposals.newRequest())
        }
        // Never forward these: the confirmation may predate a pause during which the leases were renewed with another leader.
        step(.leaderProposed(expiries))
    }

    /// Records the lease changes among entries that this leader has appended to its log.
    func recordLeaseChanges(in entries: [LogEntry]) {
        for entry in entries {
            if let command = MVCCCodec.decodeLeaseChange(entry.payload) { lessor.recordAppended(command, at: entry.index) }
        }
    }

    /// An older member would stop at a checkpoint entry, so the first one waits until every member has announced support for it.
    private var writesLeaseCheckpoints: Bool {
        guard configuration.checkpointsLeases, !diskState.isFull, !diskState.isStopping, !diskState.isQuarantined else {
            return false
        }
        return lessor.checkpoint.clock > 0
            || membership.peers.list.allSatisfy { $0.0 == identity.member || auth.supports(.leaseCheckpoints, $0.0) }
    }

    /// Appends the checkpoint to this leader's log or drops it. It is never forwarded, because another leader has another lease
    /// clock.
    private func append(_ checkpoint: LeaseCheckpoint) {
        let payload = MVCCCodec.encode(.checkpoint(checkpoint), time: clock.now, client: [], request: proposals.newRequest())
        step(.leaderProposed([payload]))
    }

    /// A tick is 250 ms.
    private static let maxExpiriesPerTick = 250
}
