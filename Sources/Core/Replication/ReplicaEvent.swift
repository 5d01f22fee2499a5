import Codec
import Members
import Raft

/// An input to `ReplicaMachine`.
package enum ReplicaEvent: Sendable {
    /// The process has started and loaded its persisted state.
    case started
    /// Time has passed. The caller must deliver it no later than `ReplicaMachine.wakeUp`.
    case tick
    /// Proposals from local clients, in order. Each request number is unique, or 0.
    case proposed([EntryPayload])
    /// Proposals that this member makes from its own knowledge as leader. They are appended now or dropped, and never
    /// forwarded to the next leader, which may have newer information (etcd#15247). They must not be membership
    /// changes.
    case leaderProposed([EntryPayload])
    case received(PeerMessage)
    /// A persist request is durable. Requests complete in the order in which they were issued.
    case persisted(PersistTicket)
    /// The state machine has applied all entries up to this position.
    ///
    /// - requests: The numbers of the local requests applied since the previous `applied` event. Other members' numbers
    ///   are harmless. May be omitted while `ReplicaMachine.wantsAppliedRequests` is false.
    /// - members: The full member list, if it has changed since the previous `applied` event.
    case applied(LogPosition, requests: [UInt64] = [], members: [Member]? = nil)
    /// No client is waiting for these requests any more, so they are not proposed (again). Attempts already in flight
    /// may still commit.
    case abandoned([UInt64])
    /// Starts a linearizable read. Its number is returned in `readsReleased`.
    case readRequested(UInt64)
    /// Confirms leadership with a quorum, and waits until the index is committed but not until it is applied. Checks
    /// share their numbers and result fields with reads. A check fails if this member is not the leader or no quorum
    /// responds in time. `confirmedBy` is as in `CoreInput.leadershipCheckRequested`.
    case leadershipCheckRequested(UInt64, committed: Index, confirmedBy: MemberID = .none)
    /// No client is waiting for these reads any more.
    case readsAbandoned([UInt64])
    /// The result of a `fetch`: the payloads of the append's first entries, or nil if the log does not contain them.
    case fetched(Message, [EntryPayload]?)
    /// The connection to this member was lost, possibly along with the messages in flight on it.
    case linkLost(MemberID)
    /// The member's process is down.
    case memberDown(MemberID)
    case transferLeadership(MemberID?)
    /// The state machine's recent digests, in ascending order. Delivered periodically; each event starts a round of the
    /// state comparison.
    case digests([StateDigest], archives: [ArchiveReport] = [])
    /// The state database has passed a check that began after the last `ReplicaEffects.checkState`.
    case stateSound
    /// The state of the local disk has changed. The initial state is `.free`.
    case disk(DiskSpace)
    /// The state database is durable up to this index, even across a power failure. `isIdle` means that nothing has
    /// changed for a while.
    case stateDurable(Index, isIdle: Bool = false)
    /// The log size that the free disk space allows has changed. It is initially unlimited.
    case logBytesAllowed(Int)
    /// The entries up to this one are older than the retention, or are to be forgotten.
    case logExpired(Index)
    /// The size of the state database.
    case stateBytes(Int)
    /// The log was compacted up to this position, as requested by `compactLog`.
    case logCompacted(LogPosition)
    /// A transfer requested by `sendSnapshot` has ended. The position is the snapshot's, or arbitrary if no snapshot
    /// was made.
    case snapshotSent(MemberID, LogPosition, succeeded: Bool)
    /// A complete snapshot was received and verified. The machine responds with `installSnapshot` or `dropSnapshot`.
    case snapshotReceived(from: MemberID, term: Term, LogPosition, Configuration)
    /// The snapshot has durably replaced the log and the state database. `members` is the snapshot's member list.
    case snapshotInstalled(LogPosition, members: [Member]? = nil)
}

/// A write for the log thread. It is committed atomically, possibly in one transaction with adjacent requests.
package struct PersistRequest: Sendable {
    package var hardState: HardState?
    /// Entries from this index on are removed before the append.
    package var truncateFrom: Index?
    package var entries: [LogEntry]
    package var ticket: PersistTicket
    /// Messages that must not be sent until this request and all earlier ones are durable.
    package var sendAfter: [PeerMessage]

    package init(
        hardState: HardState?, truncateFrom: Index? = nil, entries: [LogEntry], ticket: PersistTicket,
        sendAfter: [PeerMessage] = []
    ) {
        self.hardState = hardState
        self.truncateFrom = truncateFrom
        self.entries = entries
        self.ticket = ticket
        self.sendAfter = sendAfter
    }
}

/// The work that results from events. The caller processes it, then clears and reuses the value.
package struct ReplicaEffects: Sendable {
    /// Log writes, in order. A request with no hard state and no entries only delays its `sendAfter` until earlier
    /// requests are durable.
    package var persist: [PersistRequest] = []
    /// Messages that may be sent immediately.
    package var send: [PeerMessage] = []
    /// Appends whose payloads are no longer cached, at most one per member. The caller reads at least one payload and
    /// up to `ReplicaSettings.maxMessageBytes` from the log (`LogReader.payloads`), and returns them with `fetched`.
    package var fetch: [Message] = []
    /// Entries up to this index are committed and locally durable.
    package var committed: Index?
    /// Reads that may now be served from the current or any later state. `index` is the read index that they waited
    /// for.
    package var readsReleased: [(number: UInt64, index: Index)] = []
    /// Leadership checks that have failed.
    package var readsFailed: [UInt64] = []
    /// Requests that were rejected because the proposal queue is full. They will never be proposed.
    package var rejected: [UInt64] = []
    /// The size of the largest write that this leader has rejected because of the quota. The caller raises the alarm.
    package var bytesOverQuota: Int?
    /// Members that need a snapshot. The caller reports exactly one `snapshotSent` for each.
    package var sendSnapshot: [MemberID] = []
    /// Replace the log and the state database with the received snapshot, after all persist requests issued so far.
    /// Then report `snapshotInstalled`.
    package var installSnapshot: LogPosition?
    package var dropSnapshot: LogPosition?
    /// Compact the log up to this index, then report `logCompacted`.
    package var compactLog: Index?
    /// Checkpoint the state database, so that the log can be compacted.
    package var makeStateDurable = false
    package var logEvents: [CoreLogEvent] = []
    /// Check the state database against its hash, and report `stateSound`.
    package var checkState = false
    package var findings: [StateFinding] = []
    /// An append was dropped because this version cannot apply the entry at `index`.
    package var rejectedAppend: (from: MemberID, index: Index)?

    package init() {}
}
