/// The replicated state of all leases: their TTLs, and their checkpoints (`LeaseCheckpoint`).
package struct LeaseTable: Sendable {
    package struct Lease: Equatable, Sendable {
        /// The granted TTL.
        package let seconds: Int64
        /// On the lease clock; `LeaseCheckpoint.reset` if the lease has no checkpoint.
        package var deadline: Int64

        package init(seconds: Int64, deadline: Int64 = LeaseCheckpoint.reset) {
            self.seconds = seconds
            self.deadline = deadline
        }
    }

    package private(set) var clock: Int64
    package private(set) var byID = LeaseMap<Lease>()

    package init(clock: Int64 = 0) { self.clock = clock }

    package var count: Int { byID.count }

    package subscript(id: Int64) -> Lease? {
        get { byID[id] }
        set { byID[id] = newValue }
    }

    /// Applies a change of the checkpoints. The clock never goes back.
    package mutating func apply(_ change: LeaseCheckpoint) {
        clock = max(clock, change.clock)
        for (id, deadline) in change.deadlines { byID[id]?.deadline = deadline }
    }
}
