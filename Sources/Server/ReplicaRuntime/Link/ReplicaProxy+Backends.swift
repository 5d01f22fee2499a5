import Auth
import Codec
import History
import MVCC
import NIOCore
import ReplicaCore
import V2Store

extension ReplicaProxy: ReplicaBackend {
    // MARK: From the view

    package var status: ReplicaStatus {
        var status = view.status
        status.now = view.clockOffset + WallClock.bootTime
        return status
    }

    package var origin: ResponseOrigin { view.status.origin }
    package var appliedIndex: UInt64 { view.status.appliedIndex }
    package var revisions: (current: Int64, compacted: Int64) {
        (view.reads.revisions.current, view.reads.revisions.compacted)
    }
    package var isQuarantined: Bool { view.isQuarantined }
    package var quarantinedMembers: [UInt64] { view.quarantinedMembers }
    package var members: [MemberRecord] { view.members }
    package var isLearner: Bool { view.isLearner }
    package var alarms: [MemberAlarm] { view.alarms }
    package var authStores: AuthStores { view.authStores }
    package var v3AuthStore: V3AuthStore { view.authStores.v3 }
    package var authVersion: UInt64 { view.authVersion }
    package var isV2AuthEnabled: Bool { view.authStores.v2.isEnabled }
    package var isV3AuthEnabled: Bool { view.authStores.v3.isEnabled }
    package var storeBytes: (total: UInt64, inUse: UInt64) { view.storeBytes }
    /// Includes the space of copies in transit, which are temporary or give way.
    package var freeDiskBytes: UInt64? {
        let facts = link.survey.latest
        return facts.freeBytes.map { UInt64(clamping: $0 + facts.transferBytes) }
    }

    package var maxStoreBytes: UInt64 {
        if (1..<UInt64.max).contains(view.quotaBytes) { return view.quotaBytes }
        return freeDiskBytes.map { storeBytes.total + $0 } ?? UInt64(Int64.max)
    }

    package func mayGrow(by bytes: Int) -> Bool {
        let quota = view.quotaBytes
        let inUse = storeBytes.inUse
        if quota == 0 || inUse + UInt64(max(0, bytes)) <= quota { return true }
        // The replica decides whether to raise the alarm.
        send { _ = $0.replica.alarms.mayGrow(by: bytes, inUse: inUse) }
        return false
    }

    package func user(ofToken digest: [UInt8]) -> AuthName? {
        let view = view
        let now = WallClock.monotonic
        return link.tokens.withValue { $0.user(digest, view.authStores.v3, version: view.authVersion, at: now) }
    }

    // MARK: Statistics

    package var counters: ReplicaCounters { statistics.counters }
    package var storeStatistics: StoreStatistics { statistics.store }
    package var peers: [PeerRecord] { statistics.peers }
    package var followers: [FollowerRecord]? { statistics.followers }
    package var appendCounts: (received: UInt64, sent: UInt64) { statistics.appendCounts }
    package var archiverStatus: ArchiverStatus { statistics.archiver }
    package func takeTiming() -> RequestTiming? { reads.pending.takeTiming() ?? timing.take() }

    package func refreshStatistics(completion: @escaping () -> Void) {
        let store = { [self] (fetched: ReplicaStatistics) in
            statistics = fetched
            completion()
        }
        ask(store) { end, done in done(end.service.statistics) }
    }

    // MARK: Reads

    @discardableResult
    package func read(
        _ cursor: ReadCursor, isSerializable: Bool, completion: @escaping (MVCCResult<ReadPage>) -> Void
    ) -> RequestToken {
        if cursor.isNewRequest { link.readCounts.withLockedValue { $0.count(read: cursor.operation) } }
        return reads.pending.read(cursor, isSerializable: isSerializable, completion: completion)
    }

    @discardableResult
    package func waitForReadIndex(completion: @escaping (Unavailable?) -> Void) -> RequestToken {
        call(completion) { $0.replica.reads.waitForReadIndex(completion: $1) }
    }

    /// A cache that is ahead of the view may hold data that the view's users must not authorise. `read` then looks
    /// again.
    package func cached(_ path: TreePath, recursive: Bool) -> CachedRead? {
        if view.isQuarantined { return nil }
        return link.v2Cache.withValue { $0.serve(path, recursive: recursive, at: view.status.keysIndex) }
    }

    @discardableResult
    package func read(
        _ path: TreePath, recursive: Bool, quorum: Bool, encoder: (any ListingEncoding)?,
        completion: @escaping (ReadResult) -> Void
    ) -> RequestToken {
        if quorum, view.reads.isLinearizable, encoder != nil, let cached = cached(path, recursive: recursive) {
            completion(ReadResult(cached.outcome, index: view.status.keysIndex))
            return .completed
        }
        let noteIndex = { [self] (result: ReadResult) in
            readIndex = result.index
            completion(result)
        }
        return call(noteIndex) { end, done in
            guard !quorum, encoder != nil, let cached = end.replica.reads.cached(path, recursive: recursive) else {
                return end.replica.reads.read(
                    path, recursive: recursive, quorum: quorum, encoder: encoder, completion: done)
            }
            done(ReadResult(cached.outcome, index: end.replica.statistics.keysIndex))
            return .completed
        }
    }

    package func cacheListing(_ body: ByteBuffer, path: TreePath, recursive: Bool) {
        send { [readIndex] end in
            // Otherwise the event that would invalidate it may have passed.
            guard end.replica.statistics.keysIndex == readIndex else { return }
            end.replica.reads.cacheListing(body, path: path, recursive: recursive)
        }
    }

    // MARK: Watches

    package func watch(_ path: TreePath, recursive: Bool, isStream: Bool, since: UInt64, sink: any WatchSink)
        -> WatchToken
    {
        let number = newNumber()
        watches.v2[number] = (sink, isStream)
        send { $0.watches.watch(number, path, recursive: recursive, isStream: isStream, since: since) }
        return WatchToken(number)
    }

    package func cancel(_ token: WatchToken) {
        if watches.v2.removeValue(forKey: token.number) != nil { send { $0.watches.cancel(v2: token.number) } }
    }

    package func openWatches(_ sink: any MVCCWatchSink) -> WatchStreamToken {
        let number = newNumber()
        watches.streams[number] = ProxiedStream(sink, number: number, send: send)
        send { $0.watches.open(number) }
        return WatchStreamToken(number)
    }

    package func add(_ watch: MVCCWatch, to stream: WatchStreamToken) {
        send { $0.watches.withStream(stream.number) { $0.add(watch, to: $1) } }
    }

    package func cancel(watch: Int64, of stream: WatchStreamToken) {
        send { $0.watches.withStream(stream.number) { $0.cancel(watch: watch, of: $1) } }
    }

    package func requestProgress(of stream: WatchStreamToken) {
        send { $0.watches.withStream(stream.number) { $0.requestProgress(of: $1) } }
    }

    package func resume(_ stream: WatchStreamToken) { send { $0.watches.resume(stream.number) } }

    package func close(_ stream: WatchStreamToken) {
        if watches.streams.removeValue(forKey: stream.number) != nil { send { $0.watches.close(stream.number) } }
    }

    // MARK: Leases, users and the cluster

    package func listLeases(completion: @escaping (@escaping LeaseList) -> Void) {
        ask(completion) { end, done in done(end.replica.leases.list) }
    }

    package func keepAlive(lease: Int64, completion: @escaping (Result<LeaseTime?, Unavailable>) -> Void) {
        ask(completion) { $0.replica.leases.keepAlive(lease: lease, completion: $1) }
    }

    package func timeToLive(
        lease: Int64, keys: LeaseKeyQuery.Selection?, completion: @escaping (Result<LeaseTime?, Unavailable>) -> Void
    ) {
        ask(completion) { $0.replica.leases.timeToLive(lease: lease, keys: keys, completion: $1) }
    }

    package func changeV2Auth(
        _ command: V2AuthCommand, client: [UInt8], completion: @escaping (V2AuthChangeResult) -> Void
    ) {
        ask(completion) { $0.replica.accounts.change(command, client: client, completion: $1) }
    }

    package func changeV3Auth(
        _ command: V3AuthCommand, client: [UInt8], completion: @escaping (V3AuthChangeResult) -> Void
    ) {
        ask(completion) { $0.replica.accounts.change(command, client: client, completion: $1) }
    }

    /// The replica may have changed its users by the time the command arrives, so it gets the version that authorised
    /// it.
    package func change(_ change: MemberChange, completion: @escaping (MemberChangeResult) -> Void) {
        let version = view.authVersion
        ask(completion) { $0.replica.memberChanges.change(change, authVersion: version, completion: $1) }
    }

    package func addLearner(peerURLs: [String], completion: @escaping (MemberChangeResult) -> Void) {
        let version = view.authVersion
        ask(completion) {
            $0.replica.memberChanges.addLearner(peerURLs: peerURLs, authVersion: version, completion: $1)
        }
    }

    package func promote(member: UInt64, completion: @escaping (PromotionResult) -> Void) {
        ask(completion) { $0.replica.memberChanges.promote(member: member, completion: $1) }
    }

    package func upgradeStatus(completion: @escaping (UpgradeStatus) -> Void) {
        ask(completion) { end, done in done(end.replica.memberChanges.upgradeStatus()) }
    }

    package func finalizeUpgrade(to format: Int, completion: @escaping (MemberChangeResult) -> Void) {
        let version = view.authVersion
        ask(completion) { $0.replica.memberChanges.finalizeUpgrade(to: format, authVersion: version, completion: $1) }
    }

    package func moveLeadership(to member: UInt64, completion: @escaping (LeadershipResult) -> Void) {
        ask(completion) { $0.replica.leadership.move(to: member, completion: $1) }
    }

    // MARK: Maintenance

    package func setAlarm(_ alarm: MemberAlarm, isRaised: Bool, completion: @escaping (Unavailable?) -> Void) {
        ask(completion) { $0.replica.alarms.set(alarm, isRaised: isRaised, completion: $1) }
    }

    package func reclaimSpace(awaitsCompaction: Bool, completion: @escaping (Unavailable?) -> Void) {
        ask(completion) { $0.replica.maintenance.reclaimSpace(awaitsCompaction: awaitsCompaction, completion: $1) }
    }

    package func hash(revision: Int64, completion: @escaping (MVCCResult<MVCCHash>) -> Void) {
        reads.pending.hash(revision: revision, completion: completion)
    }

    package func inspect(_ work: @escaping @Sendable (Inspection) -> Void) -> (@Sendable () -> Void)? {
        link.threads.map { $0.inspector.submit(work, through: $0.applyWorker) }
    }

    /// The part of a `BackupCopy` that may leave the replica's loop.
    private struct Backup: Sendable {
        let source: CopySource
        let stateHash: String
        let mayBeStale: Bool
    }

    @discardableResult
    package func backup(completion: @escaping (Result<BackupCopy, Unavailable>) -> Void) -> RequestToken {
        let number = newNumber()
        let adopt = { [self] (result: Result<Backup, Unavailable>) in completion(result.map { copy(of: $0, number) }) }
        return call(number: number, adopt) { end, done in
            end.replica.copies.backup { result in
                if case .success(let copy) = result { end.backups[number] = copy }
                done(result.map { Backup(source: $0.source, stateHash: $0.stateHash, mayBeStale: $0.mayBeStale) })
            }
        }
    }

    private func copy(of backup: Backup, _ number: UInt64) -> BackupCopy {
        var hasWaiter = false
        return BackupCopy(source: backup.source, stateHash: backup.stateHash, mayBeStale: backup.mayBeStale) { [self] in
            // The caller polls, and gets the response to its previous question.
            ask({ hasWaiter = $0 }) { end, done in done(end.backups[number]?.hasWaiter() ?? false) }
            return hasWaiter
        } done: { [self] in
            send { $0.backups.removeValue(forKey: number)?.done() }
        }
    }
}

extension CachedRead {
    fileprivate var outcome: ReadResult.Outcome {
        switch self {
        case .file(let node): .found(.file(node))
        case .listing(let body): .encoded(body)
        case .rejected(let error): .rejected(error)
        }
    }
}
