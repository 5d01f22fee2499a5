import APICommon
import MVCC
import ReplicaCore

/// The building blocks of locks and elections. Like etcd's `concurrency` package, they use ordinary KV operations, so
/// other clients see the same keys. Confined to the event loop.
final class Concurrency {
    typealias Completion<Value> = (Result<Value, V3Error>) -> Void
    typealias TxnOutcome = (succeeded: Bool, [OperationResult], revision: Int64)

    private let context: ServiceContext

    /// The TTL of the lease that the server grants when a request names none. Nothing keeps it alive.
    private static let leaseSeconds: Int64 = 60

    init(_ context: ServiceContext) { self.context = context }

    /// A request for the oldest or newest key under `prefix`, by create revision.
    static func range(below prefix: [UInt8], order: RangeRequest.Order, createdUpTo revision: Int64 = 0) -> RangeRequest
    {
        var request = RangeRequest(KeyRange(prefix, .end(ofPrefix: prefix)))
        request.order = order
        request.target = .created
        request.limit = 1
        request.maxCreated = revision
        return request
    }

    func read(_ request: RangeRequest, _ caller: Caller, _ body: @escaping Completion<(KeyValue?, revision: Int64)>) {
        whenAllowed(.range(request), caller, else: body) { [context] in
            context.traffic.count(.range(request), by: caller)
            context.read(.range(request), isSerializable: false, caller) { result in
                switch result.withoutCode {
                case .success((.range(let found), let revision)): body(.success((found.keyValues.first, revision)))
                case .success: body(.failure(.malformed))
                case .failure(let error): body(.failure(error))
                }
            }
        }
    }

    /// Runs `proceed` if the caller has the permissions, now or once this member has caught up.
    private func whenAllowed<Value>(
        _ operation: Operation, _ caller: Caller, else reject: @escaping Completion<Value>,
        _ proceed: @escaping () -> Void
    ) {
        let isAllowed = { [context] in context.authorizer.mayStillRead(caller, operation) }
        if isAllowed() { return proceed() }
        context.authorizer.catchUp(for: caller) {
            reject(.failure($0))
        } then: {
            if isAllowed() { proceed() } else { reject(.failure(V3Error.permissionDenied.withoutCode)) }
        }
    }

    /// - Parameter isCleanup: Whether the transaction undoes one of the same call, which may have been cancelled.
    func change(_ txn: Txn, _ caller: Caller, isCleanup: Bool = false, _ body: @escaping Completion<TxnOutcome>) {
        if isCleanup { return propose(txn, caller, holding: nil, body) }
        // The transaction repeats the key and the value.
        context.lockWrites.enter(caller, on: context.loop, bytes: 1024 + 4 * caller.trace.requestBytes) {
            [self] place in
            // Apply would deny it too, but only after the key and the value have gone into every member's log and
            // history.
            whenAllowed(.txn(txn), caller, else: body) { self.propose(txn, caller, holding: place, body) }
        }
    }

    private func propose(
        _ txn: Txn, _ caller: Caller, holding place: AnyObject?, _ body: @escaping Completion<TxnOutcome>
    ) {
        var bytes: Int?
        for case .put(let put) in txn.success + txn.failure { bytes = (bytes ?? 0) + put.key.count + put.value.count }
        do throws(V3Error) {
            if let bytes, bytes > context.settings.maxRequestBytes { throw .requestTooLarge }
            // After the permissions, because a write that exceeds the quota raises an alarm.
            try context.checkAlarms(adds: bytes)
        } catch {
            return body(.failure(error.withoutCode))
        }
        context.traffic.count(.txn(txn), by: caller)
        // Never withdrawn: if the caller cancels, its cleanup undoes the transaction's effect.
        context.kv.propose(.operation(.txn(txn)), client: caller.client) { result in
            extendLifetime(place)
            switch result.withoutCode {
            case .success((.operation(.txn(let succeeded, let results)), let revision)):
                body(.success((succeeded, results, revision)))
            case .success: body(.failure(.malformed))
            case .failure(let error): body(.failure(error))
            }
        }
    }

    /// Passes the given lease to `body`, or grants a new one if `id` is 0.
    func resolveLease<Value>(
        _ id: Int64, _ caller: Caller, else reject: @escaping Completion<Value>, _ body: @escaping (Int64) -> Void
    ) {
        if id != 0 { return body(id) }
        context.grant(0, seconds: Self.leaseSeconds, caller) { result in
            switch result.withoutCode {
            case .success((let lease, _)): body(lease)
            case .failure(let error): reject(.failure(error))
            }
        }
    }

    /// Completes with the caller's claim and the current revision, once that claim is the oldest under `name`.
    ///
    /// - Parameters:
    ///   - lost: The error if the key is gone when its turn comes.
    ///   - withdrawsAfterError: Whether the key is deleted if the wait for its turn fails.
    func acquire(
        _ name: [UInt8], value: [UInt8] = [], lease: Int64, otherwise lost: V3Error, withdrawsAfterError: Bool = false,
        _ caller: Caller, _ body: @escaping Completion<(Claim, Int64)>
    ) {
        guard caller.keepRequest() else { return body(.failure(.tooManyRequests)) }
        resolveLease(lease, caller, else: body) { [self] lease in
            claim(name, value: value, lease: lease, caller) { [self] result in
                switch result {
                case .failure(let error): body(.failure(error))
                case .success(let claim):
                    waitForEarlier(below: claim.prefix, createdUpTo: claim.created - 1, caller) { [self] error in
                        guard let error else { return confirmOwnership(of: claim, otherwise: lost, caller, body) }
                        if withdrawsAfterError { withdraw(claim, caller) }
                        body(.failure(error))
                    }
                }
            }
        }
    }

    /// The key with which one call waits for a lock or a leadership.
    struct Claim {
        let key: [UInt8]
        let prefix: [UInt8]
        let lease: Int64
        /// The key's create revision, which is its position in the queue.
        let created: Int64
        /// The revision of this call's transaction, and whether that wrote the key.
        let revision: Int64
        let isWritten: Bool
    }

    /// Writes the key of `lease` under `name`, and withdraws it if the call is cancelled.
    ///
    /// Unlike in etcd, a repeated call writes the key again. It keeps its position, and the earlier call can no longer
    /// withdraw it. That is unnecessary if this member has granted the earlier call.
    func claim(_ name: [UInt8], value: [UInt8], lease: Int64, _ caller: Caller, _ body: @escaping Completion<Claim>) {
        let key = Self.key(name, lease: lease)
        var put = PutRequest(key: key, value: value)
        put.lease = lease
        let range = KeyRange(key)
        let granted = context.shared.grantedClaims.revision(of: key)
        var txn = Txn(success: [.range(RangeRequest(range)), .put(put)])
        if let granted {
            let isUnchanged = [Compare(range, .equal, .modified(granted)), Compare(range, .equal, .value(value))]
            txn = Txn(compares: isUnchanged, success: [.range(RangeRequest(range))], failure: txn.success)
        }
        change(txn, caller) { [self] result in
            switch result {
            case .failure(let error): body(.failure(error))
            case .success((_, let results, let revision)):
                guard case .range(let found)? = results.first else { return body(.failure(.malformed)) }
                let created = found.keyValues.first?.created ?? revision
                let claim = Claim(
                    key: key, prefix: Self.prefix(name), lease: lease, created: created, revision: revision,
                    isWritten: results.count > 1)
                // The caller may have cancelled while its key was being committed.
                if caller.isCancelled { return withdraw(claim, caller) }
                caller.undoOnCancel = { [self] in withdraw(claim, caller) }
                body(.success(claim))
            }
        }
    }

    /// Calls `body` once no key under `prefix` is left that was created at or before `revision`.
    func waitForEarlier(
        below prefix: [UInt8], createdUpTo revision: Int64, _ caller: Caller, _ body: @escaping (V3Error?) -> Void
    ) {
        if revision <= 0 { return body(nil) }
        read(Self.range(below: prefix, order: .descending, createdUpTo: revision), caller) { [self] result in
            switch result {
            case .failure(let error): body(error)
            case .success((nil, _)): body(nil)
            case .success((let last?, let readRevision)):
                KeyWatch.start(context, KeyRange(last.key), since: readRevision + 1, caller) { [self] update in
                    switch update {
                    case .event(let event, _) where !event.isDeletion: return true
                    case .event, .missed: waitForEarlier(below: prefix, createdUpTo: revision, caller, body)
                    case .ended(let error): body(error.withoutCode)
                    }
                    return false
                }
            }
        }
    }

    /// Reports the claim and the current revision if the key still exists as it was created. While a call waits, its
    /// lease may expire, and another call may create the key again at the end of the queue.
    func confirmOwnership(
        of claim: Claim, otherwise lost: V3Error, _ caller: Caller, _ body: @escaping Completion<(Claim, Int64)>
    ) {
        read(RangeRequest(KeyRange(claim.key)), caller) { [context] result in
            if case .success((let found?, _)) = result, found.created == claim.created, claim.isWritten,
                !caller.isCancelled
            {
                caller.undoOnCancel = nil
                context.shared.grantedClaims.add(claim.key, writtenAt: claim.revision)
            }
            body(
                result.flatMap { found, current in
                    found?.created == claim.created ? .success((claim, current)) : .failure(lost)
                }
            )
        }
    }

    func delete(_ key: [UInt8], createdAt revision: Int64? = nil, _ caller: Caller, _ body: @escaping Completion<Int64>)
    {
        let compares = revision.map { [Compare(KeyRange(key), .equal, .created($0))] } ?? []
        change(Self.deletion(key, if: compares), caller) { result in
            body(result.map { $0.revision })
        }
    }

    /// Deletes the key of a call that was cancelled or has failed, unless it has been written since. A member may
    /// notice the cancellation only after the client has repeated the call on another member and was granted the lock
    /// there.
    ///
    /// A key that an earlier call created is deleted only if an older key precedes it. Otherwise it holds the lock or
    /// the leadership, and the client of the earlier call may rely on that.
    func withdraw(_ claim: Claim, _ caller: Caller) {
        guard claim.isWritten else { return }
        let deletion = Self.deletion(claim.key, if: [Compare(KeyRange(claim.key), .equal, .modified(claim.revision))])
        let isOldest = Compare(
            KeyRange(claim.prefix, .end(ofPrefix: claim.prefix)), .greater, .created(claim.created - 1))
        let isNew = claim.created == claim.revision
        change(isNew ? deletion : Txn(compares: [isOldest], failure: [.txn(deletion)]), caller, isCleanup: true) {
            [self] result in
            // The key would block all later calls for as long as its lease is kept alive through another member.
            guard case .failure(let error) = result, error == V3Error(.servedByOthers) else { return }
            context.loop.assumeIsolated().scheduleTask(in: .seconds(1)) { [self] in withdraw(claim, caller) }
        }
    }

    private static func deletion(_ key: [UInt8], if compares: [Compare]) -> Txn {
        Txn(compares: compares, success: [.delete(DeleteRequest(KeyRange(key)))])
    }

    /// The key for a lease under a lock or election name.
    static func key(_ name: [UInt8], lease: Int64) -> [UInt8] {
        prefix(name) + Array(String(UInt64(bitPattern: lease), radix: 16).utf8)
    }

    static func prefix(_ name: [UInt8]) -> [UInt8] { name + [UInt8(ascii: "/")] }
}

extension MVCCResult {
    /// etcd's locks and elections return the errors of the store without their codes.
    fileprivate var withoutCode: Result<(Value, revision: Int64), V3Error> {
        Result(catching: get).mapError(\.withoutCode)
    }
}

extension KeyRange {
    /// A call has paid for a watch of an ordinary key, so that it cannot lose its place in a queue for lack of memory.
    fileprivate var excessBytes: Int { max(0, watchBytes - 2048) }
}

extension KeyRange.End {
    /// The end of the range of all keys that start with `prefix`.
    static func end(ofPrefix prefix: [UInt8]) -> KeyRange.End {
        var end = prefix
        while let last = end.popLast() {
            if last < 0xff { return .before(end + [last + 1]) }
        }
        return .open
    }
}

/// Watches one range on behalf of a call until its handler stops it.
final class KeyWatch: MVCCWatchSink {
    enum Update {
        /// Carries the revision that the header of a watch response would have.
        case event(MVCCEvent, revision: Int64)
        /// Events may have been compacted before the watch started, so the handler must read again.
        case missed
        case ended(V3Error)
    }

    private let context: ServiceContext
    private let range: KeyRange
    private let caller: Caller
    private var handler: ((Update) -> Bool)?
    private var stream: WatchStreamToken?

    /// - Parameter handler: Returns true to keep watching.
    static func start(
        _ context: ServiceContext, _ range: KeyRange, since: Int64, _ caller: Caller,
        _ handler: @escaping (Update) -> Bool
    ) {
        guard caller.keep(range.excessBytes) else {
            _ = handler(.ended(.tooManyRequests))
            return
        }
        let watch = KeyWatch(context, range, caller, handler)
        let stream = context.kv.openWatches(watch)
        watch.stream = stream
        caller.onCancel { watch.stop() }
        var request = MVCCWatch(id: 0, range: range)
        request.since = since
        context.kv.add(request, to: stream)
    }

    private init(_ context: ServiceContext, _ range: KeyRange, _ caller: Caller, _ handler: @escaping (Update) -> Bool)
    {
        self.context = context
        self.range = range
        self.caller = caller
        self.handler = handler
    }

    private func stop() {
        if handler.take() != nil { caller.drop(range.excessBytes) }
        if let stream = stream.take() { context.kv.close(stream) }
    }

    private func deliver(_ update: Update) {
        // A handler that stops the watch may start other work immediately.
        guard let handler else { return }
        if !handler(update) { stop() }
    }

    var acceptsEvents: Bool { true }
    func created(watch: Int64, revision: Int64) {}
    func events(_ events: [SharedMVCCEvent], watch: Int64, revision: Int64?) {
        guard context.authorizer.mayStillRead(caller.identity, range) else { return deliver(.ended(.permissionDenied)) }
        for event in events { deliver(.event(event.event, revision: revision ?? event.event.state.modified)) }
    }
    /// No client sees these events, and the handlers act on single ones, so they need not wait for the rest.
    func hold(_ events: [SharedMVCCEvent], watch: Int64) {
        self.events(events, watch: watch, revision: nil)
    }
    func endHolding(watch: Int64, sendingAt revision: Int64?) {}
    func progress(watch: Int64?, revision: Int64) {}
    func cancelled(watch: Int64, compacted: Int64?, revision: Int64) {
        deliver(compacted == nil ? .ended(.stopped) : .missed)
    }
    func flush() {}
    func ended(_ reason: Unavailable) {
        stream = nil
        deliver(.ended(V3Error(reason)))
    }
}
