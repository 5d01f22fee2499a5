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
    /// Evaluates all compares against the state before the transaction. Nested transactions do not see the writes of the outer
    /// one.
    func chooseBranches(_ txn: Txn, _ branches: inout Branches) throws(Table.Failure) {
        var succeeds = true
        for compare in txn.compares where succeeds { succeeds = try evaluate(compare) }
        branches.add(succeeds)
        for case .txn(let inner) in succeeds ? txn.success : txn.failure { try chooseBranches(inner, &branches) }
    }

    /// Whether `compare` holds for every key in its range. If there is no such key, it is evaluated on a key with all-zero fields
    /// and no value.
    private func evaluate(_ compare: Compare) throws(Table.Failure) -> Bool {
        var needsValue = false
        if case .value = compare.subject { needsValue = true }
        // Scan in chunks: the range may cover the whole store.
        let chunkLimit = RangeLimit(keys: 10_000, bytes: 4 << 20)
        var (rest, isFirstChunk) = (compare.range, true)
        while true {
            let states = rest.isEmpty ? [] : try states(in: rest, limit: chunkLimit, withValues: needsValue)
            guard let last = states.last else { return !isFirstChunk || !needsValue && compare.holds(for: KeyValue(key: [])) }
            guard states.allSatisfy(compare.holds) else { return false }
            guard rest.end != .single, chunkLimit.isExhausted(by: states) else { return true }
            (rest.start, isFirstChunk) = (last.key + [0], false)
        }
    }
}

extension Compare {
    fileprivate func holds(for state: KeyValue) -> Bool {
        switch subject {
        case .version(let version): holds(state.version, version)
        case .created(let revision): holds(state.created, revision)
        case .modified(let revision): holds(state.modified, revision)
        case .lease(let lease): holds(state.lease, lease)
        case .value(let value):
            switch relation {
            case .equal: state.value == value
            case .notEqual: state.value != value
            case .greater: state.value.compareBytes(to: value) > 0
            case .less: state.value.compareBytes(to: value) < 0
            }
        }
    }

    private func holds(_ actual: Int64, _ expected: Int64) -> Bool {
        switch relation {
        case .equal: actual == expected
        case .notEqual: actual != expected
        case .greater: actual > expected
        case .less: actual < expected
        }
    }
}
