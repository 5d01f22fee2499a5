/// Timing options and flow-control limits of the Raft core.
package struct CoreSettings: Hashable, Sendable {
    /// The heartbeat interval: the leader contacts every peer at least this often.
    package var heartbeatMilliseconds: UInt64
    /// The election timeout. A follower campaigns after a random one to two timeouts without contact from the leader
    /// (thesis §3.4).
    package var electionMilliseconds: UInt64
    /// The maximum number of entries in one append, so that a long catch-up is split into small messages.
    package var maxEntriesPerMessage: Int
    /// The maximum number of unacknowledged entries per peer. Replication to the peer pauses at this limit.
    package var maxInflightEntries: Int
    /// Enables PreVote, so that a member returning from a partition does not disrupt the cluster (thesis §9.6).
    package var preVote: Bool
    /// Enables CheckQuorum: a leader without a quorum steps down, and a member with an active leader ignores vote
    /// requests (thesis §6.2, §4.2.3).
    package var checkQuorum: Bool
    /// Whether a new process campaigns after a heartbeat interval or two instead of an election timeout.
    package var campaignsEarlyAtStart = true
    /// Whether a leader announces its durable index for early commits. Only tests turn it off, because reads that wait
    /// for announced entries would hide a fault in the confirmation of reads.
    package var announces: Bool = true

    package init(
        heartbeatMilliseconds: UInt64 = 100, electionMilliseconds: UInt64 = 1000, maxEntriesPerMessage: Int = 512,
        maxInflightEntries: Int = 8192, preVote: Bool = true, checkQuorum: Bool = true
    ) {
        precondition(
            heartbeatMilliseconds > 0 && heartbeatMilliseconds < electionMilliseconds,
            "raft: the heartbeat interval must be positive and below the election timeout")
        precondition(
            maxEntriesPerMessage > 0 && maxInflightEntries >= maxEntriesPerMessage,
            "raft: maxEntriesPerMessage must be positive and at most maxInflightEntries")
        self.heartbeatMilliseconds = heartbeatMilliseconds
        self.electionMilliseconds = electionMilliseconds
        self.maxEntriesPerMessage = maxEntriesPerMessage
        self.maxInflightEntries = maxInflightEntries
        self.preVote = preVote
        self.checkQuorum = checkQuorum
    }

}

/// Fixed limits and timing constants.
enum Limits {
    /// Terms and indexes at or above this value come from a faulty sender. No cluster reaches it, and arithmetic below
    /// it cannot overflow.
    static let maxTermOrIndex: UInt64 = 1 << 62
    /// While entries are in flight to a peer, new entries are batched for this long, or until the earlier ones are
    /// acknowledged or a message is full. Every message wakes each of the peer's threads, so under load a few large
    /// messages are cheaper (as in Nagle's algorithm).
    static let batchDelayMilliseconds: UInt64 = 2
    /// The longest random delay before a follower starts a pre-vote after seeing the leader's process die. It is long
    /// enough that two followers rarely start together, and short compared with disk and network latency.
    static let maxJitterMilliseconds: UInt64 = 30
    /// The minimum number of heartbeat intervals that a candidate waits for votes during fast retry. A vote takes a
    /// round trip and an fsync.
    static let voteWaitHeartbeats: UInt64 = 3

    /// The most election timeouts that a candidate waits longer for votes because its own vote was slow to write.
    static let maxVoteWriteTimeouts: UInt64 = 4
}
