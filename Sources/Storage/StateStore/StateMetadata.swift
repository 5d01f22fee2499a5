import History
import Members
import Raft
import V2Store

/// The single row of the `state` table: the applied position, the counters and the state hash.
package struct StateMetadata: Equatable, Sendable {
    package var applied: LogPosition
    /// The time of the last applied entry that had one, in nanoseconds since 1970 UTC.
    package var time: Int64
    /// The TTL clock minus the time of day, as of the last applied step.
    package var ttlClockOffset: Int64 = 0
    /// The number of steps so far, by which a search of an archive finds them.
    package var clockSteps: Int64 = 0
    /// The v2 index.
    package var keysIndex: UInt64
    package var hash: StateHash
    /// Major.minor.0; empty until the leader has set it.
    package var clusterVersion: String
    /// The `FormatVersion`. It has no column: the schema number implies it.
    package var format = FormatVersion.initial
    /// The counters of the MVCC store.
    package var revisions = MVCCCounters()
    package var forgetting = Forgetting()

    package init(
        applied: LogPosition = .origin, time: Int64 = 0, keysIndex: UInt64 = 0, hash: StateHash = StateHash(),
        clusterVersion: String = ""
    ) {
        self.applied = applied
        self.time = time
        self.keysIndex = keysIndex
        self.hash = hash
        self.clusterVersion = clusterVersion
    }
}

/// The sum of all `etclitectl forget` commands so far. It is part of the replicated state, so a snapshot carries it
/// too.
package struct Forgetting: Equatable, Sendable {
    /// The log index of the last command; 0 if there was none.
    package var entry: UInt64
    /// The last entry that no member may keep.
    package var upTo: UInt64

    package init(entry: UInt64 = 0, upTo: UInt64 = 0) {
        self.entry = entry
        self.upTo = upTo
    }
}

/// A fingerprint of the state after one log entry. It links segments and base snapshots, and replay must reproduce it.
package struct StateMark: Equatable, Sendable {
    package var position: HistoryPosition
    package var term: Term
    package var hash: StateHash

    package init(position: HistoryPosition, term: Term, hash: StateHash) {
        self.position = position
        self.term = term
        self.hash = hash
    }

    /// - Precondition: `state.hash` is exact (`StateMachine.isHashStale` is false).
    package init(_ state: StateMetadata) {
        let position = HistoryPosition(
            index: state.applied.index.value, time: state.time, revision: state.revisions.current,
            keysIndex: state.keysIndex)
        self.init(position: position, term: state.applied.term, hash: state.hash)
    }

    /// The state of a new cluster.
    package static let origin = StateMark(StateMetadata())

    package var index: UInt64 { position.index }
}
