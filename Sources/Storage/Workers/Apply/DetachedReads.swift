import Auth
import Codec
import MVCC
import ReplicaCore
import StateStore
import StorageFiles
import V2Store

/// The readers that have their own threads and connections, as the apply thread sees them. They post their results
/// themselves.
package protocol DetachedReads: AnyObject {
    /// Closes all connections until `resume`. The readers are suspended at first.
    func suspend()
    func resume(_ machine: StateMachine) throws(StorageError)
    /// Called before each step's items, and after their results are posted.
    func beginStep(_ machine: StateMachine)
    func endStep(_ machine: StateMachine) throws(StorageError)
    /// Returns the result if there is one already.
    func handle(_ request: CatchUpRequest, _ machine: StateMachine) throws(StorageError) -> LoopMessage?
    /// All entries that were applied before the listing are flushed.
    func submit(_ listing: V2Listing)
    func submit(_ scan: V2WatchScan)
}

/// A v3 query that may need a long scan of the file.
package enum CatchUpRequest: Sendable {
    /// Reads past revisions for a group of unsynced watchers.
    case revisions(CatchUpQuery)
    /// Lists the keys of a large lease. All entries that were applied before the request are flushed.
    case leaseKeys(LeaseKeyQuery, below: RangeLimit)
}

/// A v2 read on its way through the threads.
package struct V2Listing: Sendable {
    package var number: UInt64
    package var path: TreePath
    package var isRecursive: Bool
    /// Nil if the caller does not accept a large listing.
    package var encoder: (any ListingEncoding)?
    /// Set when the disk has no space for the temporary file, so that the listing is built in memory.
    package var isWithoutFile = false
    /// Cancelled when the client disconnects.
    package var cancellation = CancellationToken()
    /// A listing that has not started by then times out.
    package var deadline: MonotonicTime

    package init(_ request: V2Read, deadline: MonotonicTime) {
        number = request.number
        path = request.path
        isRecursive = request.isRecursive
        encoder = request.encoder
        self.deadline = deadline
    }
}

/// The search for a v2 watch's first event.
package struct V2WatchScan: Sendable {
    package var token: WatchToken
    package var path: TreePath
    package var isRecursive: Bool
    package var since: UInt64
    /// Cancelled when the watcher is.
    package var cancellation = CancellationToken()

    package init(_ lookup: V2WatchLookup) {
        token = lookup.token
        path = lookup.path
        isRecursive = lookup.isRecursive
        since = lookup.since
    }
}

extension CancellationToken: Cancellable {}
