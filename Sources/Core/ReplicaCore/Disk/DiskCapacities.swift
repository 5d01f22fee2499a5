import Codec
import Raft

/// The size of the largest store that each member's disk allows, from which the quota is derived if the operator sets
/// none.
struct DiskCapacities {
    private var reports: [MemberID: (bytes: UInt64, hasCap: Bool, time: MonotonicTime)] = [:]
    private let start: MonotonicTime

    private static let capMark: UInt64 = HealthReport.capMark

    /// The number that a member reports.
    ///
    /// - Parameter hasCap: False for a member with an explicit quota or an exempt store.
    static func report(bytes: UInt64, hasCap: Bool) -> UInt64 {
        hasCap ? bytes | capMark : bytes & capMark == capMark ? bytes - 1 : bytes
    }

    init(at now: MonotonicTime) { start = now }

    /// - Parameter capacity: 0 while the member cannot measure its disk, which counts as large enough.
    mutating func record(_ capacity: UInt64, of member: MemberID, at now: MonotonicTime) {
        reports[member] = (capacity > 0 ? capacity : .max, capacity & Self.capMark == Self.capMark, now)
    }

    /// Whether the voters that have reported no cap are a quorum, which can let the store outgrow the caps of the
    /// others.
    func isQuorumWithoutCap(in configuration: Configuration) -> Bool {
        configuration.voters.count { reports[$0]?.hasCap == false } >= configuration.quorum
    }

    /// The largest size that a quorum of the running voters can hold, so that a small or full disk stops no write
    /// unless it is needed. Nil if they are no quorum.
    ///
    /// - Parameter time: A member that has been silent since then is down.
    func quota(in configuration: Configuration, heardSince time: MonotonicTime) -> UInt64? {
        let running = configuration.voters.map { reports[$0] ?? (bytes: .max, hasCap: false, time: start) }.filter {
            $0.time >= time
        }
        return running.map(\.bytes).sorted(by: >).dropFirst(configuration.quorum - 1).first
    }
}
