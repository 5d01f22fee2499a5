import Revisions

/// The rules once more, as plainly as they can be said: the whole store is kept for each revision.
struct NaiveStore {
    typealias Snapshot = [[UInt8]: KeyValue]

    /// By revision; nil when compacted. The last one is the newest.
    private(set) var past: [Snapshot?] = [nil, [:]]
    private(set) var leases: [Int64: Int64] = [:]
    private(set) var changes: [RevisionEvent] = []

    var current: Int64 { Int64(past.count) - 1 }
    var compacted: Int64 { Int64(past.firstIndex { $0 != nil } ?? 0) }
    var newest: Snapshot { past.last.flatMap { $0 } ?? [:] }

    mutating func apply(_ command: RevisionCommand) -> Result<RevisionOutcome, RevisionRefusal> {
        switch command {
        case .grant(let lease, let seconds):
            if leases[lease] != nil { return .failure(.leaseExists) }
            leases[lease] = seconds
            return .success(.granted(lease: lease, seconds: seconds))
        case .revoke(let ended, _):
            var there: [Int64] = []
            for lease in ended where leases[lease] != nil {
                leases[lease] = nil
                there.append(lease)
                var draft = newest
                for key in draft.filter({ $0.value.lease == lease }).keys.sorted(by: { $0.lexicographicallyPrecedes($1) }) { remove(key, &draft) }
                keep(draft)
            }
            return there.isEmpty ? .failure(.leaseNotFound) : .success(.revoked(leases: there))
        case .checkpoint(let change):
            let deadlines = change.deadlines.filter { leases[$0.key] != nil }
            return .success(.checkpointed(LeaseCheckpoint(clock: change.clock, deadlines: deadlines)))
        case .compact(let revision):
            if revision < 1 || (wasCompacted && revision <= compacted) { return .failure(.compacted) }
            if revision > current { return .failure(.futureRevision) }
            wasCompacted = true
            for old in 0..<Int(revision) { past[old] = nil }
            return .success(.compacted)
        case .operation(let operation):
            let before = changes
            var draft = newest
            refusals = ([], [])
            let result = run(operation, &draft, before: newest)
            if let refusal = refusals.puts.first ?? refusals.ranges.first {
                changes = before
                return .failure(refusal)
            }
            // What one operation put and another deleted is a change, too.
            if changes.count > before.count { past.append(draft) }
            return .success(.operation(result))
        }
    }

    /// What was found to be impossible on the way.
    private var refusals: (puts: [RevisionRefusal], ranges: [RevisionRefusal]) = ([], [])

    private var wasCompacted = false

    private mutating func keep(_ draft: Snapshot) { if draft != newest { past.append(draft) } }

    private mutating func remove(_ key: [UInt8], _ draft: inout Snapshot) {
        let old = draft.removeValue(forKey: key)
        changes.append(RevisionEvent(KeyValue(key: key, modified: current + 1), isDeletion: true, previous: old))
    }

    private mutating func run(_ operation: Operation, _ draft: inout Snapshot, before: Snapshot) -> OperationResult {
        switch operation {
        case .put(let request):
            let old = draft[request.key]
            if request.lease != 0, leases[request.lease] == nil { refusals.puts.append(.leaseNotFound) }
            if before[request.key] == nil, request.keepsValue || request.keepsLease { refusals.puts.append(.keyNotFound) }
            let state = KeyValue(
                key: request.key, value: request.keepsValue ? old?.value ?? [] : request.value, created: old?.created ?? current + 1,
                modified: current + 1, version: 1 + (old?.version ?? 0), lease: request.keepsLease ? old?.lease ?? 0 : request.lease)
            draft[request.key] = state
            changes.append(RevisionEvent(state, previous: old))
            return .put(previous: request.wantsPrevious ? old : nil)
        case .delete(let request):
            let old = Self.sorted(draft, request.range)
            for state in old { remove(state.key, &draft) }
            return .deleted(count: Int64(old.count), previous: request.wantsPrevious ? old : [])
        case .range(let request):
            if request.revision > current {
                refusals.ranges.append(.futureRevision)
                return .range(RangeResult())
            }
            guard let snapshot = request.revision > 0 ? past[Int(request.revision)] : draft else {
                refusals.ranges.append(.compacted)
                return .range(RangeResult())
            }
            return .range(Self.find(request, snapshot))
        case .txn(let txn):
            let succeeded = txn.compares.allSatisfy { compare in
                let states = Self.sorted(before, compare.range)
                if states.isEmpty, case .value = compare.subject { return false }
                return (states.isEmpty ? [KeyValue(key: [])] : states).allSatisfy { Self.holds(compare, $0) }
            }
            var results: [OperationResult] = []
            for operation in succeeded ? txn.success : txn.failure { results.append(run(operation, &draft, before: before)) }
            return .txn(succeeded: succeeded, results)
        }
    }

    private static func holds(_ compare: Compare, _ state: KeyValue) -> Bool {
        let order: Int64
        switch compare.subject {
        case .version(let given): order = (state.version - given).signum()
        case .created(let given): order = (state.created - given).signum()
        case .modified(let given): order = (state.modified - given).signum()
        case .lease(let given): order = (state.lease - given).signum()
        case .value(let given): order = state.value == given ? 0 : state.value.lexicographicallyPrecedes(given) ? -1 : 1
        }
        switch compare.relation {
        case .equal: return order == 0
        case .notEqual: return order != 0
        case .greater: return order > 0
        case .less: return order < 0
        }
    }

    private static func sorted(_ snapshot: Snapshot, _ range: KeyRange) -> [KeyValue] {
        snapshot.values.filter { range.contains($0.key) }.sorted { $0.key.lexicographicallyPrecedes($1.key) }
    }

    private static func find(_ request: RangeRequest, _ snapshot: Snapshot) -> RangeResult {
        var result = RangeResult()
        let all = sorted(snapshot, request.range)
        result.count = Int64(all.count)
        if request.isCountOnly { return result }
        var found = all.filter { state in
            state.modified >= request.minModified && state.created >= request.minCreated
                && (request.maxModified == 0 || state.modified <= request.maxModified) && (request.maxCreated == 0 || state.created <= request.maxCreated)
        }
        // The sign that an order gives to a comparison; the place in the order of keys decides between equals.
        let sign = request.order == .descending ? -1 : 1
        if request.target == .key {
            if sign < 0 { found.reverse() }
        } else {
            found = found.enumerated().sorted { one, other in
                let order: Int
                switch request.target {
                case .key: order = 0
                case .version: order = Int(one.element.version - other.element.version)
                case .created: order = Int(one.element.created - other.element.created)
                case .modified: order = Int(one.element.modified - other.element.modified)
                case .value:
                    let (left, right) = (one.element.value, other.element.value)
                    order = left == right ? 0 : left.lexicographicallyPrecedes(right) ? -1 : 1
                }
                return order == 0 ? one.offset < other.offset : order * sign < 0
            }.map(\.element)
        }
        if request.limit > 0, found.count > request.limit {
            result.isMore = true
            found = Array(found.prefix(Int(request.limit)))
        }
        result.found = found.map { state in
            var state = state
            if request.isKeysOnly { state.value = [] }
            return state
        }
        return result
    }
}
