extension MVCCStore {
    /// Executes a range or a read-only transaction.
    ///
    /// - Precondition: No branch of `operation` contains a put or a deletion.
    package func read(_ operation: Operation) throws(Table.Failure) -> Result<OperationResult, MVCCError> {
        var allowance = ResponseAllowance(bytes: .max)
        return try read(operation, &allowance)
    }

    /// Like `read(_:)`, but returns nil if the response needs more than `maxBytes`, without loading much more than that.
    package func read(_ operation: Operation, maxBytes: Int) throws(Table.Failure) -> Result<OperationResult, MVCCError>? {
        var allowance = ResponseAllowance(bytes: maxBytes)
        let result = try read(operation, &allowance)
        return allowance.isExceeded ? nil : result
    }

    private func read(
        _ operation: Operation, _ allowance: inout ResponseAllowance
    ) throws(Table.Failure) -> Result<OperationResult, MVCCError> {
        var branches = Branches()
        if case .txn(let txn) = operation { try chooseBranches(txn, &branches) }
        var forRanges = branches
        if let error = rangeError(operation, &forRanges) { return .failure(error) }
        return .success(try executeRead(operation, &branches, &allowance))
    }

    private func executeRead(
        _ operation: Operation, _ branches: inout Branches, _ allowance: inout ResponseAllowance
    ) throws(Table.Failure) -> OperationResult {
        switch operation {
        case .range(let request): return .range(try readRange(request, &allowance))
        case .txn(let txn):
            let (succeeded, operations) = branches.nextBranch(of: txn)
            var results: [OperationResult] = []
            for operation in operations { results.append(try executeRead(operation, &branches, &allowance)) }
            return .txn(succeeded: succeeded, results)
        // The API layer sends every operation that may write through the log.
        case .put, .delete: preconditionFailure("read-only operation contains a write")
        }
    }

    func rangeError(_ operation: Operation) -> MVCCError? {
        var none = Branches()
        return rangeError(operation, &none)
    }

    /// Checks the revisions of ranges in the chosen branches only: an unreadable revision in another branch is not an error.
    func rangeError(_ operation: Operation, _ branches: inout Branches) -> MVCCError? {
        switch operation {
        case .put, .delete: return nil
        case .range(let request):
            if request.revision <= 0 { return nil }
            if skipped.contains(request.revision) { return .compacted }
            return request.revision > current
                ? .futureRevision : request.revision < compacted && !request.isInProgress ? .compacted : nil
        case .txn(let txn):
            for operation in branches.nextBranch(of: txn).operations {
                if let error = rangeError(operation, &branches) { return error }
            }
            return nil
        }
    }

    // MARK: Ranges

    /// The result is incomplete, and must be discarded, if `allowance` is exceeded afterwards.
    ///
    /// - Precondition: The revision can be read.
    func readRange(_ request: RangeRequest, _ allowance: inout ResponseAllowance) throws(Table.Failure) -> RangeResult {
        var result = RangeResult()
        guard !request.range.isEmpty, !allowance.isExceeded else { return result }
        let revision = request.revision > 0 ? request.revision : nil
        if request.isCountOnly {
            result.count = try table.count(in: request.range, at: revision)
            return result
        }
        if case .single = request.range.end {
            guard let state = try table.state(of: request.range.start, at: revision, withValue: !request.isKeysOnly) else {
                return result
            }
            result.count = 1
            if request.matchesFilters(state) { result.keyValues = [state] }
            allowance.spend(on: result.keyValues)
            return result
        }
        let limit = Int(clamping: max(0, request.limit))
        if request.isPlainListing {
            let bound = allowance.limit(keys: limit == 0 ? .max : limit, bytes: request.maxChunkBytes)
            result.keyValues = try table.states(in: request.range, at: revision, limit: bound, withValues: !request.isKeysOnly)
            allowance.spend(on: result.keyValues)
            if allowance.isExceeded { return RangeResult() }
            // If the limit was not reached, the scan has returned every key.
            result.count = Int64(result.keyValues.count)
            guard bound.isExhausted(by: result.keyValues) else { return result }
            if request.isContinuation, let count = table.knownCount(in: request.range, at: revision) {
                result.hasMore = count > Int64(result.keyValues.count)
                return result
            }
            if request.isContinuation, let last = result.keyValues.last {
                let rest = KeyRange(last.key + [0], request.range.end)
                result.hasMore = try !table.states(in: rest, at: revision, limit: RangeLimit(keys: 1), withValues: false).isEmpty
                return result
            }
            result.count = try table.count(in: request.range, at: revision)
            result.hasMore = result.count > Int64(result.keyValues.count)
            return result
        }
        // Load values only for the keys that remain at the end, unless values determine the order or no key is filtered out.
        let needsValues = request.target == .value || (!request.isKeysOnly && limit == 0 && !request.hasFilters)
        // Keys that are only sorted and filtered are dropped again, so they need not fit into the response.
        var scan = needsValues ? allowance : ResponseAllowance(bytes: max(allowance.bytesLeft, Operation.maxRangeBytes))
        var states = try table.states(in: request.range, at: revision, limit: scan.limit(), withValues: needsValues)
        scan.spend(on: states)
        if scan.isExceeded {
            allowance.markExceeded()
            return result
        }
        result.count = Int64(states.count)
        if request.hasFilters { states.removeAll { !request.matchesFilters($0) } }
        request.sort(&states)
        if limit > 0, states.count > limit {
            states.removeSubrange(limit...)
            result.hasMore = true
        }
        for position in states.indices {
            if request.isKeysOnly {
                states[position].value = []
            } else if !needsValues, let state = try table.state(of: states[position].key, at: revision, withValue: true) {
                states[position] = state
            }
            allowance.spend(on: states[position])
            if allowance.isExceeded { return result }
        }
        result.keyValues = states
        return result
    }

    /// Returns the current states of a range. A single key uses a point lookup instead of a scan.
    func states(in range: KeyRange, limit: RangeLimit = .none, withValues: Bool) throws(Table.Failure) -> [KeyValue] {
        guard case .single = range.end else { return try table.states(in: range, at: nil, limit: limit, withValues: withValues) }
        guard let state = try table.state(of: range.start, at: nil, withValue: withValues) else { return [] }
        return [state]
    }
}

extension RangeRequest {
    fileprivate var hasFilters: Bool { minModified != 0 || maxModified != 0 || minCreated != 0 || maxCreated != 0 }

    /// Whether the response is the first keys of the range, so that the scan can end at the limit.
    package var isPlainListing: Bool { target == .key && order != .descending && !hasFilters }

    fileprivate func matchesFilters(_ state: KeyValue) -> Bool {
        (minModified == 0 || state.modified >= minModified) && (maxModified == 0 || state.modified <= maxModified)
            && (minCreated == 0 || state.created >= minCreated) && (maxCreated == 0 || state.created <= maxCreated)
    }

    /// Sorts states that are in key order; ties keep that order. As in etcd, a target other than the key implies ascending order
    /// if none is given.
    fileprivate func sort(_ states: inout [KeyValue]) {
        switch target {
        case .key: if order == .descending { states.reverse() }
        case .version: sort(&states) { $0.version < $1.version }
        case .created: sort(&states) { $0.created < $1.created }
        case .modified: sort(&states) { $0.modified < $1.modified }
        case .value: sort(&states) { $0.value.compareBytes(to: $1.value) < 0 }
        }
    }

    private func sort(_ states: inout [KeyValue], by isBefore: (KeyValue, KeyValue) -> Bool) {
        let sortedIndices = states.indices.sorted { left, right in
            let (one, other) = order == .descending ? (right, left) : (left, right)
            if isBefore(states[one], states[other]) { return true }
            return !isBefore(states[other], states[one]) && left < right
        }
        states = sortedIndices.map { states[$0] }
    }
}
