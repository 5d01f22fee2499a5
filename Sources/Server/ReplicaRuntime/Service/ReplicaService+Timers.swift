import Codec
import NIOCore
import Raft
import ReplicaCore
import V2Store

/// Timers, request timeouts, v2 expiry and the cluster's clock.
extension ReplicaService {
    /// Schedules one task for the machine's next deadline. If the deadline moves later, as the election deadline does with each
    /// heartbeat, the task is not rescheduled: it fires, finds nothing due and is scheduled again.
    func scheduleRaftTimer() {
        guard !diskState.isStopping, let due = machine.wakeUp else { return }
        if let raftTimer {
            if raftTimer.at <= due { return }
            raftTimer.task.cancel()
        }
        let now = WallClock.monotonicMilliseconds
        let delay = due > now ? Int64(clamping: due - now) : 1
        let service = NIOLoopBound(self, eventLoop: loop)
        raftTimer = (now + UInt64(delay), loop.scheduleTask(in: .milliseconds(delay)) { service.value.handleRaftTimer() })
    }

    private func handleRaftTimer() {
        raftTimer = nil
        guard !diskState.isStopping else { return }
        performUpdate {
            let now = WallClock.monotonicMilliseconds
            guard let due = machine.wakeUp, due <= now else { return scheduleRaftTimer() }
            if isLeading, now - due > configuration.heartbeatMilliseconds { metrics.counters.lateHeartbeats += 1 }
            step(.tick)
        }
    }

    /// Periodic work that needs no precise timing.
    func tick() {
        performUpdate {
            let now = WallClock.monotonic
            failTimedOutRequests(at: now)
            for (member, position) in snapshots.takeDueReports(at: now) {
                step(.snapshotSent(member, position, succeeded: false))
            }
            if v2Reads.hasCaughtUp, membership.shouldRepublish(at: now) { publishSelf() } else { decideClusterVersion() }
            requestDigests()
            publishIfReady()
            expire()
            maintainLeases(at: now)
            v3Watches.sendPeriodicProgress(at: now, into: &deferred.callbacks)
            if diskState.shouldEndWatches(isStalledFollower: isStalledFollower, at: now) { endWatches() }
            reportDiskState()
            ensureBallastFile()
            updateQuotaAlarm()
        }
    }

    /// The read timeout of a stalled follower in nanoseconds: about the time that one commit may take on a nearly full disk.
    private static let stalledReadTimeout: Int64 = 500_000_000

    private func failTimedOutRequests(at now: Int64) {
        let lateProposals = proposals.takeTimedOut(at: now)
        // A stalled follower may never reach the read index, while other members can respond at once.
        let isStalledFollower = isStalledFollower
        let readsUpTo = isStalledFollower ? now + max(0, configuration.requestTimeoutNanoseconds - Self.stalledReadTimeout) : now
        let (lateReads, lateV3Reads) = (v2Reads.takeTimedOut(at: readsUpTo), v3Reads.takeTimedOut(at: readsUpTo))
        deferCallbacks(leaseForwarder.failTimedOut(at: now))
        guard !lateProposals.isEmpty || !lateReads.isEmpty || !lateV3Reads.isEmpty else { return }
        let connections = connections
        func timeoutReason(_ start: Int64) -> Unavailable {
            leader.timeoutReason(
                since: start, at: now, localID: identity.member,
                election: Int64(clamping: configuration.electionMilliseconds) * 1_000_000,
                configuration: machine.core.configuration, connections: connections)
        }
        metrics.counters.proposalsFailed += UInt64(lateProposals.count)
        metrics.counters.readsFailed += UInt64(lateReads.count + lateV3Reads.count)
        for late in lateProposals { deferCallback(ProposalTracker.failure(of: late, timeoutReason(late.start))) }
        for late in lateReads {
            deferCallback(V2Reads.failure(of: late, isStalledFollower ? .servedByOthers : timeoutReason(late.start)))
        }
        if !lateProposals.isEmpty { step(.abandoned(lateProposals.map(\.request))) }
        for late in lateV3Reads {
            deferCallback(V3Reads.failure(of: late, isStalledFollower ? .servedByOthers : timeoutReason(late.start)))
        }
        let readNumbers = lateReads.map(\.number) + lateV3Reads.map(\.number)
        if !readNumbers.isEmpty { step(.readsAbandoned(readNumbers)) }
    }

    /// Starts removing expired v2 keys. A new leader first applies its opening entry, and thereby learns how far the previous
    /// leader's clock had advanced.
    ///
    /// Keys expire in slices of one entry each, because many keys with the same expiration would otherwise block other requests
    /// for seconds. The apply thread computes where a slice ends, and the entry expires everything up to its timestamp.
    func expire() {
        guard isEstablishedLeader, !diskState.isFull else { return }
        let now = clock.now
        guard appliedState.beginExpiry(at: now) else { return }
        threads?.applyWorker.submit(.expiry(now))
    }

    func expire(upTo time: Int64) {
        guard isEstablishedLeader, !diskState.isFull, !diskState.isStopping else { return appliedState.endExpiry() }
        addToBatch(CommandCodec.encode(Command(.expire, .root), time: time, client: [], request: proposals.newRequest()))
    }

    // MARK: Cluster time

    /// The time to send to peers. Only the leader's clock counts, so that a TTL means the same on all members and under the next
    /// leader.
    var leaderTime: Int64? { isLeading && !diskState.isStopping ? clock.now : nil }

    func handleLeaderTime(_ time: Int64, from member: MemberID) {
        if !diskState.isStopping, !isLeading { clock.synchronize(time, from: member.value) }
    }

    /// Corrects implausible timestamps in a forwarded batch.
    ///
    /// A follower stamps proposals with a clock that follows the leader's. One that has just started and has not received the
    /// leader's time may be an hour off, and its entries would drag the clocks of all members along.
    func correctingTimestamps(_ message: PeerMessage) -> PeerMessage {
        guard case .forward(let from, let to, let term, let number, let payloads) = message, isLeading else { return message }
        let now = clock.now
        // A proposal can legitimately be this old if it had to wait for a leader.
        let maxAge = configuration.requestTimeoutNanoseconds
        let isImplausible = { (payload: EntryPayload) in
            let age = now.subtractingReportingOverflow(payload.time)
            return age.overflow || age.partialValue.magnitude > maxAge.magnitude
        }
        guard payloads.contains(where: isImplausible) else { return message }
        let shifted = payloads.map { isImplausible($0) ? CommandCodec.shifted($0, to: now) : $0 }
        return .forward(from: from, to: to, term: term, number: number, payloads: shifted)
    }
}
