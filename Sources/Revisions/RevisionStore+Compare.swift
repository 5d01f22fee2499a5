/// Which way each transaction goes, outer ones before those inside: true for `success`.
struct Branches {
    private var ways: [Bool] = []
    private var next = 0

    mutating func add(_ way: Bool) { ways.append(way) }

    /// Goes through the transactions in the order in which they were chosen.
    mutating func take(of txn: Txn) -> (succeeded: Bool, operations: [Operation]) {
        defer { next += 1 }
        return ways[next] ? (true, txn.success) : (false, txn.failure)
    }
}

extension RevisionStore {
    /// Decides by the store as it is before the transaction, also for those inside: they don't see what the outer one writes.
    func choose(_ txn: Txn, _ branches: inout Branches) throws(Table.Failure) {
        var succeeds = true
        for compare in txn.compares where succeeds { succeeds = try holds(compare) }
        branches.add(succeeds)
        for case .txn(let inner) in succeeds ? txn.success : txn.failure { try choose(inner, &branches) }
    }

    /// True when it holds for every key of the range; where there is none, for a key whose numbers are all zero and that has no value.
    private func holds(_ compare: Compare) throws(Table.Failure) -> Bool {
        var needsValue = false
        if case .value = compare.subject { needsValue = true }
        // In pieces: the range may cover the whole store.
        let piece = RangeLimit(keys: 10_000, bytes: 4 << 20)
        var (rest, isFirstPiece) = (compare.range, true)
        while true {
            let states = rest.isEmpty ? [] : try states(in: rest, limit: piece, withValues: needsValue)
            guard let last = states.last else { return !isFirstPiece || !needsValue && compare.holds(for: KeyValue(key: [])) }
            guard states.allSatisfy(compare.holds) else { return false }
            guard rest.end != .single, piece.isUsedUp(by: states) else { return true }
            (rest.start, isFirstPiece) = (last.key + [0], false)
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
            case .greater: state.value.order(against: value) > 0
            case .less: state.value.order(against: value) < 0
            }
        }
    }

    private func holds(_ actual: Int64, _ given: Int64) -> Bool {
        switch relation {
        case .equal: actual == given
        case .notEqual: actual != given
        case .greater: actual > given
        case .less: actual < given
        }
    }
}
