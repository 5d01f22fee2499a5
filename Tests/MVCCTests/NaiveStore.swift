import MVCC

/// A deliberately simple model of the MVCC store that keeps a full copy for each revision.
struct NaiveStore {
    typealias Snapshot = [[UInt8]: KeyValue]

    /// Indexed by revision; nil if compacted. The last element is the current state.
    private(set) var history: [Snapshot?] = [nil, [:]]
    private(set) var leases: [Int64: Int64] = [:]
    private(set) var changes: [MVCCEvent] = []

    var current: Int64 { Int64(history.count) - 1 }
    var compacted: Int64 { Int64(history.firstIndex { $0 != nil } ?? 0) }
    var newest: Snapshot { history.last.flatMap { $0 } ?? [:] }

    mutating func apply(_ command: MVCCCommand) -> Result<MVCCOutcome, MVCCError> {
        switch command {
        case .grant(let lease, let seconds):
            if leases[lease] != nil { return .failure(.leaseExists) }
            leases[lease] = seconds
            return .success(.granted(lease: lease, seconds: seconds))
        case .revoke(let ended, _):
            var revoked: [Int64] = []
            for lease in ended where leases[lease] != nil {
                leases[lease] = nil
                revoked.append(lease)
                var draft = newest
                for key in draft.filter({ $0.value.lease == lease }).keys.sorted(by: {
                    $0.lexicographicallyPrecedes($1)
                }) {
                    remove(key, &draft)
                }
                commit(draft)
            }
            return revoked.isEmpty ? .failure(.leaseNotFound) : .success(.revoked(leases: revoked))
        case .forget: return .success(.compacted)
        case .checkpoint(let change):
            let deadlines = change.deadlines.filter { leases[$0.key] != nil }
            return .success(.checkpointed(LeaseCheckpoint(clock: change.clock, deadlines: deadlines)))
        case .compact(let revision):
            if revision < 1 || (wasCompacted && revision <= compacted) { return .failure(.compacted) }
            if revision > current { return .failure(.futureRevision) }
            wasCompacted = true
            for old in 0..<Int(revision) { history[old] = nil }
            return .success(.compacted)
        case .operation(let operation):
            let before = changes
            var draft = newest
            errors = ([], [])
            let result = run(operation, &draft, before: newest)
            if let error = errors.puts.first ?? errors.ranges.first {
                changes = before
                return .failure(error)
            }
            // A key that one operation put and another deleted still counts as a change.
            if changes.count > before.count { history.append(draft) }
            return .success(.operation(result))
        }
    }

    /// The errors found while running the current operation.
    private var errors: (puts: [MVCCError], ranges: [MVCCError]) = ([], [])

    private var wasCompacted = false

    private mutating func commit(_ draft: Snapshot) { if draft != newest { history.append(draft) } }

    private mutating func remove(_ key: [UInt8], _ draft: inout Snapshot) {
        let old = draft.removeValue(forKey: key)
        changes.append(MVCCEvent(KeyValue(key: key, modified: current + 1), isDeletion: true, previous: old))
    }

    private mutating func run(_ operation: Operation, _ draft: inout Snapshot, before: Snapshot) -> OperationResult {
        switch operation {
        case .put(let request):
            let old = draft[request.key]
            if request.lease != 0, leases[request.lease] == nil { errors.puts.append(.leaseNotFound) }
            if before[request.key] == nil, request.keepsValue || request.keepsLease { errors.puts.append(.keyNotFound) }
            let state = KeyValue(
                key: request.key, value: request.keepsValue ? old?.value ?? [] : request.value,
                created: old?.created ?? current + 1,
                modified: current + 1, version: 1 + (old?.version ?? 0),
                lease: request.keepsLease ? old?.lease ?? 0 : request.lease)
            draft[request.key] = state
            changes.append(MVCCEvent(state, previous: old))
            return .put(previous: request.wantsPrevious ? old : nil)
        case .delete(let request):
            let old = Self.sorted(draft, request.range)
            for state in old { remove(state.key, &draft) }
            return .deleted(count: Int64(old.count), previous: request.wantsPrevious ? old : [])
        case .range(let request):
            if request.revision > current {
                errors.ranges.append(.futureRevision)
                return .range(RangeResult())
            }
            guard let snapshot = request.revision > 0 ? history[Int(request.revision)] : draft else {
                errors.ranges.append(.compacted)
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
            for operation in succeeded ? txn.success : txn.failure {
                results.append(run(operation, &draft, before: before))
            }
            return .txn(succeeded: succeeded, results)
        }
    }

    private static func holds(_ compare: Compare, _ state: KeyValue) -> Bool {
        let order: Int64
        switch compare.subject {
        case .version(let expected): order = (state.version - expected).signum()
        case .created(let expected): order = (state.created - expected).signum()
        case .modified(let expected): order = (state.modified - expected).signum()
        case .lease(let expected): order = (state.lease - expected).signum()
        case .value(let expected):
            order = state.value == expected ? 0 : state.value.lexicographicallyPrecedes(expected) ? -1 : 1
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
                && (request.maxModified == 0 || state.modified <= request.maxModified)
                && (request.maxCreated == 0 || state.created <= request.maxCreated)
        }
        // The sort order determines the sign of the comparison; key order breaks ties.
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
                    let left = one.element.value
                    let right = other.element.value
                    order = left == right ? 0 : left.lexicographicallyPrecedes(right) ? -1 : 1
                }
                return order == 0 ? one.offset < other.offset : order * sign < 0
            }.map(\.element)
        }
        if request.limit > 0, found.count > request.limit {
            result.hasMore = true
            found = Array(found.prefix(Int(request.limit)))
        }
        let states = found.map { state in
            var state = state
            if request.isKeysOnly { state.value = [] }
            return state
        }
        result.keyValues = KeyValueList(states)
        return result
    }
}
