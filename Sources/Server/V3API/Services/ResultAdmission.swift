import APICommon
import HTTPTransport
import MVCC
import ReplicaCore

/// Makes sure that there is memory for the keys that a write returns, before the write is proposed. See "The results of
/// writes" in docs/architecture/api.md.
struct ResultAdmission {
    private let operation: Operation
    private let context: ServiceContext
    private let caller: Caller

    /// Nil if the write may be proposed at once.
    init?(_ operation: Operation, _ context: ServiceContext, _ caller: Caller) {
        let keys: Int = operation.maxReturnedKeys
        guard keys > 0, let account = caller.account else { return nil }
        let bytes: Int = keys * context.settings.maxRequestBytes
        if bytes <= context.settings.maxResultBytes, account.takeCredit(bytes * caller.responseCopies) { return nil }
        self.operation = operation
        self.context = context
        self.caller = caller
    }

    /// - Parameter completion: Gets the reason if the write must not be proposed.
    func run(_ completion: @escaping (V3Error?) -> Void) {
        caller.reserveResult { proceed in
            measure { result in
                switch result {
                case .success(let bytes): proceed(bytes * caller.responseCopies)
                case .failure(let error): completion(error)
                }
            }
        } then: {
            completion(nil)
        }
    }

    /// Other writes may change which branch is taken, so both count. Only the one that would be taken now can cause a
    /// rejection.
    private func measure(_ completion: @escaping (Result<Int, V3Error>) -> Void) {
        let limit: Int = min(context.settings.maxResultBytes, context.budget.maxResponseBytes / caller.responseCopies)
        let ownBytes: Int = operation.bytesReadFromOwnPuts
        size(of: operation.asRead(takingAllBranches: true), upTo: limit) { all in
            if case .done(let bytes, _) = all, bytes + ownBytes <= limit {
                return completion(.success(bytes + ownBytes))
            }
            if case .unavailable(let reason) = all { return completion(.failure(V3Error(reason))) }
            size(of: operation.asRead(takingAllBranches: false), upTo: limit) { taken in
                switch taken {
                case .done(let bytes, _):
                    completion(bytes + ownBytes <= limit ? .success(bytes + ownBytes) : .failure(.resultTooLarge))
                // The write gets the error that etcd would give, which may be another.
                case .rejected, .denied: completion(.success(0))
                case .unavailable(let reason): completion(.failure(V3Error(reason)))
                }
            }
        }
    }

    /// Reads page by page, and keeps only the size. It stops beyond `limit`.
    private func size(of read: Operation, upTo limit: Int, _ completion: @escaping (MVCCResult<Int>) -> Void) {
        let cursor: ReadCursor = ReadCursor(read, client: caller.turn)
        let admit: (Int) -> Bool = caller.makeCursorAdmission()
        var bytes: Int = 0
        func readPage(isSerializable: Bool) {
            if caller.isCancelled { return }
            let token: RequestToken = context.kv.read(cursor, isSerializable: isSerializable) { result in
                switch result {
                case .done(let page, let revision):
                    if case .restart = page.pieces.first { bytes = 0 } else { bytes += page.bytes }
                    guard admit(page.cursorBytes) else { return completion(.unavailable(.overloaded)) }
                    guard page.isLast || bytes + page.cursorBytes > limit else { return readPage(isSerializable: true) }
                    _ = admit(0)
                    completion(.done(bytes + page.cursorBytes, revision: revision))
                case .rejected(let error, let revision): completion(.rejected(error, revision: revision))
                case .denied: completion(.denied)
                case .unavailable(let reason): completion(.unavailable(reason))
                }
            }
            context.withdraw(token, onCancelOf: caller)
        }
        readPage(isSerializable: false)
    }
}

extension Operation {
    /// Stands for any number. It is more than a credit covers, and sums of it cannot overflow.
    private static let manyKeys: Int = 1 << 20

    /// Each can split every later range. Ignoring one only overstates the size.
    private static let maxConsideredDeletions: Int = 8

    fileprivate var maxReturnedKeys: Int {
        switch self {
        case .put(let request): return request.wantsPrevious ? 1 : 0
        case .delete(let request): return !request.wantsPrevious ? 0 : request.range.end == .single ? 1 : Self.manyKeys
        case .range(let request):
            if request.isCountOnly { return 0 }
            if request.range.end == .single { return 1 }
            return request.limit > 0 ? Int(min(request.limit, Int64(Self.manyKeys))) : Self.manyKeys
        case .txn(let txn):
            let success: Int = txn.success.reduce(0) { $0 + $1.maxReturnedKeys }
            let failure: Int = txn.failure.reduce(0) { $0 + $1.maxReturnedKeys }
            return min(max(success, failure), Self.manyKeys)
        }
    }

    /// A read that returns the keys which this would return, apart from its own puts.
    fileprivate func asRead(takingAllBranches: Bool) -> Operation {
        func reads(_ operations: [Operation]) -> [Operation] {
            var deleted: [KeyRange] = []
            var reads: [Operation] = []
            for operation in operations {
                if operation.maxReturnedKeys > 0 {
                    reads += operation.asRead(takingAllBranches: takingAllBranches).reading(without: deleted)
                }
                if case .delete(let request) = operation, deleted.count < Self.maxConsideredDeletions {
                    deleted.append(request.range)
                }
            }
            return reads
        }
        switch self {
        case .range: return self
        case .put(let request): return .range(RangeRequest(KeyRange(request.key)))
        case .delete(let request): return .range(RangeRequest(request.range))
        case .txn(let txn) where takingAllBranches: return .txn(Txn(success: reads(txn.success) + reads(txn.failure)))
        case .txn(let txn):
            return .txn(Txn(compares: txn.compares, success: reads(txn.success), failure: reads(txn.failure)))
        }
    }

    /// Leaves out the keys that earlier operations of the same transaction delete.
    private func reading(without deleted: [KeyRange]) -> [Operation] {
        guard case .range(let request) = self, request.revision <= 0 else { return [self] }
        let remaining: [KeyRange] = deleted.reduce([request.range]) { parts, gone in
            parts.flatMap { $0.subtracting(gone) }
        }
        return remaining.map { range in
            var part: RangeRequest = request
            part.range = range
            return .range(part)
        }
    }

    /// An upper bound of what the ranges of a transaction return of its own puts.
    fileprivate var bytesReadFromOwnPuts: Int {
        var puts: [PutRequest] = []
        var ranges: [KeyRange] = []
        func collect(_ operation: Operation) {
            switch operation {
            case .put(let request): puts.append(request)
            case .range(let request): if !request.isCountOnly { ranges.append(request.range) }
            case .delete: break
            case .txn(let txn): for inner in txn.success + txn.failure { collect(inner) }
            }
        }
        collect(self)
        // The pairs of a large nested transaction are too many to compare.
        let comparesKeys: Bool = puts.count * ranges.count <= 1 << 16
        return puts.reduce(0) { sum, put in
            let readers: Int = comparesKeys ? ranges.count { $0.contains(put.key) } : 1
            return sum + readers * (put.key.count + put.value.count)
        }
    }
}
