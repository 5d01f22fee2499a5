extension RevisionStore {
    /// Answers a range, or a transaction that writes nothing.
    ///
    /// - Precondition: `operation` holds no put and no deletion, in no branch.
    package func read(_ operation: Operation) throws(Table.Failure) -> Result<OperationResult, RevisionRefusal> {
        var allowance = ResponseAllowance(bytes: .max)
        return try read(operation, &allowance)
    }

    /// As `read(_:)`. Returns nil, without having loaded much more than `maxBytes`, when the response needs more memory.
    package func read(_ operation: Operation, maxBytes: Int) throws(Table.Failure) -> Result<OperationResult, RevisionRefusal>? {
        var allowance = ResponseAllowance(bytes: maxBytes)
        let result = try read(operation, &allowance)
        return allowance.isExceeded ? nil : result
    }

    private func read(
        _ operation: Operation, _ allowance: inout ResponseAllowance
    ) throws(Table.Failure) -> Result<OperationResult, RevisionRefusal> {
        var branches = Branches()
        if case .txn(let txn) = operation { try choose(txn, &branches) }
        var forRanges = branches
        if let refusal = refusalOfRange(operation, &forRanges) { return .failure(refusal) }
        return .success(try answer(operation, &branches, &allowance))
    }

    private func answer(
        _ operation: Operation, _ branches: inout Branches, _ allowance: inout ResponseAllowance
    ) throws(Table.Failure) -> OperationResult {
        switch operation {
        case .range(let request): return .range(try find(request, &allowance))
        case .txn(let txn):
            let (succeeded, operations) = branches.take(of: txn)
            var results: [OperationResult] = []
            for operation in operations { results.append(try answer(operation, &branches, &allowance)) }
            return .txn(succeeded: succeeded, results)
        // Doors put whatever may write into the log.
        case .put, .delete: preconditionFailure("a read may not write")
        }
    }

    func refusalOfRange(_ operation: Operation) -> RevisionRefusal? {
        var none = Branches()
        return refusalOfRange(operation, &none)
    }

    /// Looks through the branches that are taken, so a revision that is only in another one harms nobody.
    func refusalOfRange(_ operation: Operation, _ branches: inout Branches) -> RevisionRefusal? {
        switch operation {
        case .put, .delete: return nil
        case .range(let request):
            if request.revision <= 0 { return nil }
            return request.revision > current ? .futureRevision : request.revision < compacted && !request.hasBegun ? .compacted : nil
        case .txn(let txn):
            for operation in branches.take(of: txn).operations {
                if let refusal = refusalOfRange(operation, &branches) { return refusal }
            }
            return nil
        }
    }

    // MARK: Ranges

    /// The result is incomplete, and must be discarded, if `allowance` is exceeded afterwards.
    ///
    /// - Precondition: The revision can be read.
    func find(_ request: RangeRequest, _ allowance: inout ResponseAllowance) throws(Table.Failure) -> RangeResult {
        var result = RangeResult()
        guard !request.range.isEmpty, !allowance.isExceeded else { return result }
        let revision = request.revision > 0 ? request.revision : nil
        if request.isCountOnly {
            result.count = try table.count(in: request.range, at: revision)
            return result
        }
        if case .single = request.range.end {
            guard let state = try table.state(of: request.range.start, at: revision, withValue: !request.isKeysOnly) else { return result }
            result.count = 1
            if request.admits(state) { result.found = [state] }
            allowance.spend(on: result.found)
            return result
        }
        let limit = Int(clamping: max(0, request.limit))
        if request.isInKeyOrder, !request.hasBounds {
            let bound = allowance.limit(keys: limit == 0 ? .max : limit, bytes: request.pieceBytesMax)
            result.found = try table.states(in: request.range, at: revision, limit: bound, withValues: !request.isKeysOnly)
            allowance.spend(on: result.found)
            if allowance.isExceeded { return RangeResult() }
            // What does not use up its limit is all there is.
            result.count = Int64(result.found.count)
            guard bound.isUsedUp(by: result.found) else { return result }
            if request.isLaterPiece, let count = table.knownCount(in: request.range, at: revision) {
                result.isMore = count > Int64(result.found.count)
                return result
            }
            if request.isLaterPiece, let last = result.found.last {
                let rest = KeyRange(last.key + [0], request.range.end)
                result.isMore = try !table.states(in: rest, at: revision, limit: RangeLimit(keys: 1), withValues: false).isEmpty
                return result
            }
            result.count = try table.count(in: request.range, at: revision)
            result.isMore = result.count > Int64(result.found.count)
            return result
        }
        // Values are read for what is left at the end, unless they decide the order, or nothing is left out.
        let needsValues = request.target == .value || (!request.isKeysOnly && limit == 0 && !request.hasBounds)
        // Keys that are only sorted and filtered are dropped again, so they need not fit into the response.
        var scan = needsValues ? allowance : ResponseAllowance(bytes: max(allowance.bytesLeft, Operation.maxRangeBytes))
        var states = try table.states(in: request.range, at: revision, limit: scan.limit(), withValues: needsValues)
        scan.spend(on: states)
        if scan.isExceeded {
            allowance.markExceeded()
            return result
        }
        result.count = Int64(states.count)
        if request.hasBounds { states.removeAll { !request.admits($0) } }
        request.sort(&states)
        if limit > 0, states.count > limit {
            states.removeSubrange(limit...)
            result.isMore = true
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
        result.found = states
        return result
    }

    /// The newest states of a range; one key without looking for neighbours.
    func states(in range: KeyRange, limit: RangeLimit = .none, withValues: Bool) throws(Table.Failure) -> [KeyValue] {
        guard case .single = range.end else { return try table.states(in: range, at: nil, limit: limit, withValues: withValues) }
        guard let state = try table.state(of: range.start, at: nil, withValue: withValues) else { return [] }
        return [state]
    }
}

extension RangeRequest {
    fileprivate var hasBounds: Bool { minModified != 0 || maxModified != 0 || minCreated != 0 || maxCreated != 0 }

    fileprivate var isInKeyOrder: Bool { target == .key && order != .descending }

    fileprivate func admits(_ state: KeyValue) -> Bool {
        (minModified == 0 || state.modified >= minModified) && (maxModified == 0 || state.modified <= maxModified)
            && (minCreated == 0 || state.created >= minCreated) && (maxCreated == 0 || state.created <= maxCreated)
    }

    /// Sorts what is in the order of keys, which stays where the target says nothing. Another target than the key means an order, even when
    /// none is named (spec v3.md §3).
    fileprivate func sort(_ states: inout [KeyValue]) {
        switch target {
        case .key: if order == .descending { states.reverse() }
        case .version: sort(&states) { $0.version < $1.version }
        case .created: sort(&states) { $0.created < $1.created }
        case .modified: sort(&states) { $0.modified < $1.modified }
        case .value: sort(&states) { $0.value.order(against: $1.value) < 0 }
        }
    }

    private func sort(_ states: inout [KeyValue], by isBefore: (KeyValue, KeyValue) -> Bool) {
        let places = states.indices.sorted { left, right in
            let (one, other) = order == .descending ? (right, left) : (left, right)
            if isBefore(states[one], states[other]) { return true }
            return !isBefore(states[other], states[one]) && left < right
        }
        states = places.map { states[$0] }
    }
}
