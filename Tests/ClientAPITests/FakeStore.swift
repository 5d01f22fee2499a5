import Glibc
import NIOCore
import ReplicaHost
import Revisions

/// The store with revisions of `FakeReplica`: the real rules over the memory table, at once applied. Watches are fed from the history as their
/// sinks take events, which is what the real one does with slow clients.
final class FakeStore {
    fileprivate final class Stream {
        let sink: any RevisionWatchSink
        /// With the first revision that each has not been given.
        var watches: [(watch: RevisionWatch, next: Int64)] = []
        var progressWanted = 0

        init(_ sink: any RevisionWatchSink) { self.sink = sink }
    }

    var store = RevisionStore(table: MemoryRevisionTable())
    var alarms: [MemberAlarm] = []
    var bytesMax: UInt64 = 1 << 40
    var isLearner = false
    /// Called with each command before it is applied.
    var onApply: ((RevisionCommand) -> Void)?
    /// Nil: they are answered at once.
    var heldCatchUps: [(Unavailable?) -> Void]?
    var unavailable: Unavailable?
    fileprivate var streams: [UInt64: Stream] = [:]
    fileprivate var lastStream: UInt64 = 0
    fileprivate var dueTimes: [Int64: Double] = [:]

    /// Revisions that go to a watch at a time.
    private static let sliceMax: Int64 = 100

    static var seconds: Double {
        var now = timespec()
        clock_gettime(CLOCK_MONOTONIC, &now)
        return Double(now.tv_sec) + Double(now.tv_nsec) / 1e9
    }

    func apply(_ command: RevisionCommand) -> RevisionResult<RevisionOutcome> {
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
        case .failure(let refusal): return .refused(refusal, revision: revision)
        }
    }

    /// What the leader does.
    func expireLeases() {
        let now = Self.seconds
        for lease in dueTimes.filter({ $0.value <= now }).keys.sorted() { _ = apply(.revoke(leases: [lease], isExpiry: true)) }
    }

    private func feedAll() { for stream in streams.keys.sorted() { feed(stream) } }

    fileprivate func feed(_ number: UInt64) {
        while let stream = streams[number] {
            guard let place = stream.watches.firstIndex(where: { $0.next <= store.current }) else { break }
            guard stream.sink.takesEvents else { return stream.sink.flush() }
            let (watch, first) = stream.watches[place]
            let last = min(store.current, first + Self.sliceMax - 1)
            stream.watches[place].next = last + 1
            let events = store.table.changes(from: first, upTo: last, in: watch.range, wantsPrevious: watch.wantsPrevious)
                .filter { $0.isDeletion ? !watch.withoutDeletions : !watch.withoutPuts }
            if !events.isEmpty { stream.sink.events(events.map(SharedRevisionEvent.init), watch: watch.id, revision: store.current) }
        }
        guard let stream = streams[number] else { return }
        while stream.progressWanted > 0 {
            stream.progressWanted -= 1
            stream.sink.progress(watch: nil, revision: store.current)
        }
        stream.sink.flush()
    }
}

extension FakeReplica: RevisionDoor {
    var revisions: (current: Int64, compacted: Int64) { (store.store.current, store.store.compacted) }

    @discardableResult
    func propose(_ command: RevisionCommand, client: [UInt8], answer: @escaping (RevisionResult<RevisionOutcome>) -> Void) -> RequestToken {
        clients.append(client)
        answer(store.apply(command))
        return .answered
    }

    @discardableResult
    func read(_ operation: Operation, isSerializable: Bool, answer: @escaping (RevisionResult<OperationResult>) -> Void) -> RequestToken {
        if !isSerializable, let unavailable = store.unavailable {
            answer(.unavailable(unavailable))
        } else {
            switch store.store.read(operation) {
            case .success(let result): answer(.done(result, revision: store.store.current))
            case .failure(let refusal): answer(.refused(refusal, revision: store.store.current))
            }
        }
        return .answered
    }

    func catchUp(answer: @escaping (Unavailable?) -> Void) -> RequestToken {
        if store.heldCatchUps != nil { store.heldCatchUps?.append(answer) } else { answer(store.unavailable) }
        return .answered
    }

    var leases: [Int64] { store.store.table.leases.map(\.id) }

    func keepAlive(lease: Int64, answer: @escaping (Result<LeaseTime?, Unavailable>) -> Void) {
        if let seconds = store.store.table.seconds(ofLease: lease) { store.dueTimes[lease] = FakeStore.seconds + Double(seconds) }
        timeToLive(lease: lease, withKeys: false, answer: answer)
    }

    func timeToLive(lease: Int64, withKeys: Bool, answer: @escaping (Result<LeaseTime?, Unavailable>) -> Void) {
        guard let seconds = store.store.table.seconds(ofLease: lease), let due = store.dueTimes[lease] else { return answer(.success(nil)) }
        var time = LeaseTime(grantedSeconds: seconds, leftSeconds: Int64(due - FakeStore.seconds))
        if withKeys { time.keys = store.store.table.keys(ofLease: lease) }
        answer(.success(time))
    }

    func keptAnswer(to request: RangeRequest) -> ByteBuffer? { nil }

    func keep(_ answer: ByteBuffer, to request: RangeRequest, revision: Int64) {}

    func openWatches(_ sink: any RevisionWatchSink) -> WatchStreamToken {
        store.lastStream += 1
        store.streams[store.lastStream] = FakeStore.Stream(sink)
        return WatchStreamToken(store.lastStream)
    }

    func add(_ watch: RevisionWatch, to stream: WatchStreamToken) {
        guard let known = store.streams[stream.number] else { return }
        let current = store.store.current
        known.sink.created(watch: watch.id, revision: current)
        if watch.since > 0, watch.since < store.store.compacted {
            known.sink.cancelled(watch: watch.id, compacted: store.store.compacted, revision: current)
            return known.sink.flush()
        }
        known.watches.append((watch, watch.since > 0 ? watch.since : current + 1))
        // Feeding looks at all watches of the stream, and one without a past needs none.
        if watch.since > 0 { store.feed(stream.number) } else { known.sink.flush() }
    }

    func cancel(watch: Int64, of stream: WatchStreamToken) {
        guard let known = store.streams[stream.number], let place = known.watches.firstIndex(where: { $0.watch.id == watch }) else { return }
        known.watches.remove(at: place)
        known.sink.cancelled(watch: watch, compacted: nil, revision: store.store.current)
        known.sink.flush()
    }

    func requestProgress(of stream: WatchStreamToken) {
        store.streams[stream.number]?.progressWanted += 1
        store.feed(stream.number)
    }

    func resume(_ stream: WatchStreamToken) { store.feed(stream.number) }

    func close(_ stream: WatchStreamToken) { store.streams[stream.number] = nil }

    var openStreams: Int { store.streams.count }
}

extension FakeReplica: OperatorDoor {
    private var states: [KeyValue] {
        store.store.table.changes(from: 1, upTo: store.store.current, in: KeyRange([0], .open), wantsPrevious: false).map(\.state)
    }

    var storeBytes: (total: UInt64, inUse: UInt64) {
        let bytes = states.reduce(4096) { $0 + $1.value.count + $1.key.count }
        return (UInt64(bytes), UInt64(bytes))
    }

    var storeBytesMax: UInt64 { store.bytesMax }
    func mayGrow(by bytes: Int) -> Bool { storeBytes.inUse + UInt64(bytes) <= store.bytesMax }

    var alarms: [MemberAlarm] { store.alarms }
    var isLearner: Bool { store.isLearner }

    func setAlarm(_ alarm: MemberAlarm, isRaised: Bool, answer: @escaping (Unavailable?) -> Void) {
        store.alarms.removeAll { $0 == alarm }
        if isRaised { store.alarms.append(alarm) }
        answer(nil)
    }

    func addLearner(peerURLs: [String], answer: @escaping (MemberChangeResult) -> Void) {
        if members.contains(where: { !$0.peerURLs.filter(peerURLs.contains).isEmpty }) { return answer(.urlExists) }
        let member = MemberRecord(id: UInt64(members.count) * 7919, name: "", peerURLs: peerURLs, clientURLs: [], isLearner: true)
        members.append(member)
        answer(.done(member))
    }

    func promote(member: UInt64, answer: @escaping (PromotionResult) -> Void) {
        guard let known = members.first(where: { $0.id == member }) else { return answer(.unknown) }
        answer(known.isLearner ? .notInSync : .notALearner)
    }

    func moveLeadership(to member: UInt64, answer: @escaping (LeadershipResult) -> Void) { answer(.done) }

    func giveBackSpace(answer: @escaping (Unavailable?) -> Void) { answer(nil) }

    func hash(revision: Int64, answer: @escaping (RevisionResult<RevisionHash>) -> Void) {
        let (current, compacted) = revisions
        if revision > current { return answer(.refused(.futureRevision, revision: current)) }
        var hash: UInt32 = 2_166_136_261
        for state in states where revision == 0 || state.modified <= revision {
            for byte in state.key + state.value { hash = (hash ^ UInt32(byte)) &* 16_777_619 }
        }
        answer(.done(RevisionHash(hash: hash, compacted: compacted, revision: revision == 0 ? current : revision), revision: current))
    }
}
