/// The current term and vote. Both must be durable before the member acknowledges anything in that term.
struct TermAndVote: Equatable, Sendable {
    var term: Term
    var vote: MemberID
}

/// A persist batch that has been issued but not yet reported durable.
struct PendingPersist: Sendable {
    var number: UInt64
    var termAndVote: TermAndVote
    /// The log is durable up to this index once the batch completes. A later truncation lowers it, because the entries
    /// after it are then no longer the ones that this batch wrote.
    var end: Index
}

/// Persistence, and the messages that must wait for it (thesis figure 3.1, "updated on stable storage before
/// responding"; §10.2.1, writing in parallel with sending).
extension RaftCore {
    var termAndVote: TermAndVote { TermAndVote(term: term, vote: vote) }

    /// Creates this step's persist batch if there is none yet.
    func ensurePersistBatch(_ output: inout CoreOutput) {
        if output.persist == nil { output.persist = PersistBatch(ticket: PersistTicket(number: lastTicket + 1)) }
    }

    /// Sends a message that depends on durable state. It is sent immediately if `isDurable` is true and the term and
    /// vote are on disk. Otherwise it is attached to this step's persist batch, which completes after all earlier ones.
    mutating func sendWhenDurable(
        _ body: Message.Body, to member: MemberID, isDurable: Bool, into output: inout CoreOutput
    ) {
        if isDurable, durableTermAndVote == termAndVote {
            send(body, to: member, into: &output)
        } else {
            ensurePersistBatch(&output)
            output.persist?.sendAfter.append(Message(from: id, to: member, term: term, body: body))
        }
    }

    /// Removes all entries from `index` on, and adds the truncation to the persist batch.
    mutating func truncate(from index: Index, into output: inout CoreOutput) {
        precondition(index > committed, "raft: cannot truncate committed entries")
        log.truncate(from: index)
        ensurePersistBatch(&output)
        output.persist?.truncateFrom = index
        durable = min(durable, index.previous)
        leaderMatch = min(leaderMatch, index.previous)
        for slot in pendingPersists.indices {
            pendingPersists[slot].end = min(pendingPersists[slot].end, index.previous)
        }
        dropChanges(from: index, into: &output)
    }

    mutating func handleApplied(_ index: Index) { applied = max(applied, min(index, log.last.index)) }

    mutating func handlePersisted(_ ticket: PersistTicket, into output: inout CoreOutput) {
        let previouslyDurable = durableTermAndVote
        var done = 0
        while done < pendingPersists.count, pendingPersists[done].number <= ticket.number {
            durable = max(durable, pendingPersists[done].end)
            durableTermAndVote = pendingPersists[done].termAndVote
            done += 1
        }
        guard done > 0 else { return }
        pendingPersists.removeFirst(done)
        commitSecondVoter()
        switch role {
        case .candidate:
            // The vote requests are sent only now, so the timeout restarts. The voters may need as long for their
            // writes.
            if durableTermAndVote != previouslyDurable {
                let write = min(now - electionStart, Limits.maxVoteWriteTimeouts * settings.electionMilliseconds)
                electionDeadline = now + write + randomizedElectionTimeout()
            }
            countOwnVote(into: &output)
        case .leader: maybeCommit(into: &output)
        case .follower, .preCandidate: break
        }
    }

    /// Completes the step's persist batch and reports the index up to which entries are committed and locally durable.
    mutating func finishStep(into output: inout CoreOutput) {
        if role == .leader { finishLeaderStep(into: &output) } else { commitEarly() }
        startReadRound(into: &output)
        if termAndVote != submittedTermAndVote {
            ensurePersistBatch(&output)
            submittedTermAndVote = termAndVote
            output.persist?.hardState = HardState(term: term, vote: vote, commit: durablyCommitted)
        }
        if output.persist != nil {
            lastTicket += 1
            pendingPersists.append(PendingPersist(number: lastTicket, termAndVote: termAndVote, end: log.last.index))
        }
        let ready = min(committed, durable)
        if ready > durablyCommitted {
            durablyCommitted = ready
            output.committed = ready
        }
    }
}
