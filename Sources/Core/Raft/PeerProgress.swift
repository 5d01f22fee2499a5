/// The leader's replication state for one peer, like `Progress` in etcd-io/raft (thesis figure 3.1: nextIndex,
/// matchIndex; §10.2.1).
struct PeerProgress: Sendable {
    enum State: Sendable {
        /// The leader is searching for the match point and sends one append at a time.
        case probe
        /// The logs matched at the last response. Appends are pipelined, up to `window` entries.
        case replicate
        /// The peer's next entry is compacted, and a snapshot is in flight.
        case snapshot
    }

    let id: MemberID
    var isVoter: Bool
    var state = State.probe
    /// The highest index that the peer has acknowledged as durable and matching in this term.
    var match: Index = 0
    /// Invariant: next > match. In `replicate`, all entries between the two are in flight.
    var next: Index
    /// The maximum number of entries in flight. It shrinks to one message when a pipelined append is rejected, and
    /// grows with each acknowledgement. Otherwise, on a network that reorders or loses messages, every full window
    /// would be rejected and resent many times.
    var window: Int
    /// In `replicate`: the caller has paused sending, because its limit on bytes in flight is reached (the core does
    /// not know sizes) or it is reading the next entries from disk. Cleared by the peer's next acknowledgement or by
    /// the caller.
    var isHeld = false
    /// A probe is in flight, or probing is pointless until the peer responds again.
    var isPaused = false
    /// The previous probe got no response. Further probes carry no entries, because the peer may be down or installing
    /// a snapshot.
    var isRepeatedProbe = false
    /// The time of the peer's last message in this term.
    var lastActive: UInt64
    /// The time when an append was last sent or `match` last advanced. A long silence after it indicates a lost
    /// message.
    var lastProgress: UInt64
    /// A recent time at which the leader had no entry that the peer still lacks. Only an acknowledgement of new entries
    /// moves it, so it also shows that the peer's disk worked. Nil if there is none in this term.
    private(set) var caughtUpTo: UInt64?
    /// The end of the leader's log at an earlier time. Under load, a peer may never reach the present end, so its lag
    /// is measured in rounds, as in thesis §4.2.1.
    private var catchUpRound: (lastIndex: Index, start: UInt64)?
    /// The time when the last append was sent.
    var lastSent: UInt64 = 0
    /// The latest heartbeat round that the peer has acknowledged.
    var round: UInt64 = 0
    /// The latest round in which the peer had synced nothing beyond the leader's commit index.
    var roundWithoutEarlyCommit: UInt64 = 0
    /// The commit index last sent to the peer. It is too high if that message was lost; heartbeats resend it.
    var sentCommit: Index = 0
    /// The last index of the snapshot that was sent, and the deadline for the peer to report it installed.
    var snapshotSent: (index: Index, deadline: UInt64)?
    /// The index of the entry that removed the peer. Replication continues until the peer learns that it is committed,
    /// or until the deadline.
    var removal: (index: Index, deadline: UInt64)?

    init(id: MemberID, isVoter: Bool, next: Index, window: Int, now: UInt64) {
        self.id = id
        self.isVoter = isVoter
        self.next = next
        self.window = window
        self.lastActive = now
        self.lastProgress = now
    }

    /// Records an acknowledgement of new entries. `lastIndex` is the end of the leader's log.
    mutating func advanceMatch(to index: Index, lastIndex: Index, now: UInt64) {
        match = index
        lastProgress = now
        isHeld = false
        if let catchUpRound, match < catchUpRound.lastIndex { return }
        caughtUpTo = match == lastIndex ? now : catchUpRound?.start
        catchUpRound = (lastIndex, now)
    }

    mutating func becomeProbe(next: Index) {
        state = .probe
        self.next = max(next, match.next)
        isHeld = false
        isPaused = false
        isRepeatedProbe = false
        snapshotSent = nil
    }

    mutating func becomeReplicate() {
        state = .replicate
        next = match.next
        isHeld = false
        isPaused = false
        snapshotSent = nil
    }
}
