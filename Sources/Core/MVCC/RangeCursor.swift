/// Reads one range in steps.
///
/// A range in key order is listed from one end. If a limit may cut it short, it is counted first. Any other is scanned
/// once for its candidates, without values where possible; these are sorted, and then loaded.
struct RangeCursor {
    private let request: RangeRequest
    private let revision: Int64?
    private let limit: Int
    /// The next part is the last.
    private var uncounted: [KeyRange] = []
    private var unscanned: KeyRange?
    /// Once the scan has ended, the next one is the last.
    private var candidates: [KeyValue] = []
    private(set) var candidateBytes = 0
    private var count: Int64 = 0
    /// The number of keys that pass the filters, as far as it is known.
    private var matches = 0
    private var returnedKeys = 0

    /// - Precondition: The revision can be read.
    init(_ request: RangeRequest, at revision: Int64?) {
        self.request = request
        self.revision = request.revision > 0 ? request.revision : revision
        limit = request.limit > 0 ? Int(request.limit) : .max
        guard !request.range.isEmpty else { return }
        if !isSingleKey, request.isCountOnly || request.isInKeyOrder && hasLimit { uncounted = [request.range] }
        if isSingleKey || !request.isCountOnly { unscanned = request.range }
    }

    private var isSingleKey: Bool { request.range.end == .single }
    private var hasLimit: Bool { request.limit > 0 }
    /// The size of the keys at which the cursor continues.
    var positionBytes: Int { uncounted.reduce(unscanned?.bytes ?? 0) { $0 + $1.bytes } }
    var isFinished: Bool { uncounted.isEmpty && unscanned == nil && candidates.isEmpty }

    /// Returns the next keys. `count` and `hasMore` are valid once the cursor is finished.
    mutating func advance<View: MVCCView>(_ view: View, _ page: inout RangeLimit) throws(View.Failure) -> RangeResult {
        var result = RangeResult()
        while let part = uncounted.popLast() {
            let counted = try view.countSome(in: part, at: revision)
            count += counted.count
            uncounted += counted.rest.reversed()
            if !uncounted.isEmpty, view.shouldYield { return result }
        }
        if let range = unscanned {
            if isSingleKey {
                result.keyValues = try lookUp(range.start, view, &page)
            } else if request.isInKeyOrder {
                result.keyValues = try list(range, view, &page)
            } else {
                try collect(range, view, &page)
            }
        }
        if unscanned == nil, !candidates.isEmpty { result.keyValues = try loadCandidates(view, &page) }
        returnedKeys += result.keyValues.count
        result.count = count
        result.hasMore = matches > limit
        return result
    }

    private mutating func lookUp<View: MVCCView>(_ key: [UInt8], _ view: View, _ page: inout RangeLimit) throws(View
        .Failure)
        -> KeyValueList
    {
        unscanned = nil
        var states = KeyValueList()
        guard let state = try view.state(of: key, at: revision, withValue: !request.isKeysOnly && !request.isCountOnly)
        else {
            return states
        }
        count = 1
        page.subtract(state)
        if !request.isCountOnly, request.matchesFilters(state) { states.append(state) }
        return states
    }

    private mutating func list<View: MVCCView>(_ range: KeyRange, _ view: View, _ page: inout RangeLimit) throws(View
        .Failure)
        -> KeyValueList
    {
        matches = Int(count)
        let wanted = limit - returnedKeys
        var states = KeyValueList()
        var expected =
            hasLimit ? RangeLimit(keys: min(wanted, matches - returnedKeys, page.keys), bytes: page.bytes) : .page
        let isDescending = request.order == .descending
        unscanned = nil
        if range.isEmpty { return states }
        // Not a local function, whose captures would be checked for exclusivity at each key.
        unscanned = try view.scan(range, at: revision, isDescending: isDescending, withValues: !request.isKeysOnly) {
            expected.subtract($0)
            page.subtract($0)
            states.append($0, followedBy: expected)
            return states.count < wanted && !page.isExhausted
        }
        if !hasLimit { count += Int64(states.count) }
        if states.count == wanted, let rest = unscanned.take(), matches > limit, let revision {
            view.remember(count: Int64(matches - limit), of: rest, at: revision)
        }
        return states
    }

    private mutating func collect<View: MVCCView>(_ range: KeyRange, _ view: View, _ page: inout RangeLimit) throws(View
        .Failure)
    {
        unscanned = try view.visit(range, at: revision, withValues: request.target == .value) { state in
            count += 1
            guard request.matchesFilters(state) else { return true }
            matches += 1
            candidates.append(state)
            candidateBytes += state.bytes
            page.subtract(state)
            return !page.isExhausted
        }
        // With a limit, the memory does not grow with the range.
        guard unscanned == nil || candidates.count / 2 >= limit else { return }
        candidates.sort(by: request.precedes)
        while candidates.count > limit { candidateBytes -= candidates.removeLast().bytes }
        // A new array, so that the dropped candidates leave no capacity behind.
        candidates = Array(candidates.reversed())
    }

    private mutating func loadCandidates<View: MVCCView>(_ view: View, _ page: inout RangeLimit) throws(View.Failure)
        -> KeyValueList
    {
        var states = KeyValueList()
        while var state = candidates.popLast() {
            candidateBytes -= state.bytes
            if request.isKeysOnly {
                state.value = []
            } else if request.target != .value,
                let loaded = try view.state(of: state.key, at: revision, withValue: true)
            {
                state = loaded
            }
            states.append(state)
            page.subtract(state)
            if page.isExhausted || view.shouldYield { break }
        }
        return states
    }
}

extension RangeRequest {
    /// Whether the response is the first or the last keys of the range, so that the scan can end at the limit.
    var isInKeyOrder: Bool { target == .key && minModified | maxModified | minCreated | maxCreated == 0 }

    fileprivate func matchesFilters(_ state: KeyValue) -> Bool {
        (minModified == 0 || state.modified >= minModified) && (maxModified == 0 || state.modified <= maxModified)
            && (minCreated == 0 || state.created >= minCreated) && (maxCreated == 0 || state.created <= maxCreated)
    }

    /// Ties are in key order. As in etcd, a target without an order implies ascending order.
    fileprivate func precedes(_ one: KeyValue, _ other: KeyValue) -> Bool {
        let difference =
            switch target {
            case .key: one.key.compareBytes(to: other.key)
            case .version: Int(one.version &- other.version)
            case .created: Int(one.created &- other.created)
            case .modified: Int(one.modified &- other.modified)
            case .value: one.value.compareBytes(to: other.value)
            }
        return difference == 0 ? one.key.compareBytes(to: other.key) < 0 : (difference > 0) == (order == .descending)
    }
}
