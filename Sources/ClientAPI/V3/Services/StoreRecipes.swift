import ReplicaHost
import Revisions

/// What locks and elections are made of: etcd builds them as a client would, and so is everything that others see of them the same.
/// Confined to the replica's loop.
final class StoreRecipes {
    let core: V3Core

    init(_ core: V3Core) { self.core = core }

    /// A key of the first, or last, that was created below `prefix`.
    static func range(below prefix: [UInt8], order: RangeRequest.Order, createdUpTo revision: Int64 = 0) -> RangeRequest {
        var request = RangeRequest(KeyRange(prefix, .end(ofPrefix: prefix)))
        request.order = order
        request.target = .created
        request.limit = 1
        request.maxCreated = revision
        return request
    }

    func read(_ request: RangeRequest, _ caller: V3Caller, _ body: @escaping (Result<(KeyValue?, revision: Int64), V3Error>) -> Void) {
        core.read(.range(request), isSerializable: false, caller) { result in
            switch result {
            case .done(.range(let found), let revision): body(.success((found.found.first, revision)))
            case .done: body(.failure(.malformed))
            case .refused(let refusal, _): body(.failure(V3Error(refusal).withoutCode))
            case .denied: body(.failure(V3Error.permissionDenied.withoutCode))
            case .unavailable(let reason): body(.failure(V3Error(reason).withoutCode))
            }
        }
    }

    func change(
        _ txn: Txn, _ caller: V3Caller, _ body: @escaping (Result<(succeeded: Bool, [OperationResult], revision: Int64), V3Error>) -> Void
    ) {
        var bytes: Int?
        for case .put(let put) in txn.success { bytes = (bytes ?? 0) + put.key.count + put.value.count }
        do throws(V3Error) {
            if let bytes, bytes > core.limits.requestBytesMax { throw .requestTooLarge }
            try core.checkAlarms(adds: bytes)
        } catch {
            return body(.failure(error.withoutCode))
        }
        // Apply would deny it too, but only after the value has gone through every member's log.
        let isAllowed = { [core] in bytes == nil || core.authority.mayStillRead(caller, .txn(txn)) }
        if isAllowed() { return propose(txn, caller, body) }
        core.authority.wait(for: caller) { [self] in
            if isAllowed() { propose(txn, caller, body) } else { body(.failure(V3Error.permissionDenied.withoutCode)) }
        }
    }

    private func propose(
        _ txn: Txn, _ caller: V3Caller,
        _ body: @escaping (Result<(succeeded: Bool, [OperationResult], revision: Int64), V3Error>) -> Void
    ) {
        // Nobody withdraws it: whoever leaves takes back what it may have done.
        core.revisions.propose(.operation(.txn(txn)), client: caller.client) { result in
            switch result {
            case .done(.operation(.txn(let succeeded, let results)), let revision): body(.success((succeeded, results, revision)))
            case .done: body(.failure(.malformed))
            case .refused(let refusal, _): body(.failure(V3Error(refusal).withoutCode))
            case .denied: body(.failure(V3Error.permissionDenied.withoutCode))
            case .unavailable(let reason): body(.failure(V3Error(reason).withoutCode))
            }
        }
    }

    /// Takes a key of the caller's own below `prefix`, or finds it taken by the same lease.
    ///
    /// - Returns: the key as it was found; nil when it was made at `revision`.
    func take(
        _ key: [UInt8], value: [UInt8], lease: Int64, _ caller: V3Caller,
        _ body: @escaping (Result<(found: KeyValue?, revision: Int64), V3Error>) -> Void
    ) {
        var put = PutRequest(key: key, value: value)
        put.lease = lease
        let txn = Txn(
            compares: [Compare(KeyRange(key), .equal, .created(0))], success: [.put(put)], failure: [.range(RangeRequest(KeyRange(key)))])
        change(txn, caller) { result in
            body(
                result.map { succeeded, results, revision in
                    guard !succeeded, case .range(let found)? = results.first else { return (nil, revision) }
                    return (found.found.first, revision)
                })
        }
    }

    /// Answers when nothing is left below `prefix` that was created at `revision` or before.
    func waitForEarlier(
        below prefix: [UInt8], createdUpTo revision: Int64, _ caller: V3Caller, _ body: @escaping (V3Error?) -> Void
    ) {
        if revision <= 0 { return body(nil) }
        read(Self.range(below: prefix, order: .descending, createdUpTo: revision), caller) { [self] result in
            switch result {
            case .failure(let error): body(error)
            case .success((nil, _)): body(nil)
            case .success((let last?, let seen)):
                KeyWatch.start(core, KeyRange(last.key), since: seen + 1, caller) { [self] news in
                    switch news {
                    case .event(let event, _) where !event.isDeletion: return true
                    case .event, .missed: waitForEarlier(below: prefix, createdUpTo: revision, caller, body)
                    case .ended(let error): body(error.withoutCode)
                    }
                    return false
                }
            }
        }
    }

    func delete(_ key: [UInt8], createdAt revision: Int64? = nil, _ caller: V3Caller, _ body: @escaping (Result<Int64, V3Error>) -> Void) {
        let compares = revision.map { [Compare(KeyRange(key), .equal, .created($0))] } ?? []
        change(Txn(compares: compares, success: [.delete(DeleteRequest(KeyRange(key)))]), caller) { result in
            body(result.map { $0.revision })
        }
    }

    /// The key of a lease below a name.
    static func key(_ name: [UInt8], lease: Int64) -> [UInt8] { prefix(name) + Array(String(UInt64(bitPattern: lease), radix: 16).utf8) }

    static func prefix(_ name: [UInt8]) -> [UInt8] { name + [UInt8(ascii: "/")] }
}

extension KeyRange.End {
    /// Before the first key behind all that begin with `prefix`.
    static func end(ofPrefix prefix: [UInt8]) -> KeyRange.End {
        var end = prefix
        while let last = end.popLast() {
            if last < 0xff { return .before(end + [last + 1]) }
        }
        return .open
    }
}

/// Watches one range on behalf of a call, until it has heard enough.
final class KeyWatch: RevisionWatchSink {
    enum News {
        /// With the revision that the header of its message would have.
        case event(RevisionEvent, revision: Int64)
        /// Something may have happened that was compacted before the watch began: look again.
        case missed
        case ended(V3Error)
    }

    private let core: V3Core
    private let range: KeyRange
    private let caller: V3Caller
    private var hear: ((News) -> Bool)?
    private var stream: WatchStreamToken?

    /// - Parameter hear: true: go on.
    static func start(_ core: V3Core, _ range: KeyRange, since: Int64, _ caller: V3Caller, _ hear: @escaping (News) -> Bool) {
        let watch = KeyWatch(core, range, caller, hear)
        let stream = core.revisions.openWatches(watch)
        watch.stream = stream
        caller.whenLeft { watch.stop() }
        var wanted = RevisionWatch(id: 0, range: range)
        wanted.since = since
        core.revisions.add(wanted, to: stream)
    }

    private init(_ core: V3Core, _ range: KeyRange, _ caller: V3Caller, _ hear: @escaping (News) -> Bool) {
        self.core = core
        self.range = range
        self.caller = caller
        self.hear = hear
    }

    private func stop() {
        hear = nil
        if let stream { core.revisions.close(stream) }
        stream = nil
    }

    private func tell(_ news: News) {
        // Whoever has heard enough may begin with something else at once.
        guard let hear else { return }
        if !hear(news) { stop() }
    }

    var takesEvents: Bool { true }
    func created(watch: Int64, revision: Int64) {}
    func events(_ events: [SharedRevisionEvent], watch: Int64, revision: Int64) {
        guard core.authority.mayStillRead(caller.identity, range) else { return tell(.ended(.permissionDenied)) }
        for event in events { tell(.event(event.event, revision: revision)) }
    }
    func progress(watch: Int64?, revision: Int64) {}
    func cancelled(watch: Int64, compacted: Int64?, revision: Int64) {
        tell(compacted == nil ? .ended(.stopped) : .missed)
    }
    func flush() {}
    func ended(_ reason: Unavailable) {
        stream = nil
        tell(.ended(V3Error(reason)))
    }
}
