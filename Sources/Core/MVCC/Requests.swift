/// A read of a key range (etcd's `RangeRequest`).
package struct RangeRequest: Equatable, Sendable {
    package enum Order: UInt8, Sendable { case none, ascending, descending }
    package enum Target: UInt8, Sendable { case key, version, created, modified, value }

    package var range: KeyRange
    /// 0: no limit.
    package var limit: Int64 = 0
    /// 0: the current revision.
    package var revision: Int64 = 0
    package var order = Order.none
    package var target = Target.key
    package var isKeysOnly = false
    package var isCountOnly = false
    /// Inclusive revision filters; 0 disables a filter. They do not affect `count`.
    package var minModified: Int64 = 0
    package var maxModified: Int64 = 0
    package var minCreated: Int64 = 0
    package var maxCreated: Int64 = 0

    package init(_ range: KeyRange) { self.range = range }
}

/// A write of one key (etcd's `PutRequest`).
package struct PutRequest: Equatable, Sendable {
    package var key: [UInt8]
    package var value: [UInt8]
    package var lease: Int64 = 0
    package var wantsPrevious = false
    /// etcd's `ignore_value` and `ignore_lease`: the key keeps its current value or lease, and must exist.
    package var keepsValue = false
    package var keepsLease = false

    package init(key: [UInt8], value: [UInt8]) {
        self.key = key
        self.value = value
    }
}

/// A deletion of a key range (etcd's `DeleteRangeRequest`).
package struct DeleteRequest: Equatable, Sendable {
    package var range: KeyRange
    package var wantsPrevious = false

    package init(_ range: KeyRange) { self.range = range }
}

/// One condition of a transaction (etcd's `Compare`).
package struct Compare: Equatable, Sendable {
    package enum Relation: UInt8, Sendable { case equal, greater, less, notEqual }
    package enum Subject: Equatable, Sendable {
        case version(Int64)
        case created(Int64)
        case modified(Int64)
        case lease(Int64)
        case value([UInt8])
    }

    package var range: KeyRange
    package var relation: Relation
    package var subject: Subject

    package init(_ range: KeyRange, _ relation: Relation, _ subject: Subject) {
        self.range = range
        self.relation = relation
        self.subject = subject
    }
}

/// A transaction: runs `success` if all `compares` hold, and `failure` otherwise. All its changes share one revision.
package struct Txn: Equatable, Sendable {
    package var compares: [Compare]
    package var success: [Operation]
    package var failure: [Operation]

    package init(compares: [Compare] = [], success: [Operation] = [], failure: [Operation] = []) {
        self.compares = compares
        self.success = success
        self.failure = failure
    }
}

/// A request on its own or within a transaction (etcd's `RequestOp`).
package enum Operation: Equatable, Sendable {
    indirect case range(RangeRequest)
    case put(PutRequest)
    case delete(DeleteRequest)
    case txn(Txn)

    /// Visits the keys that the operation may read or write, in all branches. The request is nil unless it is a range.
    package func visitRanges(_ body: (KeyRange, RangeRequest?) -> Void) {
        switch self {
        case .range(let request): body(request.range, request)
        case .put(let request): body(KeyRange(request.key), nil)
        case .delete(let request): body(request.range, nil)
        case .txn(let txn):
            for compare in txn.compares { body(compare.range, nil) }
            for operation in txn.success { operation.visitRanges(body) }
            for operation in txn.failure { operation.visitRanges(body) }
        }
    }
}

package struct RangeResult: Equatable, Sendable {
    package var keyValues = KeyValueList()
    /// Whether the limit truncated the result.
    package var hasMore = false
    /// The number of keys in the range, regardless of limit and revision filters.
    package var count: Int64 = 0

    package init() {}
}

package enum OperationResult: Equatable, Sendable {
    case range(RangeResult)
    case put(previous: KeyValue?)
    case deleted(count: Int64, previous: [KeyValue])
    case txn(succeeded: Bool, [OperationResult])
}

/// A command that a log entry applies to the MVCC store.
package enum MVCCCommand: Equatable, Sendable {
    /// A put, a deletion, or a transaction that may write.
    case operation(Operation)
    /// Allows the revisions before `revision` to be discarded.
    case compact(revision: Int64)
    /// Makes every member erase the log entries up to `index` from its files. It changes no key.
    case forget(index: UInt64)
    /// Grants a lease with a TTL of `seconds`.
    case grant(lease: Int64, seconds: Int64)
    /// Revokes leases, on request or on expiry. The keys of each lease are deleted at one revision per lease.
    case revoke(leases: [Int64], isExpiry: Bool)
    /// Advances the lease clock, and sets or resets deadlines. Only the leader writes it.
    case checkpoint(LeaseCheckpoint)
}

/// The result of an `MVCCCommand` that was not rejected.
package enum MVCCOutcome: Equatable, Sendable {
    case operation(OperationResult)
    /// The operation was applied in full, but its response would exceed the member's limit and was dropped.
    case responseTooLarge
    case compacted
    case granted(lease: Int64, seconds: Int64)
    /// The leases that existed and were revoked.
    case revoked(leases: [Int64])
    /// The change without the leases that do not exist.
    case checkpointed(LeaseCheckpoint)
}

/// The reason that the store rejected a command. `V3Error` has the error strings that clients compare.
package enum MVCCError: Error, Equatable, Sendable {
    case compacted
    case futureRevision
    /// `keepsValue` or `keepsLease` was set for a key that does not exist.
    case keyNotFound
    case leaseNotFound
    case leaseExists
    /// The transaction exceeds `MVCCStore.maxKeptBytes`.
    case tooLarge
    /// The leader rejected the command because of a NOSPACE alarm.
    case noSpace
    /// The leader rejected the command because of a CORRUPT alarm.
    case corrupt
}
