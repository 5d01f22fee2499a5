import NIOCore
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

    /// By the leader. A lease that it knows is renewed at once. Whatever else it says must be no older than what another member has already told a
    /// client, and that one may have applied more: a lease that was just granted is not there yet, one that was just revoked still is.
    private func answerLease(_ lease: Int64, renews: Bool, _ answer: @escaping (LeaseAnswer) -> Void) {
        guard leaseBook.isLeading else { return answer(.unknown) }
        let renewed = renews ? leaseAnswer(lease, renews: true) : .none
        guard case .none = renewed else { return answer(renewed) }
        _ = catchUp { [self] failure in turn { answer(failure == nil ? leaseAnswer(lease, renews: renews) : .unknown) } }
    }

    private func leaseAnswer(_ lease: Int64, renews: Bool) -> LeaseAnswer {
        guard isLeading, leaseBook.isLeading else { return .unknown }
        let now = WallClock.steady
        let time = renews ? leaseBook.renew(lease, at: now) : leaseBook.time(lease, at: now)
        if renews, time != nil { figures.counters.revisions.leasesRenewed += 1 }
        return time.map { .lives(granted: $0.grantedSeconds, left: $0.leftSeconds) } ?? .none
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
        let (deliveries, isWantedAgain) = leaseQuestions.keys(lease, keys)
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
        guard isLeadingInFull else { return leaseBook.stopLeading() }
        beginLeases(at: now)
        guard leaseBook.hasDue(at: now), !room.isFull else { return }
        if isLoneVoter { endLeases() } else { _ = confirmLeases() }
    }

    /// This member leads, by the word of a majority, or alone.
    func endLeases() {
        guard isLeadingInFull, leaseBook.isLeading, !room.isFull, !room.isStopping else { return }
        let due = leaseBook.takeDue(at: WallClock.steady, countMax: Self.leasesEndedMax)
        figures.counters.revisions.leasesExpired += UInt64(due.count)
        // One entry for each: its keys go at one revision, and a lease with very many holds up nobody else's end.
        let ends = due.map { RevisionCodec.encode(.revoke(leases: [$0], isExpiry: true), time: clock.now, client: [], request: proposals.newRequest()) }
        // The majority's word may have lain here during a pause, in which the leases were kept alive with another leader.
        step(.decided(ends))
    }

    /// In a quarter of a second.
    private static let leasesEndedMax = 250
}
