/// A v2 write as stored in the Raft log. It contains exactly the fields that determine its outcome.
package struct Command: Equatable, Sendable {
    /// The raw values are stored in the log (`log.operation`); never renumber.
    package enum Operation: UInt8, Sendable, CaseIterable {
        case set = 1
        case create = 2
        case createInOrder = 3
        case update = 4
        case compareAndSwap = 5
        case delete = 6
        case compareAndDelete = 7
        /// Removes every node that expires at or before `expiration`, or without one the time of the entry (etcd's
        /// SYNC).
        case expire = 8
    }

    package var operation: Operation
    /// For `createInOrder`, the parent directory of the new child.
    package var path: TreePath
    package var value: [UInt8] = []
    /// The `dir` parameter.
    package var isDirectory = false
    /// The `recursive` parameter. Only `delete` uses it.
    package var isRecursive = false
    /// Keeps the value, renews the TTL and notifies no watcher. Never set for `create` and `createInOrder`.
    package var isRefresh = false
    /// In nanoseconds. Only a proposal has it: the leader replaces it with `expiration` before the command enters the
    /// log.
    package var ttl: Int64?
    /// A time on the TTL clock in nanoseconds.
    package var expiration: Int64?
    /// The TTL clock minus the time of the entry. It is 0 unless the time of day has ever been stepped.
    package var ttlClockOffset: Int64 = 0
    /// The `prevValue` condition, or nil if there is none.
    package var previousValue: [UInt8]?
    /// The `prevIndex` condition, or zero if there is none.
    package var previousIndex: UInt64 = 0

    package init(_ operation: Operation, _ path: TreePath) {
        self.operation = operation
        self.path = path
    }

    /// Turns `ttl` into `expiration`. As in etcd, a TTL whose end would overflow makes the node permanent.
    package mutating func startTTL(at ttlTime: Int64) {
        guard let end = ttl.take()?.addingReportingOverflow(ttlTime) else { return }
        expiration = end.overflow ? nil : end.partialValue
    }
}
