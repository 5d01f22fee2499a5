import Codec
import Raft

/// Checks the writes that followers forward to this leader.
final class ForwardedWrites: ReplicaComponent {
    let context: ReplicaContext
    private let proposals: Proposals
    private let accounts: Accounts

    init(_ context: ReplicaContext, _ proposals: Proposals, _ accounts: Accounts) {
        self.context = context
        self.proposals = proposals
        self.accounts = accounts
    }

    /// Passes a forwarded batch to Raft without the writes that `AccessPolicy` rejects, and reports those as denied.
    func receive(_ payloads: [EntryPayload], number: UInt64, from member: MemberID, to leader: MemberID, term: Term) {
        let policy = context.configuration.accessPolicy
        let state = accounts.store
        let rejected = payloads.filter { policy.rejectsForwarded($0, in: state) }
        let allowed = rejected.isEmpty ? payloads : payloads.filter { !policy.rejectsForwarded($0, in: state) }
        let wasNew = raft.machine.isNewForward(number, from: member, term: term)
        raft.step(
            .received(
                .forward(from: member, to: leader, term: term, number: number, payloads: correctingTimestamps(allowed)))
        )
        // Only the copy that Raft accepts decides. An earlier one may be in the log, and a later one may meet another
        // policy.
        guard wasNew, !raft.machine.isNewForward(number, from: member, term: term) else { return }
        for payload in rejected {
            network.send(.denied(from: context.id, to: member, term: term, request: payload.request))
        }
    }

    /// A follower stamps proposals with a clock that follows the leader's. One that has just started and has not
    /// received the leader's time may be an hour off, as may a proposal from before a step.
    private func correctingTimestamps(_ payloads: [EntryPayload]) -> [EntryPayload] {
        guard raft.isLeading else { return payloads }
        let now = clock.now
        // A proposal can legitimately be this old if it had to wait for a leader.
        let maxAge = context.requestTimeout
        let isImplausible = { (payload: EntryPayload) in
            // These are stamped when they are appended.
            if CommandCodec.hasTTL(payload) { return false }
            let age = now.subtractingReportingOverflow(payload.time)
            return age.overflow || age.partialValue.magnitude > maxAge.magnitude
        }
        guard payloads.contains(where: isImplausible) else { return payloads }
        return payloads.map {
            isImplausible($0) ? CommandCodec.stamped($0, at: now, ttlClockOffset: clock.ttlClockOffset) : $0
        }
    }

    /// On the follower, completes a request that the leader has denied.
    func handleDenial(of request: UInt64, in term: Term) {
        // The request may have gone to the leader of a later term since.
        guard term == raft.machine.core.term else { return }
        proposals.complete(request, .denied)
        raft.step(.abandoned([request]))
    }
}
