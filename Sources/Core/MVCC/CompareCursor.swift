/// Evaluates the compares of one transaction in steps.
///
/// A compare must hold for every key in its range. If there is no such key, it is evaluated on a key with all-zero
/// fields and no value.
struct CompareCursor {
    private var compares: ArraySlice<Compare>
    /// The rest of the first compare's range, if it was interrupted.
    private(set) var rest: KeyRange?
    private var hasSeenKey = false

    init(_ txn: Txn) { compares = txn.compares[...] }

    /// - Returns: Whether all compares hold; nil if the view has yielded.
    mutating func advance<View: MVCCView>(_ view: View, at revision: Int64?) throws(View.Failure) -> Bool? {
        while let compare = compares.first {
            let needsValue = if case .value = compare.subject { true } else { false }
            var holds = true
            rest = try view.visit(rest ?? compare.range, at: revision, withValues: needsValue) { state in
                hasSeenKey = true
                holds = compare.holds(for: state)
                return holds
            }
            guard holds else { return false }
            guard rest == nil else { return nil }
            guard hasSeenKey || !needsValue && compare.holds(for: KeyValue(key: [])) else { return false }
            compares = compares.dropFirst()
            hasSeenKey = false
            if view.shouldYield { return nil }
        }
        return true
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
