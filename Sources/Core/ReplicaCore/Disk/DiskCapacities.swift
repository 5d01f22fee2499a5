import Raft

/// The size of the largest store that each member's disk allows, from which the quota is derived if the operator sets none.
struct DiskCapacities {
    /// A member that is down keeps its last value, so that its restart does not change the quota.
    private var bytes: [MemberID: UInt64] = [:]

    /// - Parameter capacity: 0 if it is unknown.
    mutating func record(_ capacity: UInt64, of member: MemberID) { bytes[member] = capacity > 0 ? capacity : nil }

    /// The largest size that a quorum can hold, so that a minority of small or full disks stops no write. An unknown disk counts as
    /// large enough.
    func quota(in configuration: Configuration) -> UInt64 {
        let descending = configuration.voters.map { bytes[$0] ?? .max }.sorted(by: >)
        return descending.prefix(configuration.quorum).last ?? .max
    }
}
