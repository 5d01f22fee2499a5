extension RevisionStore {
    mutating func apply(_ operation: Operation, _ changes: inout Changes) throws(Table.Failure) -> Result<OperationResult, RevisionRefusal> {
        switch operation {
        case .range, .delete: break
        case .put(let request):
            // Here the lease comes first, in a transaction the key (etcd's order).
            if request.lease != 0, table.seconds(ofLease: request.lease) == nil { return .failure(.leaseNotFound) }
            if request.keepsValue || request.keepsLease, try table.state(of: request.key, at: nil, withValue: false) == nil {
                return .failure(.keyNotFound)
            }
        case .txn(let txn):
            var branches = Branches()
            try choose(txn, &branches)
            if let refusal = try refusal(of: txn, branches) { return .failure(refusal) }
            return .success(try perform(operation, &branches, &changes))
        }
        if let refusal = refusalOfRange(operation) { return .failure(refusal) }
        var none = Branches()
        return .success(try perform(operation, &none, &changes))
    }

    /// Why a transaction can't be done; asked before anything of it is, so that nothing has to be taken back. Puts come first, as in etcd.
    private func refusal(of txn: Txn, _ branches: Branches) throws(Table.Failure) -> RevisionRefusal? {
        var (forPuts, forRanges) = (branches, branches)
        return try refusalOfPut(.txn(txn), &forPuts) ?? refusalOfRange(.txn(txn), &forRanges)
    }

    private func refusalOfPut(_ operation: Operation, _ branches: inout Branches) throws(Table.Failure) -> RevisionRefusal? {
        switch operation {
        case .range, .delete: return nil
        case .put(let request):
            if request.keepsValue || request.keepsLease, try table.state(of: request.key, at: nil, withValue: false) == nil {
                return .keyNotFound
            }
            return request.lease != 0 && table.seconds(ofLease: request.lease) == nil ? .leaseNotFound : nil
        case .txn(let txn):
            for operation in branches.take(of: txn).operations {
                if let refusal = try refusalOfPut(operation, &branches) { return refusal }
            }
            return nil
        }
    }

    /// Does what was found to be possible.
    mutating func perform(_ operation: Operation, _ branches: inout Branches, _ changes: inout Changes) throws(Table.Failure) -> OperationResult {
        switch operation {
        case .range(let request): return .range(changes.wantsRanges ? try find(request, &changes.allowance) : RangeResult())
        case .put(let request): return .put(previous: try put(request, &changes))
        case .delete(let request):
            guard !request.range.isEmpty else { return .deleted(count: 0, previous: []) }
            let previous = request.wantsPrevious ? try previousStates(in: request.range, &changes) : nil
            let old: [KeyValue]
            if let previous { old = previous } else { old = try states(in: request.range, withValues: changes.wantsPrevious) }
            for state in old { try delete(state, &changes) }
            return .deleted(count: Int64(old.count), previous: previous ?? [])
        case .txn(let txn):
            let (succeeded, operations) = branches.take(of: txn)
            var results: [OperationResult] = []
            results.reserveCapacity(operations.count)
            for operation in operations { results.append(try perform(operation, &branches, &changes)) }
            return .txn(succeeded: succeeded, results)
        }
    }

    /// All states of a range with their values; nil when no response is built, or they do not fit into it.
    private func previousStates(in range: KeyRange, _ changes: inout Changes) throws(Table.Failure) -> [KeyValue]? {
        guard changes.wantsRanges, !changes.allowance.isExceeded else { return nil }
        let found = try states(in: range, limit: changes.allowance.limit(), withValues: true)
        changes.allowance.spend(on: found)
        return changes.allowance.isExceeded ? nil : found
    }

    /// - Returns: The state before it, if it was asked for.
    private mutating func put(_ request: PutRequest, _ changes: inout Changes) throws(Table.Failure) -> KeyValue? {
        let reportsPrevious = request.wantsPrevious && changes.wantsRanges && !changes.allowance.isExceeded
        let needsValue = reportsPrevious || request.keepsValue || changes.wantsPrevious
        let old = try table.state(of: request.key, at: nil, withValue: needsValue)
        let state = KeyValue(
            key: request.key, value: request.keepsValue ? old?.value ?? [] : request.value, created: old?.created ?? changes.revision,
            modified: changes.revision, version: (old?.version ?? 0) + 1, lease: request.keepsLease ? old?.lease ?? 0 : request.lease)
        try table.put(state, over: old)
        changes.events.append(RevisionEvent(state, previous: changes.wantsPrevious ? old : nil))
        guard reportsPrevious, let old else { return nil }
        changes.allowance.spend(on: old)
        return old
    }

    mutating func delete(_ old: KeyValue, _ changes: inout Changes) throws(Table.Failure) {
        try table.delete(old, at: changes.revision)
        let state = KeyValue(key: old.key, modified: changes.revision)
        changes.events.append(RevisionEvent(state, isDeletion: true, previous: changes.wantsPrevious ? old : nil))
    }
}
