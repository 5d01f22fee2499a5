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
