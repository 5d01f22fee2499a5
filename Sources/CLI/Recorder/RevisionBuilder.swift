import Codec
import MVCC
import Recovery

/// Turns the events of one revision, which may arrive in many fragments, into one operation that has the same effect.
struct RevisionBuilder {
    /// From this many deletions on, adjacent keys are joined to ranges, so that a large range deletion needs no memory.
    private static let maxSingleDeletions = 128
    /// The same during a comparison, for which the joining has to wait.
    private static let maxUnconfirmedDeletions = 10_000
    private static let maxBytes = 64 << 20

    let revision: Int64
    var hasExcludedKeys = false
    /// As etcd has them.
    private(set) var puts: [KeyValue] = []
    private(set) var deletions: Int64 = 0
    private var operations: [Operation] = []
    private var bytes = 0
    private var stored: StoredKeys?

    init(revision: Int64) { self.revision = revision }

    var operation: Operation { operations.count == 1 ? operations[0] : .txn(Txn(success: operations)) }

    mutating func put(_ state: KeyValue) throws {
        var request = PutRequest(key: state.key, value: state.value)
        request.lease = state.lease
        puts.append(state)
        try append(.put(request), bytes: state.bytes)
    }

    mutating func delete(_ key: [UInt8], in store: RecordingStore) throws {
        deletions += 1
        let limit = store.isConfirmed ? Self.maxSingleDeletions : Self.maxUnconfirmedDeletions
        // A range could include a key that this revision has just created.
        if deletions > limit, case .delete(let last)? = operations.last, let end = last.range.upperBound,
            case let between = KeyRange(end, .before(key)), !puts.contains(where: { between.contains($0.key) })
        {
            if stored == nil {
                try store.commit()
                stored = store.flushedKeys(withValues: false)
            }
            if try stored?.first(from: end)?.key == key {
                operations[operations.count - 1] = .delete(
                    DeleteRequest(KeyRange(last.range.start, .before(key + [0]))))
                return
            }
        }
        try append(.delete(DeleteRequest(KeyRange(key))), bytes: key.count + 128)
    }

    private mutating func append(_ operation: Operation, bytes added: Int) throws {
        operations.append(operation)
        bytes += added
        guard bytes <= Self.maxBytes, operations.count < MVCCCodec.maxParts else {
            throw RecorderError.unrecordable("revision \(revision) is too large for one log entry")
        }
    }
}

extension ExcludedPrefixes {
    /// The state of `key` after a put.
    func state(at revision: Int64, after previous: KeyValue?) -> KeyValue {
        KeyValue(
            key: Self.key, value: value, created: previous?.created ?? revision, modified: revision,
            version: (previous?.version ?? 0) + 1, lease: 0)
    }
}
