/// What a client wants to know of a range (etcd's `RangeRequest`).
package struct RangeRequest: Equatable, Sendable {
    package enum Order: UInt8, Sendable { case none, ascending, descending }
    package enum Target: UInt8, Sendable { case key, version, created, modified, value }

    package var range: KeyRange
    /// 0: no limit.
    package var limit: Int64 = 0
    /// 0: the newest.
    package var revision: Int64 = 0
    package var order = Order.none
    package var target = Target.key
    package var isKeysOnly = false
    package var isCountOnly = false
    /// Bounds, inclusive; 0: none. They leave `count` as it is.
    package var minModified: Int64 = 0
    package var maxModified: Int64 = 0
    package var minCreated: Int64 = 0
    package var maxCreated: Int64 = 0
    /// For whoever reads a range in pieces, in the order of its keys: one ends with the key that makes it so long. No client says it.
    package var pieceBytesMax = Int.max
    /// It was begun before, when its revision was there: a compaction since then does not matter as long as the table still has it.
    package var hasBegun = false
    /// Of such an answer not the first piece: how many keys there are was told with that.
    package var isLaterPiece = false

    package init(_ range: KeyRange) { self.range = range }
}

package struct PutRequest: Equatable, Sendable {
    package var key: [UInt8]
    package var value: [UInt8]
    package var lease: Int64 = 0
    package var wantsPrevious = false
    /// The key keeps the value, or the lease, that it has; it must exist.
    package var keepsValue = false
    package var keepsLease = false

    package init(key: [UInt8], value: [UInt8]) {
        self.key = key
        self.value = value
    }
}

package struct DeleteRequest: Equatable, Sendable {
    package var range: KeyRange
    package var wantsPrevious = false

    package init(_ range: KeyRange) { self.range = range }
}

package struct Compare: Equatable, Sendable {
    package enum Relation: UInt8, Sendable { case equal, greater, less, notEqual }
    package enum Subject: Equatable, Sendable {
        case version(Int64), created(Int64), modified(Int64), lease(Int64)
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

/// If all of `compares` hold then `success`, else `failure`: at one revision, whatever it holds.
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

package enum Operation: Equatable, Sendable {
    indirect case range(RangeRequest)
    case put(PutRequest)
    case delete(DeleteRequest)
    case txn(Txn)
}

package struct RangeResult: Equatable, Sendable {
    package var found: [KeyValue] = []
    /// The limit has cut something off.
    package var isMore = false
    /// All keys of the range, whatever limit and bounds were asked for.
    package var count: Int64 = 0

    package init() {}
}

package enum OperationResult: Equatable, Sendable {
    case range(RangeResult)
    case put(previous: KeyValue?)
    case deleted(count: Int64, previous: [KeyValue])
    case txn(succeeded: Bool, [OperationResult])
}

/// What an entry of the log does to the store with revisions.
package enum RevisionCommand: Equatable, Sendable {
    /// A put, a deletion, or a transaction that may write.
    case operation(Operation)
    /// The history before `revision` may go.
    case compact(revision: Int64)
    /// `seconds` to live.
    case grant(lease: Int64, seconds: Int64)
    /// Ends leases, by wish or because their time is over: all their keys go at one revision for each lease.
    case revoke(leases: [Int64], isExpiry: Bool)
    /// Advances the lease clock, and sets or resets deadlines. Only the leader writes it.
    case checkpoint(LeaseCheckpoint)
}

package enum RevisionOutcome: Equatable, Sendable {
    case operation(OperationResult)
    /// The operation was applied in full, but its response would exceed `Operation.maxResponseBytes` and was dropped.
    case responseTooLarge
    case compacted
    case granted(lease: Int64, seconds: Int64)
    /// Those that there were.
    case revoked(leases: [Int64])
    /// The change without the leases that do not exist.
    case checkpointed(LeaseCheckpoint)
}

/// Why the store did not do it. The texts that clients compare are the client API's.
package enum RevisionRefusal: Error, Equatable, Sendable {
    case compacted
    case futureRevision
    /// `keepsValue` or `keepsLease` of a key that is not there.
    case keyNotFound
    case leaseNotFound
    case leaseExists
    /// The leader refused it because of a NOSPACE alarm.
    case noSpace
    /// The leader refused it because of a CORRUPT alarm.
    case corrupt
}
