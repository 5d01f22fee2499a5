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
    /// The events found by a catch-up query, and the first revision that is not complete, with the position in it if it
    /// is read in pieces.
    case changes(CatchUpQuery, [MVCCEvent], next: Int64, rest: RevisionCursor?)
    /// Nil if the lease has ended.
    case leaseKeys(LeaseKeyQuery, [[UInt8]]?)
    /// The keys of the lease exceed the limit for a response.
    case tooManyLeaseKeys(LeaseKeyQuery)
    case watch(WatchToken, TreePath, EventLookup, index: UInt64)
    /// The history lookup of a v2 watch was rejected because too many are queued.
    case watchRejected(WatchToken, TreePath)
    /// The time up to which one slice of nodes expires.
    case expirySlice(Int64)
    case stateDurable(Index, isIdle: Bool = false)
    /// The log has been compacted up to this position.
    case logCompacted(LogPosition)
    /// The log size that the free space of the disk allows has changed.
    case logBytesAllowed(Int)
    /// The entries up to this one are older than the retention, or are to be forgotten.
    case logExpired(Index)
    /// Writes to a file are stalled, or the stall has ended (nil).
    case writeStalled(WrittenFile, WriteStall?)
    case commitDuration(nanoseconds: UInt64, isLog: Bool)
    case flushed
    case digests([StateDigest])
    /// A snapshot has replaced the log and the state.
    case installed(AppliedState)
}

/// One of the member's two database files.
package enum WrittenFile: Sendable { case log, state }
