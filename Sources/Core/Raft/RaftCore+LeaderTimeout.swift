/// Adaptive detection of leader failure.
///
/// A host that loses power or its network link does not close its connections, so only a timeout detects the failure. One to two
/// election timeouts of silence always suffice (thesis §3.4). Less than half of one suffices if heartbeats were regular until
/// then, which shows that neither host nor the network between them is prone to pauses.
///
/// After an irregular gap, and for a short time after each election, the follower is conservative and uses the full timeout, so a
/// busy host or a poor network is tolerated as usual. The early timeout is safe: with PreVote the term grows only if a quorum has
/// independently lost the leader, and a leader confirms its leadership by acknowledgements, never by time.
///
/// ```
///                  heartbeats    silence ──────────────────────────>
///     regular:      |   |   |   ·   ·   ·   · ?                           immediate pre-vote, with fast retry
///     conservative: | | |     | ·   ·   ·   ·   ·   ·   ·   ·   ·   · ?   pre-vote after one to two election timeouts
/// ```
extension RaftCore {
    /// Whether the leader's lease is still running. No other candidate is supported during that time (thesis §4.2.3).
    var hasActiveLeader: Bool { role == .leader || (leader != .none && now < lastContact + leaderTimeout) }

    private var usesEarlyTimeout: Bool { leader != .none && leaderTimeout < settings.electionMilliseconds }

    /// Records a message from the current leader and resets the election timer.
    mutating func recordLeaderContact() {
        if contactTerm != term {
            stayConservative(for: Limits.probationTimeouts)
        } else if now > lastContact + settings.maxRegularGapMilliseconds {
            stayConservative(for: Limits.conservativeTimeouts)
        }
        contactTerm = term
        lastContact = now
        fastRetryUntil = 0
        leaderTimeout = now < conservativeUntil ? settings.electionMilliseconds : settings.earlyTimeoutMilliseconds
        electionDeadline =
            now + (usesEarlyTimeout ? leaderTimeout + generator.below(Limits.maxJitterMilliseconds) : randomizedElectionTimeout())
    }

    private mutating func stayConservative(for timeouts: UInt64) {
        conservativeUntil = max(conservativeUntil, now + timeouts * settings.electionMilliseconds)
    }

    /// Handles the expiry of the election timer on a member that is not the leader.
    mutating func handleElectionTimeout(into output: inout CoreOutput) {
        guard usesEarlyTimeout else {
            forgetLeader(into: &output)
            return startPreVote(into: &output)
        }
        // The timer fired late. If this process was paused or busy, messages from the leader may still be unread.
        if now > electionDeadline + settings.heartbeatMilliseconds / 2 {
            stayConservative(for: Limits.conservativeTimeouts)
            leaderTimeout = settings.electionMilliseconds
            electionDeadline = max(now + settings.heartbeatMilliseconds, lastContact + randomizedElectionTimeout())
            return
        }
        forgetLeader(into: &output)
        fastRetryUntil = now + settings.electionMilliseconds
        startPreVote(into: &output)
    }
}
