import Auth
import Glibc
import MVCC
import NIOCore
import ReplicaCore
import ReplicaRuntime
import TestDoubles

/// The MVCC store of `FakeReplica`: the real store over a memory table, applied synchronously. Watches are fed from
/// history whenever their sinks accept events, as the real replica does for unsynced watchers.
final class FakeStore {
    fileprivate final class Stream {
        let sink: any MVCCWatchSink
        /// Each watch with the next revision to send to it.
        var watches: [(watch: MVCCWatch, next: Int64)] = []
        var pendingProgressRequests = 0

        init(_ sink: any MVCCWatchSink) { self.sink = sink }
    }

    var store = MVCCStore(table: MemoryMVCCTable())
    var alarms: [MemberAlarm] = []
    var quotaBytes: UInt64 = 1 << 40
    var isLearner = false
    /// Called with each command before it is applied.
    var onApply: ((MVCCCommand) -> Void)?
    /// If not nil, catch-up requests queue here instead of completing at once.
    var heldCatchUps: [(Unavailable?) -> Void]?
    /// If not nil, keep-alives wait here for the test to answer them.
    var heldKeepAlives: [(Result<LeaseTime?, Unavailable>) -> Void]?
    /// The same for time-to-live requests.
    var heldLookups: [(Result<LeaseTime?, Unavailable>) -> Void]?
    /// If not nil, the reports of new watches queue here.
    var heldCreations: [() -> Void]?
    /// The same for requests to reclaim space.
    var heldReclaims: [(Unavailable?) -> Void]?
    /// Called on the thread that computes a list of leases.
    var onLeaseList: @Sendable () -> Void = {}
    var unavailable: Unavailable?
    fileprivate var streams: [UInt64: Stream] = [:]
    fileprivate var lastStream: UInt64 = 0
    fileprivate var dueTimes: [Int64: Double] = [:]

    /// The maximum number of revisions sent to a watch at a time.
    private static let maxRevisionsPerBatch: Int64 = 100

    static var seconds: Double {
        var now = timespec()
        clock_gettime(CLOCK_MONOTONIC, &now)
        return Double(now.tv_sec) + Double(now.tv_nsec) / 1e9
    }

    func apply(_ command: MVCCCommand) -> MVCCResult<MVCCOutcome> {
        if let unavailable { return .unavailable(unavailable) }
        onApply?(command)
        let applied = store.apply(command)
        let revision = store.current
        switch (command, applied.outcome) {
        case (.grant(let lease, let seconds), .success): dueTimes[lease] = Self.seconds + Double(seconds)
        case (.revoke(let leases, _), .success): for lease in leases { dueTimes[lease] = nil }
        default: break
        }
        if !applied.events.isEmpty { feedAll() }
        switch applied.outcome {
        case .success(let outcome): return .done(outcome, revision: revision)
        case .failure(let error): return .rejected(error, revision: revision)
        }
    }

    /// Expires leases, as the leader does.
    func expireLeases() {
        let now = Self.seconds
        for lease in dueTimes.filter({ $0.value <= now }).keys.sorted() {
            _ = apply(.revoke(leases: [lease], isExpiry: true))
        }
    }

    private func feedAll() { for stream in streams.keys.sorted() { feed(stream) } }

    fileprivate func feed(_ number: UInt64) {
        while let stream = streams[number] {
            guard let index = stream.watches.firstIndex(where: { $0.next <= store.current }) else { break }
            guard stream.sink.acceptsEvents else { return stream.sink.flush() }
            let (watch, first) = stream.watches[index]
            let last = min(store.current, first + Self.maxRevisionsPerBatch - 1)
            stream.watches[index].next = last + 1
            let events = store.table.changes(
                from: first, upTo: last, in: watch.range, wantsPrevious: watch.wantsPrevious
            )
            .filter { $0.isDeletion ? !watch.withoutDeletions : !watch.withoutPuts }
            if !events.isEmpty {
                stream.sink.events(events.map(SharedMVCCEvent.init), watch: watch.id, revision: store.current)
            }
        }
        guard let stream = streams[number] else { return }
        while stream.pendingProgressRequests > 0 {
            stream.pendingProgressRequests -= 1
            stream.sink.progress(watch: nil, revision: store.current)
        }
        stream.sink.flush()
    }
}

extension FakeReplica: KVBackend {
    var revisions: (current: Int64, compacted: Int64) { (store.store.current, store.store.compacted) }

    @discardableResult
    func propose(_ command: MVCCCommand, client: [UInt8], completion: @escaping (MVCCResult<MVCCOutcome>) -> Void)
        -> RequestToken
    {
        clients.append(client)
        completion(store.apply(command))
        return .completed
    }

    @discardableResult
    func read(_ cursor: ReadCursor, isSerializable: Bool, completion: @escaping (MVCCResult<ReadPage>) -> Void)
        -> RequestToken
    {
        if !isSerializable, let unavailable = store.unavailable {
            completion(.unavailable(unavailable))
        } else {
            cursor.begin(at: store.store.readableRevisions)
            completion(MVCCResult(cursor.step(store.store.table), revision: cursor.revisions?.current ?? 0))
        }
        return .completed
    }

    func waitForReadIndex(completion: @escaping (Unavailable?) -> Void) -> RequestToken {
        if store.heldCatchUps != nil { store.heldCatchUps?.append(completion) } else { completion(store.unavailable) }
        return .completed
    }

    func listLeases(completion: @escaping (@escaping LeaseList) -> Void) {
        completion { [leases = store.store.table.leases.map(\.id), onList = store.onLeaseList] in
            onList()
            return leases
        }
    }

    func keepAlive(lease: Int64, completion: @escaping (Result<LeaseTime?, Unavailable>) -> Void) {
        if store.heldKeepAlives?.append(completion) != nil { return }
        if let seconds = store.store.table.grantedTTL(ofLease: lease) {
            store.dueTimes[lease] = FakeStore.seconds + Double(seconds)
        }
        timeToLive(lease: lease, keys: nil, completion: completion)
    }

    func timeToLive(
        lease: Int64, keys: LeaseKeyQuery.Selection?, completion: @escaping (Result<LeaseTime?, Unavailable>) -> Void
    ) {
        if store.heldLookups != nil { return store.heldLookups?.append(completion) ?? () }
        guard let seconds = store.store.table.grantedTTL(ofLease: lease), let due = store.dueTimes[lease] else {
            return completion(.success(nil))
        }
        var time = LeaseTime(grantedSeconds: seconds, remainingSeconds: Int64(due - FakeStore.seconds))
        if keys != nil { time.keys = store.store.table.keys(ofLease: lease) }
        if case .anyDenied(let user, let permission) = keys {
            time.keys.removeAll { v3AuthStore.allows(user, permission, KeyRange($0)) }
        }
        completion(.success(time))
    }

    func openWatches(_ sink: any MVCCWatchSink) -> WatchStreamToken {
        store.lastStream += 1
        store.streams[store.lastStream] = FakeStore.Stream(sink)
        return WatchStreamToken(store.lastStream)
    }

    func add(_ watch: MVCCWatch, to stream: WatchStreamToken) {
        guard let existing = store.streams[stream.number] else { return }
        let current = store.store.current
        let report = { existing.sink.created(watch: watch.id, revision: current) }
        if store.heldCreations?.append(report) == nil { report() }
        if watch.since > 0, watch.since < store.store.compacted {
            existing.sink.cancelled(watch: watch.id, compacted: store.store.compacted, revision: current)
            return existing.sink.flush()
        }
        existing.watches.append((watch, watch.since > 0 ? watch.since : current + 1))
        // Feeding scans all watches of the stream, and a watch without a start revision has no history to replay.
        if watch.since > 0 { store.feed(stream.number) } else { existing.sink.flush() }
    }

    func cancel(watch: Int64, of stream: WatchStreamToken) {
        guard let existing = store.streams[stream.number],
            let index = existing.watches.firstIndex(where: { $0.watch.id == watch })
        else { return }
        existing.watches.remove(at: index)
        existing.sink.cancelled(watch: watch, compacted: nil, revision: store.store.current)
        existing.sink.flush()
    }

    func requestProgress(of stream: WatchStreamToken) {
        store.streams[stream.number]?.pendingProgressRequests += 1
        store.feed(stream.number)
    }

    func resume(_ stream: WatchStreamToken) { store.feed(stream.number) }

    func close(_ stream: WatchStreamToken) { store.streams[stream.number] = nil }

    var openStreams: Int { store.streams.count }
}

extension FakeReplica: MaintenanceBackend {
    private var states: [KeyValue] {
        store.store.table.changes(from: 1, upTo: store.store.current, in: KeyRange([0], .open), wantsPrevious: false)
            .map(\.state)
    }

    var storeBytes: (total: UInt64, inUse: UInt64) {
        let bytes = states.reduce(4096) { $0 + $1.value.count + $1.key.count }
        return (UInt64(bytes), UInt64(bytes))
    }

    var maxStoreBytes: UInt64 { store.quotaBytes }
    var freeDiskBytes: UInt64? { nil }
    func mayGrow(by bytes: Int) -> Bool { storeBytes.inUse + UInt64(bytes) <= store.quotaBytes }

    var alarms: [MemberAlarm] { store.alarms }
    var isLearner: Bool { store.isLearner }

    func setAlarm(_ alarm: MemberAlarm, isRaised: Bool, completion: @escaping (Unavailable?) -> Void) {
        store.alarms.removeAll { $0 == alarm }
        if isRaised { store.alarms.append(alarm) }
        completion(nil)
    }

    func addLearner(peerURLs: [String], completion: @escaping (MemberChangeResult) -> Void) {
        if members.contains(where: { !$0.peerURLs.filter(peerURLs.contains).isEmpty }) { return completion(.urlExists) }
        let member = MemberRecord(
            id: UInt64(members.count) * 7919, name: "", peerURLs: peerURLs, clientURLs: [], isLearner: true)
        members.append(member)
        completion(.done(member))
    }

    func upgradeStatus(completion: @escaping (UpgradeStatus) -> Void) {
        completion(UpgradeStatus(format: 1, members: []))
    }
    func finalizeUpgrade(to format: Int, completion: @escaping (MemberChangeResult) -> Void) { completion(.done(nil)) }

    func promote(member: UInt64, completion: @escaping (PromotionResult) -> Void) {
        guard let existing = members.first(where: { $0.id == member }) else { return completion(.unknown) }
        completion(existing.isLearner ? .notInSync : .notALearner)
    }

    func moveLeadership(to member: UInt64, completion: @escaping (LeadershipResult) -> Void) { completion(.done) }

    func reclaimSpace(awaitsCompaction: Bool, completion: @escaping (Unavailable?) -> Void) {
        if store.heldReclaims == nil { completion(nil) } else { store.heldReclaims?.append(completion) }
    }

    func hash(revision: Int64, completion: @escaping (MVCCResult<MVCCHash>) -> Void) {
        let (current, compacted) = revisions
        if revision > current { return completion(.rejected(.futureRevision, revision: current)) }
        var hash: UInt32 = 2_166_136_261
        for state in states where revision == 0 || state.modified <= revision {
            for byte in state.key + state.value { hash = (hash ^ UInt32(byte)) &* 16_777_619 }
        }
        completion(
            .done(
                MVCCHash(hash: hash, compacted: compacted, revision: revision == 0 ? current : revision),
                revision: current))
    }
}
