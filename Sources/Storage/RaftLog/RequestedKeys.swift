import Codec
import History
import MVCC

extension EntryPayload {
    /// The keys that the request names for a change, in all branches of a transaction. Only applying it shows which of
    /// them it changes, and which keys an expiry or a lease revocation removes.
    package var requestedKeys: [KeySelection] {
        if let command = CommandCodec.decode(self) {
            guard command.operation != .expire else { return [] }
            let isSubtree = command.operation == .createInOrder || command.operation == .delete && command.isRecursive
            return [
                isSubtree ? KeySelection(subtree: command.path.bytes) : KeySelection(.v2, KeyRange(command.path.bytes))
            ]
        }
        return operations.compactMap { operation in
            switch operation {
            case .put(let request): KeySelection(.v3, KeyRange(request.key))
            case .delete(let request): KeySelection(.v3, request.range)
            case .range, .txn: nil
            }
        }
    }

    /// The v3 ranges, puts and deletions of the request, in all branches of a transaction.
    package var operations: [Operation] {
        func flatten(_ operation: Operation) -> [Operation] {
            if case .txn(let txn) = operation { (txn.success + txn.failure).flatMap(flatten) } else { [operation] }
        }
        if case .operation(let operation) = MVCCCodec.decode(self) { return flatten(operation) }
        return []
    }
}
