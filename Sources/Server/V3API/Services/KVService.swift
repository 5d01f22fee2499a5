import APICommon
import Codec
import EtcdProto
import HTTPTransport
import MVCC
import NIOCore
import ReplicaCore
import ReplicaRuntime

/// `etcdserverpb.KV`: ranges, puts, deletions, transactions and compaction.
final class KVService {
    private let context: ServiceContext

    init(_ context: ServiceContext) { self.context = context }

    func range(_ message: ByteBuffer, _ caller: Caller, _ completion: @escaping UnaryCompletion) throws(V3Error) {
        let (request, isSerializable) = try KVRequests.range(message)
        let operation = Operation.range(request)
        try context.authorizer.checkPermissions(of: caller, to: operation)
        context.noteRequest(operation, isReadOnly: true, by: caller)
        read(operation, isSerializable: isSerializable, caller, completion)
    }

    func put(_ message: ByteBuffer, _ caller: Caller, _ completion: @escaping UnaryCompletion) throws(V3Error) {
        let request = try KVRequests.put(message)
        try context.authorizer.checkPermissions(of: caller, to: .put(request))
        try checkSize(message)
        try context.checkAlarms(adds: message.readableBytes)
        if request.keepsValue { return copyValues(.put(request), caller, completion) }
        change(.put(request), caller, completion)
    }

    func deleteRange(_ message: ByteBuffer, _ caller: Caller, _ completion: @escaping UnaryCompletion) throws(V3Error) {
        let request = try KVRequests.delete(message)
        try context.authorizer.checkPermissions(of: caller, to: .delete(request))
        try checkSize(message)
        try context.checkAlarms(adds: nil)
        if request.range.end == .single { return change(.delete(request), caller, completion) }
        func finish(_ size: DeletionSize?) {
            do throws(V3Error) {
                try context.authorizer.checkPermissions(of: caller, to: .delete(request))
                try context.checkAlarms(adds: nil)
                if let error = size?.rejection(freeBytes: context.cluster.freeDiskBytes) { throw error }
                change(.delete(request), caller, completion)
            } catch { completion(.failure(error)) }
        }
        measureKeys(in: request.range, readsKeys: false, caller) { [self] counted in
            guard counted?.rejection(freeBytes: context.cluster.freeDiskBytes) != nil else { return finish(counted) }
            // The count assumes long keys, which a store at its quota has no space for.
            measureKeys(in: request.range, readsKeys: true, caller) { finish($0 ?? counted) }
        }
    }

    /// Applying a deletion counts its keys, and later writes wait for that. A read counts them beside other requests,
    /// and leaves the counts in an index.
    ///
    /// - Parameters:
    ///   - readsKeys: Also sums up the lengths of the keys, which is slower.
    ///   - proceed: Gets nil if the read failed or took too long.
    private func measureKeys(
        in range: KeyRange, readsKeys: Bool, _ caller: Caller, then proceed: @escaping (DeletionSize?) -> Void
    ) {
        var request = RangeRequest(range)
        request.isCountOnly = !readsKeys
        request.isKeysOnly = readsKeys
        var token = RequestToken.completed
        var isWaiting = true
        func finish(_ size: DeletionSize?) {
            guard isWaiting else { return }
            isWaiting = false
            proceed(size)
        }
        let timer = context.loop.assumeIsolated().scheduleTask(in: Self.maxCountTime) { [kv = context.kv] in
            kv.withdraw(token)
            finish(nil)
        }
        let cursor = ReadCursor(.range(request), client: caller.turn)
        let admit = caller.makeCursorAdmission()
        var size = DeletionSize()
        func readPage() {
            let pending = context.kv.read(cursor, isSerializable: true) { result in
                guard case .done(let page, _) = result, admit(page.cursorBytes) else {
                    timer.cancel()
                    return finish(nil)
                }
                size.add(page)
                guard page.isLast else { return readPage() }
                timer.cancel()
                finish(size)
            }
            if pending != .completed { token = pending }
        }
        readPage()
        guard isWaiting else { return }
        caller.onCancel { [kv = context.kv] in
            isWaiting = false
            timer.cancel()
            kv.withdraw(token)
        }
    }

    /// A read has no timeout of its own once it runs.
    private static let maxCountTime = TimeAmount.seconds(30)

    func txn(_ message: ByteBuffer, _ caller: Caller, _ completion: @escaping UnaryCompletion) {
        do throws(V3Error) {
            let request = try TxnRequest(message, settings: context.settings)
            try context.authorizer.checkPermissions(of: caller, to: .txn(request.txn))
            if request.overheadBytes > 1024 {
                let bytes = MemoryAccount.requestCopies * message.readableBytes + request.overheadBytes
                // A slice would retain the whole read buffer.
                let kept = message.readableBytes < 16 << 10 ? ByteBuffer(bytes: message.readableBytesView) : message
                guard caller.reserve(.request, bytes, orLater: { self.txn(kept, caller, completion) }) else { return }
            }
            guard request.writes else {
                context.noteRequest(.txn(request.txn), isReadOnly: true, by: caller)
                return read(.txn(request.txn), isSerializable: request.isSerializable, caller, completion)
            }
            try checkSize(message)
            try context.checkAlarms(adds: request.puts ? message.readableBytes : nil)
            if request.keepsValues { return copyValues(.txn(request.txn), caller, completion) }
            change(.txn(request.txn), caller, completion)
        } catch {
            completion(.failure(error))
        }
    }

    func compact(_ message: ByteBuffer, _ caller: Caller, _ completion: @escaping UnaryCompletion) throws(V3Error) {
        let request = try Etcdserverpb_CompactionRequest(decoding: message)
        let revision = request.revision
        let isPhysical = request.physical
        // A revision below 1 is reported as compacted.
        if revision <= 0 { throw .compacted }
        try context.checkAlarms(adds: nil)
        let token = context.kv.propose(.compact(revision: revision), client: caller.client) { [context] result in
            let response = context.makeResponse(result) { _, header in ByteBuffer(header: header) }
            guard isPhysical, case .success = response else { return completion(response) }
            context.cluster.reclaimSpace(awaitsCompaction: true) { _ in completion(response) }
        }
        context.withdraw(token, onCancelOf: caller)
    }

    private func checkSize(_ message: ByteBuffer) throws(V3Error) {
        if message.readableBytes > context.settings.maxRequestBytes { throw .requestTooLarge }
    }

    private func read(
        _ operation: Operation, isSerializable: Bool, _ caller: Caller, _ completion: @escaping UnaryCompletion
    ) {
        PagedRead(operation, context, caller, UnaryReadResponse(context, completion)).start(
            isSerializable: isSerializable)
    }

    /// The size of a write with `ignore_value` is known only when it is applied, so few at a time may be past the check
    /// of the quota.
    private func copyValues(_ operation: Operation, _ caller: Caller, _ completion: @escaping UnaryCompletion) {
        func proposeInTurn() {
            caller.waitForTurn(at: context.shared.valueCopies, on: context.loop) { [self] permit in
                do throws(V3Error) { try context.checkAlarms(adds: 0) } catch { return completion(.failure(error)) }
                // The write outlives a client that gives up.
                _ = propose(operation, caller) { result in withExtendedLifetime(permit) { completion(result) } }
            }
        }
        guard let admission = ResultAdmission(operation, context, caller) else { return proposeInTurn() }
        admit(operation, with: admission, caller, completion, then: proposeInTurn)
    }

    private func change(_ operation: Operation, _ caller: Caller, _ completion: @escaping UnaryCompletion) {
        guard let admission = ResultAdmission(operation, context, caller) else {
            return context.withdraw(propose(operation, caller, completion), onCancelOf: caller)
        }
        admit(operation, with: admission, caller, completion) { [self] in
            context.withdraw(propose(operation, caller, completion), onCancelOf: caller)
        }
    }

    /// The wait may be long, so the permissions and the alarms are checked again.
    private func admit(
        _ operation: Operation, with admission: ResultAdmission, _ caller: Caller,
        _ completion: @escaping UnaryCompletion, then proceed: @escaping () -> Void
    ) {
        admission.run { [context] rejection in
            do throws(V3Error) {
                try context.authorizer.checkPermissions(of: caller, to: operation)
                if let rejection { throw rejection }
                let adds: Bool = MVCCCommand.operation(operation).addsData
                try context.checkAlarms(adds: adds ? caller.trace.requestBytes : nil)
                proceed()
            } catch { completion(.failure(error)) }
        }
    }

    private func propose(_ operation: Operation, _ caller: Caller, _ completion: @escaping UnaryCompletion)
        -> RequestToken
    {
        context.noteRequest(operation, isReadOnly: false, by: caller)
        return context.kv.propose(.operation(operation), client: caller.client) { [context] result in
            if case .done(.responseTooLarge, _) = result { return completion(.failure(.appliedResponseTooLarge)) }
            let response: Result<ByteBuffer, V3Error> = context.makeResponse(result) { outcome, header in
                if case .operation(let result) = outcome { result.encoded(header) } else { ByteBuffer(header: header) }
            }
            if case .success(let body) = response {
                caller.account?.chargeResult(body.readableBytes * caller.responseCopies)
            }
            completion(response)
        }
    }
}

extension ServiceContext {
    /// Notes an admitted request for `etclitectl top` and for the slow-request log.
    func noteRequest(_ operation: Operation, isReadOnly: Bool, by caller: Caller) {
        traffic.count(operation, by: caller)
        caller.trace.operation = operation
        caller.trace.isReadOnly = isReadOnly
    }

    /// Converts the result of a store request into a response with its header.
    ///
    /// - Parameter encode: Returns nil if the response exceeds the maximum message size.
    func makeResponse<Value>(
        _ result: MVCCResult<Value>, _ encode: (Value, V3Header) -> ByteBuffer?
    ) -> Result<ByteBuffer, V3Error> {
        Result { () throws(V3Error) in
            let (value, revision) = try result.get()
            guard let response = encode(value, header(revision)) else { throw .responseTooLarge }
            return response
        }
    }

    /// Withdraws the request if the caller cancels, so that no further work starts for it.
    package func withdraw(_ token: RequestToken, onCancelOf caller: Caller) {
        if token == .completed { return }
        caller.onCancel { [kv] in kv.withdraw(token) }
    }
}

extension MVCCResult {
    package func get() throws(V3Error) -> (Value, revision: Int64) {
        switch self {
        case .done(let value, let revision): return (value, revision)
        case .rejected(let error, _): throw V3Error(error)
        case .denied: throw .permissionDenied
        case .unavailable(let reason): throw V3Error(reason)
        }
    }
}
