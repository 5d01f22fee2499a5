/// The branch that each transaction takes, in pre-order (outer before nested). True means `success`.
struct Branches {
    private var choices: [Bool] = []
    private var next = 0

    mutating func add(_ succeeded: Bool) { choices.append(succeeded) }

    /// Returns the branch of the next transaction. Transactions must be visited in the order in which they were added.
    mutating func nextBranch(of txn: Txn) -> (succeeded: Bool, operations: [Operation]) {
        defer { next += 1 }
        return choices[next] ? (true, txn.success) : (false, txn.failure)
    }
}

extension MVCCStore {
    mutating func apply(_ operation: Operation, _ changes: inout Changes) throws(Table.Failure) -> Result<
        OperationResult, MVCCError
    > {
        switch operation {
        case .delete: break
        case .range(let request): if let error = readableRevisions.error(of: request) { return .failure(error) }
        case .put(let request):
            // As in etcd, a plain put checks the lease first, whereas a put in a transaction checks the key first.
            if request.lease != 0, table.grantedTTL(ofLease: request.lease) == nil { return .failure(.leaseNotFound) }
            if request.keepsValue || request.keepsLease,
                try table.state(of: request.key, at: nil, withValue: false) == nil
            {
                return .failure(.keyNotFound)
            }
        case .txn(let txn):
            var branches = Branches()
            try chooseBranches(txn, &branches)
            if let error = try txnError(of: txn, branches) { return .failure(error) }
            return .success(try perform(operation, &branches, &changes))
        }
        var none = Branches()
        return .success(try perform(operation, &none, &changes))
    }

    /// Evaluates all compares against the state before the transaction. Nested transactions do not see the writes of
    /// the outer one.
    private func chooseBranches(_ txn: Txn, _ branches: inout Branches) throws(Table.Failure) {
        var compares = CompareCursor(txn)
        let succeeds = try compares.advance(table, at: nil) == true
        branches.add(succeeds)
        for case .txn(let inner) in succeeds ? txn.success : txn.failure { try chooseBranches(inner, &branches) }
    }

    /// Validates a transaction before any of it is applied, so that no rollback is needed. Puts are checked first, as
    /// in etcd.
    private func txnError(of txn: Txn, _ branches: Branches) throws(Table.Failure) -> MVCCError? {
        var branches = branches
        var rangeError = MVCCError?.none
        var keptBytes = 0
        return try putError(.txn(txn), &branches, &rangeError, &keptBytes) ?? rangeError
    }

    /// - Parameter rangeError: Receives the first error of a range in the chosen branches.
    private func putError(
        _ operation: Operation, _ branches: inout Branches, _ rangeError: inout MVCCError?, _ keptBytes: inout Int
    ) throws(Table.Failure) -> MVCCError? {
        switch operation {
        case .delete: return nil
        case .range(let request):
            rangeError = rangeError ?? readableRevisions.error(of: request)
            return nil
        case .put(let request):
            if request.keepsValue || request.keepsLease {
                guard let old = try table.state(of: request.key, at: nil, withValue: request.keepsValue) else {
                    return .keyNotFound
                }
                if request.keepsValue {
                    guard keptBytes <= maxKeptBytes else { return .tooLarge }
                    keptBytes += old.value.count
                }
            }
            return request.lease != 0 && table.grantedTTL(ofLease: request.lease) == nil ? .leaseNotFound : nil
        case .txn(let txn):
            for operation in branches.nextBranch(of: txn).operations {
                if let error = try putError(operation, &branches, &rangeError, &keptBytes) { return error }
            }
            return nil
        }
    }

    /// Executes an operation that has been validated.
    mutating func perform(_ operation: Operation, _ branches: inout Branches, _ changes: inout Changes) throws(Table
        .Failure)
        -> OperationResult
    {
        switch operation {
        case .range(let request):
            return .range(changes.wantsRanges ? try readRange(request, &changes.allowance) : RangeResult())
        case .put(let request): return .put(previous: try put(request, &changes))
        case .delete(let request):
            guard !request.range.isEmpty else { return .deleted(count: 0, previous: []) }
            let previous = request.wantsPrevious ? try previousStates(in: request.range, &changes) : nil
            if let count = try deleteIfLarge(.range(request.range), &changes) {
                return .deleted(count: count, previous: previous ?? [])
            }
            let old: [KeyValue]
            if let previous {
                old = previous
            } else {
                old = try table.states(in: request.range, withValues: changes.wantsPrevious)
            }
            for state in old { try delete(state, &changes) }
            return .deleted(count: Int64(old.count), previous: previous ?? [])
        case .txn(let txn):
            let (succeeded, operations) = branches.nextBranch(of: txn)
            var results: [OperationResult] = []
            results.reserveCapacity(operations.count)
            for operation in operations { results.append(try perform(operation, &branches, &changes)) }
            return .txn(succeeded: succeeded, results)
        }
    }

    /// The result is incomplete, and must be discarded, if `allowance` is exceeded afterwards.
    private func readRange(_ request: RangeRequest, _ allowance: inout ResponseAllowance) throws(Table.Failure)
        -> RangeResult
    {
        var cursor = RangeCursor(request, at: nil)
        var result = RangeResult()
        while !cursor.isFinished, !allowance.isExceeded {
            var limit = RangeLimit.page
            let page = try cursor.advance(table, &limit)
            result.keyValues.append(contentsOf: page.keyValues)
            result.count = page.count
            result.hasMore = page.hasMore
            allowance.spend(bytes: page.keyValues.bytes)
            if cursor.candidateBytes > allowance.bytesLeft { allowance.markExceeded() }
        }
        return result
    }

    /// Returns all states of a range with their values; nil if no response is being built or they do not fit into it.
    private func previousStates(in range: KeyRange, _ changes: inout Changes) throws(Table.Failure) -> [KeyValue]? {
        guard changes.wantsRanges, !changes.allowance.isExceeded else { return nil }
        let found = try table.states(in: range, limit: changes.allowance.limit, withValues: true)
        for state in found { changes.allowance.spend(bytes: state.bytes) }
        return changes.allowance.isExceeded ? nil : found
    }

    /// - Returns: The previous state, if it was requested.
    private mutating func put(_ request: PutRequest, _ changes: inout Changes) throws(Table.Failure) -> KeyValue? {
        let reportsPrevious = request.wantsPrevious && changes.wantsRanges && !changes.allowance.isExceeded
        let needsValue = reportsPrevious || request.keepsValue || changes.wantsPrevious
        let old = try table.state(of: request.key, at: nil, withValue: needsValue)
        // Only a corrupt version can overflow, and the table reports that when it stores the result.
        let state = KeyValue(
            key: request.key, value: request.keepsValue ? old?.value ?? [] : request.value,
            created: old?.created ?? changes.revision,
            modified: changes.revision, version: (old?.version ?? 0) &+ 1,
            lease: request.keepsLease ? old?.lease ?? 0 : request.lease)
        try table.put(state, over: old)
        changes.addEvent(state, previous: old)
        guard reportsPrevious, let old else { return nil }
        changes.allowance.spend(bytes: old.bytes)
        return old
    }

    /// - Returns: The number of deleted keys; nil if they are few and have not been deleted.
    mutating func deleteIfLarge(_ target: LargeDeletion.Target, _ changes: inout Changes) throws(Table.Failure)
        -> Int64?
    {
        guard let deletion = try table.deleteIfLarge(target, at: changes.revision, withValues: changes.wantsPrevious)
        else {
            return nil
        }
        changes.largeDeletions.append(deletion)
        return deletion.count
    }

    mutating func delete(_ old: KeyValue, _ changes: inout Changes) throws(Table.Failure) {
        try table.delete(old, at: changes.revision)
        changes.addEvent(KeyValue(key: old.key, modified: changes.revision), isDeletion: true, previous: old)
    }
}
