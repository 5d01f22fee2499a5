/// Leader election (thesis §3.4, §3.6.1) and PreVote (§9.6).
extension RaftCore {
    /// Whether this member may campaign. A non-voter may not, nor may a member that is installing a snapshot.
    ///
    /// A member whose removal is not known to be committed must still campaign (thesis §4.2.2). For example, the leader
    /// of two members removes itself and crashes before the other has the entry. The other cannot win against the
    /// longer log, so the removed member has to win, without counting its own vote.
    ///
    /// A member may not campaign while it is out of disk space or its last term and vote are not yet durable. It would
    /// start one term after another without its own vote ever counting, and the other members would follow it through
    /// all of them.
    var isPromotable: Bool {
        installing == nil && space == .free && durableTermAndVote == termAndVote
            && configurations.contains { $0.configuration.voters.contains(id) }
    }

    /// Whether the leader's lease is still running. No other candidate is supported during that time (thesis §4.2.3).
    var hasActiveLeader: Bool {
        role == .leader || (leader != .none && now < lastContact + settings.electionMilliseconds)
    }

    package var isSingleVoter: Bool { configuration.voters.count == 1 && configuration.voters[0] == id }

    /// Returns a random timeout of one to two election timeouts, so that split votes are rare and short (thesis §3.4).
    /// During fast retry (the leader is known to be down, or this member has just started) it is one to two heartbeat
    /// intervals, because there is no need to wait for further silence.
    mutating func randomizedElectionTimeout() -> UInt64 {
        let base =
            now < fastRetryUntil && role != .candidate ? settings.heartbeatMilliseconds : settings.electionMilliseconds
        return base + generator.below(base)
    }

    mutating func campaign(into output: inout CoreOutput) {
        guard role != .leader, isPromotable else { return }
        forgetLeader(into: &output)
        startPreVote(into: &output)
    }

    /// Starts a pre-vote. The term is incremented only if a quorum would grant its vote (thesis §9.6).
    mutating func startPreVote(into output: inout CoreOutput) {
        guard isPromotable else {
            electionDeadline = now + randomizedElectionTimeout()
            return
        }
        guard settings.preVote, !isSingleVoter else { return startElection(isTransfer: false, into: &output) }
        role = .preCandidate
        electionDeadline = now + randomizedElectionTimeout()
        preVotes = Tally()
        _ = preVotes.record(granted: true, from: id, in: configuration)
        output.logEvents.append(.preVoteStarted(term.next))
        for voter in configuration.voters where voter != id {
            output.send.append(Message(from: id, to: voter, term: term.next, body: .preVote(last: log.last)))
        }
    }

    /// Becomes a candidate. Vote requests are sent, and the member's own vote counts, only once the term and vote are
    /// durable. Otherwise a candidate could request votes, lose its term and some entries in a crash, campaign again in
    /// the same term, and win with votes that were granted to the longer log.
    mutating func startElection(isTransfer: Bool, into output: inout CoreOutput) {
        forgetLeader(into: &output)
        role = .candidate
        term = term.next
        vote = id
        electionStart = now
        electionDeadline = now + randomizedElectionTimeout()
        votes = Tally()
        output.logEvents.append(.electionStarted(term))
        ensurePersistBatch(&output)
        for voter in configuration.voters where voter != id {
            sendWhenDurable(.vote(last: log.last, isTransfer: isTransfer), to: voter, isDurable: false, into: &output)
        }
    }

    mutating func countOwnVote(into output: inout CoreOutput) {
        guard durableTermAndVote == termAndVote, votes?.granted.contains(id) == false else { return }
        if now < fastRetryUntil {
            let wait = min(Limits.voteWaitHeartbeats * settings.heartbeatMilliseconds, settings.electionMilliseconds)
            electionDeadline = now + wait + generator.below(wait)
        }
        recordVote(granted: true, from: id, into: &output)
    }

    mutating func recordPreVote(granted isGranted: Bool, from member: MemberID, into output: inout CoreOutput) {
        guard role == .preCandidate else { return }
        switch preVotes.record(granted: isGranted, from: member, in: configuration) {
        case .won: startElection(isTransfer: false, into: &output)
        // The next attempt starts at the existing deadline.
        case .lost: becomeFollower(in: term, of: .none, into: &output)
        case .pending: break
        }
    }

    mutating func recordVote(granted isGranted: Bool, from member: MemberID, into output: inout CoreOutput) {
        let configuration = configuration
        switch votes?.record(granted: isGranted, from: member, in: configuration) {
        case .won: becomeLeader(into: &output)
        case .lost: if role == .candidate { becomeFollower(in: term, of: .none, into: &output) }
        case .pending, nil: break
        }
    }

    /// Whether the candidate's log is at least as up to date as the local one: a higher last term, or the same last
    /// term and at least the same length (thesis §3.6.1).
    func isUpToDate(_ candidate: LogPosition) -> Bool {
        candidate.term > log.last.term || (candidate.term == log.last.term && candidate.index >= log.last.index)
    }

    /// Responds even to unknown senders, which may have been added by entries that this member has not received yet.
    mutating func handlePreVote(_ message: Message, last: LogPosition, into output: inout CoreOutput) {
        let isUpToDate = isUpToDate(last)
        let isGranted = message.term > term && isUpToDate && !hasActiveLeader && canVote
        send(.preVoteReply(granted: isGranted), to: message.from, into: &output)
        guard role != .leader, leader == .none || isGranted, message.term > term else { return }
        if isGranted {
            // Two members that time out together send each other pre-votes. If both campaigned they would split the
            // vote, so one yields.
            if role == .preCandidate, message.from > id || last != log.last {
                becomeFollower(in: term, of: .none, into: &output)
            }
            electionDeadline = max(electionDeadline, now + settings.heartbeatMilliseconds)
        } else if role != .candidate, !isUpToDate {
            // The sender has also lost the leader but cannot win against this log. Campaign soon instead of waiting for
            // the timeout.
            electionDeadline = min(electionDeadline, now + generator.below(Limits.maxJitterMilliseconds))
        }
    }

    /// - Precondition: the message belongs to the current term.
    mutating func handleVote(_ message: Message, last: LogPosition, into output: inout CoreOutput) {
        let isVoteAvailable = vote == message.from || (vote == .none && leader == .none)
        guard isVoteAvailable, isUpToDate(last), space != .full else {
            return send(.voteReply(granted: false), to: message.from, into: &output)
        }
        vote = message.from
        electionDeadline = now + randomizedElectionTimeout()
        sendWhenDurable(.voteReply(granted: true), to: message.from, isDurable: true, into: &output)
    }

    /// If the leader's process is down it will not return within its lease, so a follower campaigns without waiting for
    /// the election timeout. Members that have not noticed yet reject the pre-vote, so attempts are retried quickly for
    /// a while.
    mutating func handleMemberDown(_ member: MemberID, into output: inout CoreOutput) {
        handleLinkLost(to: member, into: &output)
        if transfer?.target == member { abortTransfer(into: &output) }
        guard role == .follower, member == leader else { return }
        forgetLeader(into: &output)
        fastRetryUntil = now + settings.electionMilliseconds
        electionDeadline = now + generator.below(Limits.maxJitterMilliseconds + 1)
    }
}
