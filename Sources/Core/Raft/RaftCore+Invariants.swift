/// Invariants that hold after every step, for any input. A violation is a bug in the core, and stopping is safer than
/// continuing.
extension RaftCore {
    func checkInvariants() {
        precondition(
            log.compacted.index <= durablyCommitted && durablyCommitted <= committed
                && committed <= log.last.index,
            "raft: compacted <= durablyCommitted <= committed <= last")
        precondition(
            durablyCommitted <= durable && durable <= log.last.index, "raft: durablyCommitted <= durable <= last")
        precondition(
            committed <= leaderMatch && leaderMatch <= max(log.last.index, committed),
            "raft: committed <= leaderMatch <= last")
        precondition(log.last.term <= term, "raft: the last entry must not be from a future term")
        precondition(
            durableTermAndVote.term <= submittedTermAndVote.term && submittedTermAndVote == termAndVote,
            "raft: the current term and vote must have been submitted for persistence")
        precondition((role == .leader) == (leader == id), "raft: leader == id exactly when the role is leader")
        precondition(role == .leader || peers.isEmpty, "raft: only a leader tracks peer progress")
        precondition(
            votes == nil || vote == id && leader == .none, "raft: votes count only until the term has a leader")
        precondition(installing == nil || role == .follower, "raft: only a follower installs a snapshot")
        precondition(leader != .none || reads.inFlight.isEmpty, "raft: a round of reads ends with its leader")
        precondition(announcements.index <= durable, "raft: a leader announces only what it has synced")
        precondition(
            leaderDurable == 0 || role == .follower && leader != .none, "raft: an announcement ends with its leader")
        assert(checkExpensiveInvariants())
    }

    /// Linear-time checks, run in unoptimized builds only.
    private func checkExpensiveInvariants() -> Bool {
        precondition(configurations[0].index <= committed, "raft: the first configuration must be committed")
        var slot = 1
        while slot < configurations.count {
            precondition(
                configurations[slot - 1].index < configurations[slot].index,
                "raft: configurations must be ordered by index")
            slot += 1
        }
        for pending in pendingPersists {
            precondition(pending.end <= log.last.index, "raft: a pending persist batch ends after the last index")
        }
        for peer in peers {
            precondition(peer.match < peer.next && peer.next <= log.last.index.next, "raft: match < next <= last + 1")
        }
        return true
    }
}
