/// The remaining time of leases, as replicated state or as a change to that state.
///
/// Time is counted on the lease clock: milliseconds that advance only while there is a leader, and only through the
/// log. A new leader continues from the last value, so the lease clock never runs faster than real time and no two
/// members' clocks are compared. A lease has `deadline - clock` left; one entry with a new `clock` therefore updates
/// all leases at once.
package struct LeaseCheckpoint: Equatable, Sendable {
    /// In a change, the deadline that removes a lease's checkpoint: the next leader grants the lease its full TTL.
    package static let reset: Int64 = 0

    package var clock: Int64
    /// Deadlines on the lease clock, by lease id.
    package var deadlines: [Int64: Int64]

    package init(clock: Int64 = 0, deadlines: [Int64: Int64] = [:]) {
        self.clock = clock
        self.deadlines = deadlines
    }
}
