import Auth
import NIOCore
import ReplicaCore
import V2Store

/// The replica's interface for the client API. It declares the status, members, statistics and backups, and the
/// requests of the v2 API. The protocols that it inherits group the rest by topic.
///
/// Confined to one connection loop, where `ReplicaProxy` implements it. Every call is made on it,
/// and each completion handler runs on it exactly once, possibly before the call returns.
package protocol ReplicaBackend: KVBackend, AuthBackend, MaintenanceBackend, InspectionBackend {
    var status: ReplicaStatus { get }
    var origin: ResponseOrigin { get }
    /// Whether this member rejects clients because its state differs from that of other members.
    var isQuarantined: Bool { get }
    /// The members known to be quarantined, including this one. Each is shown with a CORRUPT alarm that restricts no
    /// other member.
    var quarantinedMembers: [UInt64] { get }

    /// Proposes a write, and completes when it is applied on this member.
    ///
    /// - Parameter client: The client's address as text, stored in the log entry.
    /// - Returns: A token for `withdraw`.
    @discardableResult
    func propose(_ command: Command, client: [UInt8], completion: @escaping (ProposalResult) -> Void) -> RequestToken

    /// Returns the cached result for `path` at index `status.keysIndex`, without involving another thread. On nil, call
    /// `read`.
    func cached(_ path: TreePath, recursive: Bool) -> CachedRead?

    /// Reads from the tree. With `quorum`, the read is linearizable and waits for ReadIndex first.
    ///
    /// - Parameter encoder: Encodes a listing that is too large to build in memory. A caller that passes nil wants only
    ///   a file, and gets a "not a file" error for such a directory.
    @discardableResult
    func read(
        _ path: TreePath, recursive: Bool, quorum: Bool, encoder: (any ListingEncoding)?,
        completion: @escaping (ReadResult) -> Void
    ) -> RequestToken

    /// Caches an encoded listing for `cached` until something below `path` changes.
    ///
    /// Call it only from the completion handler of the `read` that produced the listing, and only if no listed node has
    /// a TTL, because the remaining TTL changes over time.
    func cacheListing(_ body: ByteBuffer, path: TreePath, recursive: Bool)

    /// Registers a watcher. The sink first gets `started`, `cleared` or `unavailable`, then events.
    ///
    /// - Parameter since: The `waitIndex`, or zero if the request has none.
    /// - Returns: A token for `cancel`. A watch that has ended (one-shot after its event, or cleared) need not be
    ///   cancelled.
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
    var authStores: AuthStores { get }
    /// Changes whenever `authStores` changes.
    var authVersion: UInt64 { get }
    /// A fast path for `authStores.v2.isEnabled`, which every request checks.
    var isV2AuthEnabled: Bool { get }
    /// Called on the event loop after `authStores` has changed. There is only one observer.
    var onAuthChange: (() -> Void)? { get set }

    /// Changes v2 users or roles, and completes when the change is applied on this member.
    ///
    /// - Parameter client: The caller, encoded by `Requester`.
    func changeV2Auth(_ command: V2AuthCommand, client: [UInt8], completion: @escaping (V2AuthChangeResult) -> Void)

    /// In the completion handler of a write or a read, the first call returns when that request passed its stages.
    func takeTiming() -> RequestTiming?

    /// Brings `storeStatistics`, `counters`, `peers`, `followers` and `appendCounts` up to date for the completion
    /// handler.
    func refreshStatistics(completion: @escaping () -> Void)

    /// Runs `body` behind the responses to other requests, in time slices. For work that grows with the member's state.
    func scheduleBulkWork(_ body: @escaping () -> Void)

    var storeStatistics: StoreStatistics { get }
    var counters: ReplicaCounters { get }
    /// The other members, ordered by id.
    var peers: [PeerRecord] { get }

    /// Makes a hot backup: a complete, verified copy in a separate file for the caller to stream.
    ///
    /// The caller must always call the copy's `done` when it no longer needs the file; the next backup starts only
    /// then. `withdraw` cancels a backup in progress.
    @discardableResult
    func backup(completion: @escaping (Result<BackupCopy, Unavailable>) -> Void) -> RequestToken
}
