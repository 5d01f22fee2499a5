import Auth
import Codec
import MVCC
import Raft
import V2Store

/// A message from a worker thread to the event loop.
package enum LoopMessage: Sendable {
    /// The ticket of the last of `requests` persist requests that shared a commit.
    case persisted(PersistTicket, requests: Int, bytes: Int)
    /// The result of `LogQueue.read`.
    case entriesRead([LogEntry])
    /// The result of `LogQueue.fetch`.
    case fetched(Message, [EntryPayload]?)
    case applied(AppliedBatch)
    case read(number: UInt64, ReadResult)
    case v3Read(number: UInt64, MVCCResult<OperationResult>)
    /// The events found by a history query, and the first revision that was not scanned.
    case changes(HistoryQuery, [MVCCEvent], next: Int64)
    case leaseKeys(lease: Int64, [[UInt8]])
    case watch(WatchToken, TreePath, HistoryLookup, index: UInt64)
    /// The history lookup of a v2 watch was rejected because too many are queued.
    case watchRefused(WatchToken, TreePath)
    /// The time up to which one slice of nodes expires.
    case expirySlice(Int64)
    case stateDurable(Index, isIdle: Bool = false)
    /// The log has been compacted up to this position.
    case logCompacted(LogPosition)
    /// The log size that the free space of the disk allows has changed.
    case logBytesAllowed(Int)
    /// Writes to a file are stalled, or the stall has ended (nil).
    case writeStalled(WrittenFile, WriteStall?)
    case commitDuration(nanoseconds: UInt64, isLog: Bool)
    case flushed
    case digests([StateDigest])
    /// A snapshot has replaced the log and the state.
    case installed(AppliedState)
}

/// The parts of the state that the event loop needs at startup and after a snapshot is installed.
package struct AppliedState: Sendable {
    package var position: LogPosition
    /// Nanoseconds since 1970 UTC.
    package var newestTime: Int64
    package var keysIndex: UInt64
    package var earliestExpiration: Int64?
    package var members: [Member]
    package var clusterVersion: String
    package var authStore: V2AuthStore
    package var revisions: (current: Int64, compacted: Int64)
    package var leases: [(id: Int64, seconds: Int64)]
    package var leaseCheckpoint: LeaseCheckpoint

    package init(
        position: LogPosition, newestTime: Int64, keysIndex: UInt64, earliestExpiration: Int64?, members: [Member],
        clusterVersion: String, authStore: V2AuthStore, revisions: (current: Int64, compacted: Int64),
        leases: [(id: Int64, seconds: Int64)], leaseCheckpoint: LeaseCheckpoint
    ) {
        self.position = position
        self.newestTime = newestTime
        self.keysIndex = keysIndex
        self.earliestExpiration = earliestExpiration
        self.members = members
        self.clusterVersion = clusterVersion
        self.authStore = authStore
        self.revisions = revisions
        self.leases = leases
        self.leaseCheckpoint = leaseCheckpoint
    }
}

/// One of the member's two database files.
package enum WrittenFile: Sendable { case log, state }

/// The result of one applied entry. Not a tuple, for the same reason as `Reply`.
package struct AppliedRequest: Sendable {
    package let request: UInt64
    /// Nil for entries that are not changes of keys.
    package let operation: Command.Operation?
    package let outcome: AppliedOutcome

    package init(request: UInt64, operation: Command.Operation?, outcome: AppliedOutcome) {
        self.request = request
        self.operation = operation
        self.outcome = outcome
    }
}

/// The results of consecutive applied entries, in order.
package struct AppliedBatch: Sendable {
    package var upTo: LogPosition
    /// The time of the newest entry, in nanoseconds since 1970 UTC.
    package var newestTime: Int64
    package var keysIndex: UInt64
    /// The time taken to apply the batch.
    package var nanoseconds: UInt64
    /// Iterate by index: a loop over the results themselves would copy each of them twice.
    package var results: [AppliedRequest]
    package var earliestExpiration: Int64?
    package var revisions: (current: Int64, compacted: Int64)
    /// All members, if an entry changed them.
    package var members: [Member]?
    /// The users and roles, if an entry changed them.
    package var authStore: V2AuthStore?

    package init(
        upTo: LogPosition, newestTime: Int64, keysIndex: UInt64, nanoseconds: UInt64, results: [AppliedRequest],
        earliestExpiration: Int64?, revisions: (current: Int64, compacted: Int64), members: [Member]?, authStore: V2AuthStore?
    ) {
        self.upTo = upTo
        self.newestTime = newestTime
        self.keysIndex = keysIndex
        self.nanoseconds = nanoseconds
        self.results = results
        self.earliestExpiration = earliestExpiration
        self.revisions = revisions
        self.members = members
        self.authStore = authStore
    }
}
