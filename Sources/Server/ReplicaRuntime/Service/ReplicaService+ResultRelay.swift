import Codec
import PeerTransport
import Raft
import Storage

/// Writes through a follower with a full disk. It cannot apply them itself, so it forwards them and the leader relays the
/// results.
extension ReplicaService {
    /// Whether another member is the leader, accepts this member's writes and relays their results.
    var isServedByOthers: Bool {
        let leader = machine.core.leader
        return leader != .none && leader != identity.member && auth.supports(.outcomes, leader)
            && links?.isConnected(leader) == true
    }

    /// If this member's disk is full, subscribes to the results of a forwarded batch. Must be called before the batch is sent.
    func subscribeToResults(of message: PeerMessage) {
        guard diskState.isFull, case .forward(let from, let to, let term, _, let payloads) = message, auth.supports(.outcomes, to)
        else { return }
        let requests = payloads.map(\.request).filter { $0 != 0 }
        if !requests.isEmpty { links?.send(.outcomeRequest(from: from, to: to, term: term, requests: requests)) }
    }

    /// Handles result-relay and lease messages.
    ///
    /// - Returns: False if the message is for `ReplicaMachine`.
    func handleServiceMessage(_ message: PeerMessage) -> Bool {
        switch message {
        case .outcomeRequest(let member, _, let term, let requests):
            if isLeading, diskState.isFull {
                // The leader's disk is full too, so fail the requests now instead of letting them time out.
                for request in requests { sendResult(member, request, .diskFull, term: term) }
            } else {
                resultRelay.subscribe(
                    requests, by: member, at: WallClock.monotonic, timeout: configuration.requestTimeoutNanoseconds)
            }
        case .outcome(_, _, _, let request, let outcome):
            switch outcome {
            case .event(let event): deferCallback(proposals.complete(request, .event(event)))
            case .rejected(let error, let index): deferCallback(proposals.complete(request, .rejected(error, index: index)))
            case .denied: deferCallback(proposals.complete(request, .denied))
            case .diskFull: deferCallback(proposals.fail(request, .diskFull))
            }
            // This member may still apply the entry later, but no client is waiting for that.
            step(.abandoned([request]))
        case .leaseRequest(let member, _, _, let number, let lease, let renews):
            serveLeaseRequest(number, lease, renews: renews, to: member)
        case .leaseResponse(_, _, _, let number, let response): handleLeaseResponse(number, response)
        case .raft, .forward, .forwarded, .stateReport: return false
        }
        return true
    }

    func relayResults(of batch: AppliedBatch) {
        guard !resultRelay.isEmpty else { return }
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
            if let member = resultRelay.takeSubscriber(result.request) {
                sendResult(member, result.request, outcome, term: batch.upTo.term)
            }
        }
    }

    private func sendResult(_ member: MemberID, _ request: UInt64, _ outcome: RequestOutcome, term: Term) {
        send([.outcome(from: identity.member, to: member, term: term, request: request, outcome)])
    }
}
