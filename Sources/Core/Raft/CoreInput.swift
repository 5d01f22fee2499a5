/// An input to `RaftCore.step`. Each is passed with the caller's monotonic time in milliseconds.
package enum CoreInput: Sendable {
    /// Time has passed. The caller must deliver it no later than `RaftCore.wakeUp`.
    case tick
    case received(Message)
    /// Entries to append to the log, in this order; nil is a normal entry. A configuration change must be proposed
    /// alone.
    case proposed([ConfigurationChange?])
    /// A persist batch is durable. Batches complete in the order in which they were issued.
    case persisted(PersistTicket)
    /// The state machine has applied all entries up to this index.
    case applied(Index)
    /// Starts a ReadIndex request for a linearizable read. `context` is the caller's identifier for the read.
    case readRequested(context: UInt64)
    /// Like `readRequested`, but only confirms that this member leads, and fails if it does not. `confirmedBy` is the
    /// peer whose request, sent in the current term, is the reason for the check; otherwise `.none`.
    case leadershipCheckRequested(context: UInt64, confirmedBy: MemberID)
    /// The connection to this member was lost, along with the messages in flight on it.
    case linkLost(MemberID)
    /// The caller did not send this member the entries from this index on, because too many bytes are in flight or the
    /// payloads must first be read from disk. Replication pauses until the member acknowledges something, or until
    /// `sent`.
    case held(MemberID, from: Index)
    /// The caller has now sent the held entries in the range `(after, upTo]`.
    case sent(MemberID, after: Index, upTo: Index)
    /// The member's process is down: its connections were closed and a new one got ECONNREFUSED.
    case memberDown(MemberID)
    /// The state of the local disk has changed. The initial state is `.free`.
    case disk(DiskSpace)
    /// Transfers leadership to this member or, if nil, to the most up-to-date voter (thesis §3.10).
    case transferLeadership(to: MemberID?)
    /// Campaigns without waiting for the election timeout. A single voter does this at startup.
    case campaign
    /// A snapshot up to this position has reached the member's disk, or the transfer has failed.
    case snapshotSent(MemberID, LogPosition, succeeded: Bool)
    /// A leader's snapshot was received and verified. The core decides whether to install it.
    case snapshotReceived(from: MemberID, term: Term, LogPosition, Configuration)
    /// The snapshot is installed and durable. The log now starts after this position.
    case snapshotInstalled(LogPosition)
    /// The log was compacted up to and including this position.
    case logCompacted(LogPosition)
}

/// Identifies a persist batch. Batches are numbered from 1 in the order in which they are issued.
package struct PersistTicket: Hashable, Sendable {
    package var number: UInt64

    package init(number: UInt64) { self.number = number }
}
