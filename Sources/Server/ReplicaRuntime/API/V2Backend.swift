import Auth
import NIOCore
import V2Store

/// The replica's interface for the v2 client API and the peer port.
///
/// Confined to the replica's event loop: every call is made on it, and each completion handler runs on it exactly once, possibly
/// before the call returns.
package protocol V2Backend: AnyObject {
    var status: ReplicaStatus { get }
    var origin: ResponseOrigin { get }
    /// Whether this member rejects clients because its state differs from that of other members.
    var isQuarantined: Bool { get }
    /// The members known to be quarantined, including this one. Each is shown with a CORRUPT alarm that restricts no other
    /// member.
    var quarantinedMembers: [UInt64] { get }

    /// Proposes a write, and completes when it is applied on this member.
    ///
    /// - Parameter client: The client's address as text, stored in the log entry.
    /// - Returns: A token for `withdraw`.
    @discardableResult
    func propose(_ command: Command, client: [UInt8], completion: @escaping (ProposalResult) -> Void) -> RequestToken

    /// Returns the cached result for `path` at index `status.keysIndex`, without involving another thread. On nil, call `read`.
    func cached(_ path: TreePath, recursive: Bool) -> CachedRead?

    /// Reads from the tree. With `quorum`, the read is linearizable and waits for ReadIndex first.
    ///
    /// - Parameter encoder: Encodes a listing that is too large to build in memory. A caller that passes nil wants only a file,
    ///   and gets a "not a file" error for such a directory.
    @discardableResult
    func read(
        _ path: TreePath, recursive: Bool, quorum: Bool, encoder: (any ListingEncoding)?,
        completion: @escaping (ReadResult) -> Void
    ) -> RequestToken

    /// Withdraws a request whose client has disconnected. Its completion handler is not called.
    ///
    /// A write that has been neither appended nor forwarded is dropped; any other may still be applied. Does nothing if the
    /// request has already completed.
    func withdraw(_ token: RequestToken)

    /// Caches an encoded listing for `cached` until something below `path` changes.
    ///
    /// Call it only from the completion handler of the `read` that produced the listing, and only if no listed node has a TTL,
    /// because the remaining TTL changes over time.
    func cacheListing(_ body: ByteBuffer, path: TreePath, recursive: Bool)

    /// Registers a watcher. The sink first gets `started`, `cleared` or `unavailable`, then events.
    ///
    /// - Parameter since: The `waitIndex`, or zero if the request has none.
    /// - Returns: A token for `cancel`. A watch that has ended (one-shot after its event, or cleared) need not be cancelled.
    func watch(
        _ path: TreePath, recursive: Bool, isStream: Bool, since: UInt64, sink: any WatchSink
    ) -> WatchToken

    /// Removes the watcher. Does nothing if it is already gone.
    func cancel(_ token: WatchToken)

    /// All members of the cluster, ordered by id.
    var members: [MemberRecord] { get }

    /// Changes the membership, and completes when the change is applied on this member.
    func change(_ change: MemberChange, completion: @escaping (MemberChangeResult) -> Void)

    /// The statistics of the connections to the followers; nil unless this member is the leader.
    var followers: [FollowerRecord]? { get }
    var appendCounts: (received: UInt64, sent: UInt64) { get }
    /// The users, roles and authentication switches as applied on this member.
    var authStore: V2AuthStore { get }
    /// Changes whenever `authStore` changes.
    var authVersion: UInt64 { get }
    /// A fast path for `authStore.isEnabled`, which every request checks.
    var isV2AuthEnabled: Bool { get }
    /// Called on the event loop after `authStore` has changed. There is only one observer.
    var onAuthChange: (() -> Void)? { get set }

    /// Changes v2 users or roles, and completes when the change is applied on this member.
    ///
    /// - Parameter client: The caller, encoded by `Requester`.
    func changeV2Auth(_ command: V2AuthCommand, client: [UInt8], completion: @escaping (V2AuthChangeResult) -> Void)

    var storeStatistics: StoreStatistics { get }
    var counters: ReplicaCounters { get }
    /// The other members, ordered by id.
    var peers: [PeerRecord] { get }

    /// Makes a hot backup: a complete, verified copy in a separate file for the caller to stream.
    ///
    /// The caller must always call the copy's `done` when it no longer needs the file; the next backup starts only then. A few
    /// requests may queue, and further ones fail as overloaded. `withdraw` cancels a backup in progress.
    @discardableResult
    func backup(completion: @escaping (Result<BackupCopy, Unavailable>) -> Void) -> RequestToken
}

extension V2Backend {
    package var isQuarantined: Bool { false }
    package var quarantinedMembers: [UInt64] { [] }

    @discardableResult
    package func read(_ path: TreePath, recursive: Bool, quorum: Bool, completion: @escaping (ReadResult) -> Void) -> RequestToken
    {
        read(path, recursive: recursive, quorum: quorum, encoder: nil, completion: completion)
    }
}

/// A transient failure, which is never written to the log. v2 clients see error 300 with a specific cause.
package enum Unavailable: Error, Equatable, Sendable {
    case timedOut
    /// The leader was lost while the request was pending. It may still be applied.
    case timedOutLeaderLost
    /// The connection to the leader was lost while the request was pending. It may still be applied.
    case timedOutConnectionLost
    /// No leader was known at all.
    case noLeader
    case stopped
    case diskFull
    /// Another program has a write transaction open on the member's files.
    case filesLocked
    /// The member's files were removed while it was running.
    case filesRemoved
    /// This member cannot write and another member is the leader. The request had no effect and can be retried on another member.
    case servedByOthers
    /// The state of this member differs from that of other members.
    case corrupt
    /// Too many requests are pending.
    case overloaded
    /// A failure that a retry will not fix, with a message for the operator.
    case failed(String)

    /// The response to a v2 write under a NOSPACE alarm.
    static let quotaExceeded = Unavailable.failed("database space exceeded; delete keys or raise --quota-backend-bytes")
}

package enum ProposalResult: Sendable {
    case applied(Event)
    /// Rejected by the store, with the v2 index at that time.
    case refused(V2StoreError, index: UInt64)
    /// The caller had lost the permission by the time the entry was applied.
    case denied
    case unavailable(Unavailable)
}

package typealias V2AuthChangeResult = ChangeResult<V2AuthOutcome, V2AuthError>

/// The result of a change of users or roles.
package enum ChangeResult<Outcome: Sendable, Rejection: Error>: Sendable {
    case done(Outcome)
    case refused(Rejection)
    /// The caller had lost the permission by the time the entry was applied.
    case denied
    /// The cluster may still contain a member that cannot apply the change. Carries a message for the user.
    case notYet(String)
    case unavailable(Unavailable)
}

/// A read result that the event loop can serve from its cache.
package enum CachedRead: Sendable {
    case file(TreeNode)
    /// A complete response body, as passed to `cacheListing`.
    case listing(ByteBuffer)
    case refused(V2StoreError)
}

package struct ReadResult: Sendable {
    package enum Outcome: Sendable {
        case found(GetResult)
        /// A large listing, encoded.
        case listed(ListingFile)
        case refused(V2StoreError)
        case unavailable(Unavailable)
    }

    package var outcome: Outcome
    /// The v2 index at which the tree was read, or zero if it was not read.
    package var index: UInt64

    package init(_ outcome: Outcome, index: UInt64) {
        self.outcome = outcome
        self.index = index
    }
}

/// Identifies a pending proposal, read or backup.
package enum RequestToken: Hashable, Sendable {
    /// The request completed before the call returned.
    case completed
    case proposal(UInt64)
    case read(UInt64)
    case backup(UInt64)
}

/// Identifies a registered watcher.
package struct WatchToken: Hashable, Sendable {
    package let number: UInt64

    package init(_ number: UInt64) { self.number = number }
}

/// The receiver of one v2 watcher's events. Called only on the replica's event loop.
///
/// A one-shot watch gets one `push` and is then removed. As in etcd, so is a stream whose first event was found in the history.
package protocol WatchSink: AnyObject {
    /// The watch is registered, or its event was found in the history. `index` is the v2 index at that moment.
    func started(index: UInt64)
    /// The history no longer contains the `waitIndex`. This ends the watch.
    func cleared(oldest: UInt64, index: UInt64)
    /// Delivers one event. `twice` is set where etcd sends the event to a stream twice; one-shot watches ignore it.
    func push(_ event: SharedEvent, twice: Bool)
    /// The last `push` of a batch has been made, and the sink should flush.
    func flushEvents()
    /// The server is stopping. This ends the watch.
    func ended()
    /// The watch could not be started, for example because the history scan failed. This ends the watch.
    func unavailable(_ reason: Unavailable)
}

/// An event shared by any number of watchers, and encoded by the first that needs it. Confined to the replica's event loop.
package final class SharedEvent {
    package let event: Event
    /// The client API's encoding of the event; opaque to this module.
    package var encoded: ByteBuffer?

    package init(_ event: Event) { self.event = event }
}

/// A finished hot backup in a file.
package struct BackupCopy {
    package let path: String
    /// Size of the file in bytes.
    package let size: UInt64
    /// The state hash of the backup, formatted for display.
    package let stateHash: String
    /// Whether another backup is waiting for this one to be released. Call it on the replica's event loop.
    package let hasWaiter: () -> Bool
    /// Removes the file. Call it once, on the replica's event loop.
    package let done: () -> Void

    package init(
        path: String, size: UInt64, stateHash: String, hasWaiter: @escaping () -> Bool = { false }, done: @escaping () -> Void
    ) {
        self.path = path
        self.size = size
        self.stateHash = stateHash
        self.hasWaiter = hasWaiter
        self.done = done
    }
}
