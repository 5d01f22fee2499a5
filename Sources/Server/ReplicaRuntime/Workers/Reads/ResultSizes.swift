import Codec
import MVCC
import ReplicaCore

extension LoopMessage {
    /// The approximate memory of the keys and values that a query returns.
    var resultBytes: Int {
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
    /// The approximate memory of the ranges and previous states that it reports to a client.
    var responseBytes: Int {
        if case .mvcc(.success(.operation(let result)), _, _) = self { result.bytes } else { 0 }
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
