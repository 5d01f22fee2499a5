import Auth
import Codec
import Raft

/// Checks the writes that followers forward to this leader, and relays their results to a follower whose disk is full, which
/// cannot apply them itself.
final class ForwardedWrites: ReplicaComponent {
    let context: ReplicaContext
    private let membership: Membership
    private let proposals: Proposals
    private let accounts: Accounts
    private var relay = ResultRelay()

    init(_ context: ReplicaContext, _ membership: Membership, _ proposals: Proposals, _ accounts: Accounts) {
        self.context = context
        self.membership = membership
        self.proposals = proposals
        self.accounts = accounts
    }

    // MARK: Checks

    /// Returns the payloads of a forwarded batch as they may enter the log.
    func check(_ payloads: [EntryPayload], number: UInt64, from member: MemberID, term: Term) -> [EntryPayload] {
        correctingTimestamps(withoutClosedWrites(payloads, number: number, from: member, term: term))
    }

    /// Removes the writes that `AccessPolicy` rejects, and reports them to the follower as denied.
    private func withoutClosedWrites(_ payloads: [EntryPayload], number: UInt64, from member: MemberID, term: Term)
        -> [EntryPayload]
    {
        let (policy, state) = (context.configuration.accessPolicy, accounts.store)
        let rejected = payloads.filter { policy.rejectsForwarded($0, in: state) }
        // A repeated batch may already be in the log, so it must not be reported as denied.
        guard !rejected.isEmpty, raft.machine.isNewForward(number, from: member, term: term) else { return payloads }
        for payload in rejected { sendResult(member, payload.request, .denied, term: term) }
        return payloads.filter { !policy.rejectsForwarded($0, in: state) }
    }

    /// A follower stamps proposals with a clock that follows the leader's. One that has just started and has not received the
    /// leader's time may be an hour off, as may a proposal from before a step.
    private func correctingTimestamps(_ payloads: [EntryPayload]) -> [EntryPayload] {
        guard raft.isLeading else { return payloads }
        let now = clock.now
        // A proposal can legitimately be this old if it had to wait for a leader.
        let maxAge = context.requestTimeout
        let isImplausible = { (payload: EntryPayload) in
            let age = now.subtractingReportingOverflow(payload.time)
            return age.overflow || age.partialValue.magnitude > maxAge.magnitude
        }
        guard payloads.contains(where: isImplausible) else { return payloads }
        return payloads.map { isImplausible($0) ? CommandCodec.shifted($0, to: now, ttlClockOffset: clock.ttlClockOffset) : $0 }
    }

    // MARK: Result relay

    /// Handles a follower's request for the results of the batch that it forwards next (see `Membership.send`).
    func subscribe(_ member: MemberID, to requests: [UInt64], term: Term) {
        if raft.isLeading, disk.isFull {
            // The leader's disk is full too, so fail the requests now instead of letting them time out.
            for request in requests { sendResult(member, request, .diskFull, term: term) }
        } else {
            let now = timers.monotonic
            relay.subscribe(requests, by: member, at: now, timeout: context.requestTimeout)
        }
    }

    func handleApplied(_ batch: AppliedBatch) {
        guard !relay.isEmpty else { return }
        for result in batch.results {
            let outcome: RequestOutcome
            switch result.outcome {
            case .event(let event): outcome = .event(event)
            case .rejected(let error, let index): outcome = .rejected(error, index: index)
            case .denied: outcome = .denied
            // A v2 write never has one of these outcomes.
            case .nothing, .expired, .membership, .membershipRejected, .access, .accessRejected, .rangeAccess, .revisions:
                continue
            }
            if relay.unsubscribe(result.request, by: result.proposer.member) {
                sendResult(result.proposer.member, result.request, outcome, term: batch.upTo.term)
            }
        }
    }

    private func sendResult(_ member: MemberID, _ request: UInt64, _ outcome: RequestOutcome, term: Term) {
        membership.send([.outcome(from: context.id, to: member, term: term, request: request, outcome)])
    }

    /// On the follower, completes a request with the result that the leader has sent.
    func handleResult(of request: UInt64, _ outcome: RequestOutcome) {
        switch outcome {
        case .event(let event): proposals.complete(request, .event(event))
        case .rejected(let error, let index): proposals.complete(request, .rejected(error, index: index))
        case .denied: proposals.complete(request, .denied)
        case .diskFull: proposals.fail(request, .diskFull)
        }
        // This member may still apply the entry later, but no client is waiting for that.
        raft.step(.abandoned([request]))
    }
}
