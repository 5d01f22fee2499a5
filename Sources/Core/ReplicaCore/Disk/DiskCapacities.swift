import Raft

/// The size of the largest store that each member's disk allows, from which the quota is derived if the operator sets none.
struct DiskCapacities {
    private var reports: [MemberID: (bytes: UInt64, time: Int64)] = [:]
    private let start: Int64

    /// Times are monotonic nanoseconds.
    init(at now: Int64) { start = now }

    /// - Parameter capacity: 0 if it is unknown, which counts as large enough.
    mutating func record(_ capacity: UInt64, of member: MemberID, at now: Int64) {
        reports[member] = (capacity > 0 ? capacity : .max, now)
    }

    /// The largest size that a quorum of the running voters can hold, so that a small or full disk stops no write unless it is
    /// needed. Nil if they are no quorum.
    ///
    /// - Parameter time: A member that has been silent since then is down.
    func quota(in configuration: Configuration, heardSince time: Int64) -> UInt64? {
        let running = configuration.voters.map { reports[$0] ?? (bytes: .max, time: start) }.filter { $0.time >= time }
        return running.map(\.bytes).sorted(by: >).dropFirst(configuration.quorum - 1).first
    }
}
