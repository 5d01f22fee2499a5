import NIOCore
import PeerTransport
import Raft
import Replica
import Revisions
import Wire

/// The time of leases: the leader's to tell, and to end (spec v3.md §5).
extension ReplicaService {
    package var leases: [Int64] { leaseBook.ids }

    package func keepAlive(lease: Int64, answer: @escaping (Result<LeaseTime?, Unavailable>) -> Void) {
        ask(lease, renews: true, withKeys: false, answer)
    }

    package func timeToLive(lease: Int64, withKeys: Bool, answer: @escaping (Result<LeaseTime?, Unavailable>) -> Void) {
        ask(lease, renews: false, withKeys: withKeys, answer)
    }

    private func ask(_ lease: Int64, renews: Bool, withKeys: Bool, _ answer: @escaping (Result<LeaseTime?, Unavailable>) -> Void) {
        loop.assertInEventLoop()
        if room.isQuarantined { return answer(.failure(.corrupt)) }
        let deadline = WallClock.steady + configuration.requestTimeoutNanoseconds
        guard !room.isStopping,
            let number = leaseQuestions.ask(lease, renews: renews, withKeys: withKeys, deadline: deadline, answer)
        else { return answer(.failure(room.isStopping ? .stopped : .overloaded)) }
        turn { ask(number) }
    }

    /// Here, if this member leads; else whoever does. While nobody can tell, again and again until the deadline.
    private func ask(_ number: UInt64) {
        guard !room.isStopping, let waiting = leaseQuestions.waiting(number) else { return }
        if isLeading {
            answerLease(waiting.lease, renews: waiting.renews) { [self] in leaseAnswered(number, $0) }
        } else if machine.core.leader != .none, rights.understands(.revisions, machine.core.leader), links?.isConnected(machine.core.leader) == true {
            let leader = machine.core.leader
            send([
                .leaseQuestion(
                    from: identity.member, to: leader, term: machine.core.term, number: number, lease: waiting.lease, renews: waiting.renews)
            ])
            // The answer may be lost with its connection.
            askLater(number, in: .seconds(1))
        } else {
            askLater(number, in: .milliseconds(50))
        }
    }

    private func askLater(_ number: UInt64, in time: TimeAmount) {
        // Only the last one counts: each try asks for the next.
        guard let attempt = leaseQuestions.newAttempt(number) else { return }
        let service = NIOLoopBound(self, eventLoop: loop)
        loop.scheduleTask(in: time) {
            guard service.value.leaseQuestions.waiting(number)?.attempt == attempt else { return }
            service.value.turn { service.value.ask(number) }
        }
    }

    /// The leader's answer. With `.unknown` the member that was asked tries again until its deadline.
    private func answerLease(_ lease: Int64, renews: Bool, _ answer: @escaping (LeaseAnswer) -> Void) {
        guard leaseBook.isLeading, !room.isQuarantined else { return answer(.unknown) }
        if renews, leaseBook.beginRenewal(lease, at: WallClock.steady) { return confirmRenewal(of: lease, answer) }
        // An overdue lease is neither renewed nor gone until its expiry is applied: a leader change can still bring it back.
        if renews, leaseBook.contains(lease) { return answer(.unknown) }
        // Another member may have applied more, and acknowledged a grant or a revoke.
        _ = catchUp { [self] failure in
            turn {
                guard failure == nil, leaseBook.isLeading else { return answer(.unknown) }
                guard leaseBook.contains(lease) else { return answer(.none) }
                if renews { return answerLease(lease, renews: true, answer) }
                answer(Self.leaseAnswer(leaseBook.time(lease, at: WallClock.steady)))
            }
        }
    }

    /// Acknowledges a renewal once a quorum has confirmed the leadership and the reset of the lease's checkpoint, if it has one,
    /// is committed. It does not wait for apply.
    private func confirmRenewal(of lease: Int64, _ answer: @escaping (LeaseAnswer) -> Void) {
        if let reset = leaseBook.checkpointReset(of: lease, at: WallClock.steady) { append(reset) }
        confirmLeadership(committed: leaseBook.resetIndex(of: lease)) { [self] failure in
            turn {
                let committed = failure == nil ? machine.core.committed : nil
                let time = leaseBook.finishRenewal(lease, at: WallClock.steady, committed: committed)
                if time != nil { figures.counters.revisions.leasesRenewed += 1 }
                answer(Self.leaseAnswer(time))
            }
        }
    }

    private static func leaseAnswer(_ time: LeaseTime?) -> LeaseAnswer {
        time.map { .lives(granted: $0.grantedSeconds, left: $0.leftSeconds) } ?? .unknown
    }

    /// Another member's client wants to know.
    func answerLease(_ number: UInt64, _ lease: Int64, renews: Bool, to member: MemberID) {
        answerLease(lease, renews: renews) { [self] answer in
            send([.leaseAnswer(from: identity.member, to: member, term: machine.core.term, number: number, answer)])
        }
    }

    func leaseAnswered(_ number: UInt64, _ answer: LeaseAnswer) {
        let time: LeaseTime?
        switch answer {
        case .unknown: return askLater(number, in: .milliseconds(50))
        case .none: time = nil
        case .lives(let granted, let left): time = LeaseTime(grantedSeconds: granted, leftSeconds: left)
        }
        switch leaseQuestions.answered(number, time) {
        case .delivery(let delivery): deliver(delivery)
        case .keysWanted(let lease): lookForKeys(of: lease)
        case nil: break
        }
    }

    func leaseKeysFound(_ lease: Int64, _ keys: [[UInt8]]) {
        let (deliveries, isWantedAgain) = leaseQuestions.keys(lease, leaseBook.contains(lease) ? keys : nil)
        for delivery in deliveries { deliver(delivery) }
        if isWantedAgain { lookForKeys(of: lease) }
    }

    /// Here, when everything that was acknowledged is applied.
    private func lookForKeys(of lease: Int64) {
        _ = catchUp { [self] failure in
            if let failure { turn { deliver(leaseQuestions.failKeys(of: lease, failure)) } } else { threads?.applier.submit(.leaseKeys(lease)) }
        }
    }

    // MARK: The end of leases

    /// The time of all leases begins when this member comes to lead.
    func beginLeases(at now: Int64) {
        guard !leaseBook.isLeading, isLeadingInFull else { return }
        leaseBook.lead(at: now, grace: Int64(clamping: configuration.electionMilliseconds) * 1_000_000)
    }

    func mindLeases(at now: Int64) {
        guard isLeadingInFull else { return }
        beginLeases(at: now)
        if writesLeaseCheckpoints, let checkpoint = leaseBook.takeCheckpoint(at: now) { append(checkpoint) }
        guard leaseBook.hasDue(at: now), !room.isFull, !room.isQuarantined else { return }
        if isLoneVoter { endLeases() } else { _ = confirmLeases() }
    }

    /// This member leads, by the word of a majority, or alone.
    func endLeases() {
        // A quarantined leader refuses renewals, so it must not expire leases either.
        guard isLeadingInFull, leaseBook.isLeading, !room.isFull, !room.isStopping, !room.isQuarantined else { return }
        let due = leaseBook.takeDue(at: WallClock.steady, countMax: Self.leasesEndedMax)
        figures.counters.revisions.leasesExpired += UInt64(due.count)
        // One entry for each: its keys go at one revision, and a lease with very many holds up nobody else's end.
        let ends = due.map { RevisionCodec.encode(.revoke(leases: [$0], isExpiry: true), time: clock.now, client: [], request: proposals.newRequest()) }
        // The majority's word may have lain here during a pause, in which the leases were kept alive with another leader.
        step(.decided(ends))
    }

    /// The leader has appended these entries to its log.
    func noteLeaseChanges(in entries: [LogEntry]) {
        for entry in entries {
            if let command = RevisionCodec.decodeLeaseChange(entry.payload) { leaseBook.noteAppended(command, at: entry.index) }
        }
    }

    /// An older member would stop at a checkpoint entry, so the first one waits until every member has said that it can apply it.
    private var writesLeaseCheckpoints: Bool {
        guard configuration.checkpointsLeases, !room.isFull, !room.isStopping, !room.isQuarantined else { return false }
        return leaseBook.checkpoint.clock > 0
            || membership.peers.list.allSatisfy { $0.0 == identity.member || rights.understands(.leaseCheckpoints, $0.0) }
    }

    /// Appends it to this leader's log or drops it; another leader has another lease clock.
    private func append(_ checkpoint: LeaseCheckpoint) {
        let payload = RevisionCodec.encode(.checkpoint(checkpoint), time: clock.now, client: [], request: proposals.newRequest())
        step(.decided([payload]))
    }

    /// In a quarter of a second.
    private static let leasesEndedMax = 250
}
