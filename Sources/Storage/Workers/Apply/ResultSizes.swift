import Codec
import MVCC
import ReplicaCore
import V2Store

extension LoopMessage {
    /// The approximate memory of the keys and values that a query returns.
    package var resultBytes: Int {
        switch self {
        // Thousands of streams may catch up at once, each with its own copy of the same large events.
        case .changes(_, let events, _, _): events.reduce(0) { $0 + $1.state.bytes + ($1.previous?.bytes ?? 0) }
        case .watch(_, _, let lookup, _): lookup.bytes
        case .leaseKeys(_, let keys?): keys.reduce(0) { $0 + KeyValue(key: $1).bytes }
        default: 0
        }
    }
}

extension AppliedOutcome {
    /// The approximate memory of the keys and values in its response and its events.
    var bytes: Int {
        switch self {
        case .event(let event): return event.previous?.value.count ?? 0
        case .rejected(.compareFailed(let value?, _), _): return value.actual.count
        case .expired(let events): return events.reduce(0) { $0 + ($1.previous?.value.count ?? 0) }
        case .mvcc(let outcome, let events, _):
            let response = if case .success(.operation(let result)) = outcome { result.bytes } else { 0 }
            return events.reduce(response) {
                $0 + $1.state.key.count + $1.state.value.count + ($1.previous?.value.count ?? 0)
            }
        default: return 0
        }
    }
}

extension OperationResult {
    fileprivate var bytes: Int {
        func sum(_ states: [KeyValue]) -> Int { states.reduce(0) { $0 + $1.bytes } }
        return switch self {
        case .range(let result): result.keyValues.bytes
        case .put(let previous): sum(previous.map { [$0] } ?? [])
        case .deleted(_, let previous): sum(previous)
        case .txn(_, let results): results.reduce(0) { $0 + $1.bytes }
        }
    }
}

extension GetResult {
    /// The approximate size in memory.
    var bytes: Int {
        switch self {
        case .file(let node): node.value.count
        case .directory(_, let listed): listed.reduce(0) { $0 + $1.node.value.count + $1.path.bytes.count + 128 }
        }
    }
}
