import Auth
import MVCC
import NIOCore
import ReplicaCore
import V2Store

/// Names the component that serves each call of the client APIs.
extension ReplicaService: V2Backend, KVBackend, AuthBackend, MaintenanceBackend {
    package var status: ReplicaStatus { replica.statistics.status }
    package var origin: ResponseOrigin { replica.statistics.origin }
    package var appliedIndex: UInt64 { replica.statistics.appliedIndex }
    package var storeStatistics: StoreStatistics { replica.statistics.store }
    package var counters: ReplicaCounters {
        var counters = replica.statistics.counters(pinnedWALBytes: queues.pinnedWALBytes)
        counters.mvcc.compactedRows = queues.compactedRows
        return counters
    }
    package func takeTiming() -> RequestTiming? { replica.takeTiming() }
    package var peers: [PeerRecord] { network.records }
    package var followers: [FollowerRecord]? { network.followers }
    package var appendCounts: (received: UInt64, sent: UInt64) { network.appendCounts }
    package var isQuarantined: Bool { replica.quarantine.isActive }
    package var quarantinedMembers: [UInt64] { replica.quarantine.members }

    @discardableResult
    package func propose(_ command: Command, client: [UInt8], completion: @escaping (ProposalResult) -> Void) -> RequestToken {
        onLoop.writes.propose(command, client: client, completion: completion)
    }
    @discardableResult
    package func propose(
        _ command: MVCCCommand, client: [UInt8], completion: @escaping (MVCCResult<MVCCOutcome>) -> Void
    ) -> RequestToken { onLoop.writes.propose(command, client: client, completion: completion) }
    package func withdraw(_ token: RequestToken) { onLoop.withdraw(token) }

    @discardableResult
    package func read(
        _ path: TreePath, recursive: Bool, quorum: Bool, encoder: (any ListingEncoding)?,
        completion: @escaping (ReadResult) -> Void
    ) -> RequestToken { onLoop.reads.read(path, recursive: recursive, quorum: quorum, encoder: encoder, completion: completion) }
    @discardableResult
    package func read(
        _ operation: Operation, isSerializable: Bool, completion: @escaping (MVCCResult<OperationResult>) -> Void
    ) -> RequestToken { onLoop.reads.read(operation, isSerializable: isSerializable, completion: completion) }
    @discardableResult
    package func waitForReadIndex(completion: @escaping (Unavailable?) -> Void) -> RequestToken {
        onLoop.reads.waitForReadIndex(completion: completion)
    }
    package func cached(_ path: TreePath, recursive: Bool) -> CachedRead? { replica.reads.cached(path, recursive: recursive) }
    package func cacheListing(_ body: ByteBuffer, path: TreePath, recursive: Bool) {
        replica.reads.cacheListing(body, path: path, recursive: recursive)
    }

    package func watch(_ path: TreePath, recursive: Bool, isStream: Bool, since: UInt64, sink: any WatchSink) -> WatchToken {
        onLoop.v2Watches.watch(path, recursive: recursive, isStream: isStream, since: since, sink: sink)
    }
    package func cancel(_ token: WatchToken) { replica.v2Watches.cancel(token) }
    package var revisions: (current: Int64, compacted: Int64) { replica.v3Watches.revisions }
    package func openWatches(_ sink: any MVCCWatchSink) -> WatchStreamToken { onLoop.v3Watches.open(sink) }
    package func add(_ watch: MVCCWatch, to stream: WatchStreamToken) { replica.v3Watches.add(watch, to: stream) }
    package func cancel(watch: Int64, of stream: WatchStreamToken) { replica.v3Watches.cancel(watch: watch, of: stream) }
    package func requestProgress(of stream: WatchStreamToken) { replica.v3Watches.requestProgress(of: stream) }
    package func resume(_ stream: WatchStreamToken) { replica.v3Watches.resume(stream) }
    package func close(_ stream: WatchStreamToken) { replica.v3Watches.close(stream) }

    package func listLeases(completion: @escaping ([Int64]) -> Void) { completion(replica.leases.ids) }
    package func keepAlive(lease: Int64, completion: @escaping (Result<LeaseTime?, Unavailable>) -> Void) {
        onLoop.leases.keepAlive(lease: lease, completion: completion)
    }
    package func timeToLive(
        lease: Int64, keys: LeaseKeyQuery.Selection?, completion: @escaping (Result<LeaseTime?, Unavailable>) -> Void
    ) {
        onLoop.leases.timeToLive(lease: lease, keys: keys, completion: completion)
    }

    package var authStore: V2AuthStore { replica.accounts.store }
    package var v3AuthStore: V3AuthStore { replica.accounts.v3Store }
    package var authVersion: UInt64 { replica.accounts.version }
    package var isV2AuthEnabled: Bool { replica.accounts.isV2Enabled }
    package var isV3AuthEnabled: Bool { replica.accounts.isV3Enabled }
    package var onAuthChange: (() -> Void)? {
        get { replica.accounts.onChange }
        set { replica.accounts.onChange = newValue }
    }
    package var onV3AuthChange: (() -> Void)? {
        get { replica.accounts.onV3Change }
        set { replica.accounts.onV3Change = newValue }
    }
    package func user(ofToken digest: [UInt8]) -> AuthName? { replica.accounts.user(ofToken: digest) }
    package func changeV2Auth(_ command: V2AuthCommand, client: [UInt8], completion: @escaping (V2AuthChangeResult) -> Void) {
        onLoop.accounts.change(command, client: client, completion: completion)
    }
    package func changeV3Auth(_ command: V3AuthCommand, client: [UInt8], completion: @escaping (V3AuthChangeResult) -> Void) {
        onLoop.accounts.change(command, client: client, completion: completion)
    }

    package var members: [MemberRecord] { replica.membership.records }
    package var isLearner: Bool { replica.membership.isLearner }
    package func change(_ change: MemberChange, completion: @escaping (MemberChangeResult) -> Void) {
        onLoop.memberChanges.change(change, completion: completion)
    }
    package func addLearner(peerURLs: [String], completion: @escaping (MemberChangeResult) -> Void) {
        onLoop.memberChanges.addLearner(peerURLs: peerURLs, completion: completion)
    }
    package func promote(member: UInt64, completion: @escaping (PromotionResult) -> Void) {
        onLoop.memberChanges.promote(member: member, completion: completion)
    }
    package func moveLeadership(to member: UInt64, completion: @escaping (LeadershipResult) -> Void) {
        onLoop.leadership.move(to: member, completion: completion)
    }

    package var storeBytes: (total: UInt64, inUse: UInt64) { queues.storeBytes }
    package var maxStoreBytes: UInt64 { files.storeLimit.maxBytes(now: storeBytes.total) }
    package var freeDiskBytes: UInt64? { files.storeLimit.freeDiskBytes }
    package var alarms: [MemberAlarm] { replica.alarms.active }
    package func mayGrow(by bytes: Int) -> Bool { replica.alarms.mayGrow(by: bytes) }
    package func setAlarm(_ alarm: MemberAlarm, isRaised: Bool, completion: @escaping (Unavailable?) -> Void) {
        onLoop.alarms.set(alarm, isRaised: isRaised, completion: completion)
    }
    package func reclaimSpace(awaitsCompaction: Bool, completion: @escaping (Unavailable?) -> Void) {
        onLoop.maintenance.reclaimSpace(awaitsCompaction: awaitsCompaction, completion: completion)
    }
    package func hash(revision: Int64, completion: @escaping (MVCCResult<MVCCHash>) -> Void) {
        onLoop.maintenance.hash(revision: revision, completion: completion)
    }
    @discardableResult
    package func backup(completion: @escaping (Result<BackupCopy, Unavailable>) -> Void) -> RequestToken {
        replica.copies.backup(completion: completion)
    }
}
