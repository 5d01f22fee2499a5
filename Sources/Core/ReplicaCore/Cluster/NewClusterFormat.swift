import Codec
import Members

/// Decides when a member that has bootstrapped or imported its cluster proposes the entry that finalizes format 2.
struct NewClusterFormat {
    private let isNewCluster: Bool
    private let listedMembers: Int
    /// The earliest time for the next proposal; nil while there is an obstacle.
    private var due: MonotonicTime?

    /// A follower leaves the entry to the leader at first. But the leader may have joined, or have begun on 1.3.
    private static let followerDelayNanoseconds: Int64 = 1_000_000_000

    init(isNewCluster: Bool, listedMembers: Int) {
        self.isNewCluster = isNewCluster
        self.listedMembers = listedMembers
    }

    /// Whether the entry is wanted, and nothing stands in its way.
    func isPossible(_ status: @autoclosure () -> UpgradeStatus, format: Int) -> Bool {
        guard isNewCluster, format < FormatVersion.second else { return false }
        let status: UpgradeStatus = status()
        return status.members.count >= listedMembers && status.obstacles(to: FormatVersion.second).isEmpty
    }

    /// - Parameter timeout: The nanoseconds after which a proposal counts as lost.
    mutating func shouldPropose(isPossible: Bool, isLeading: Bool, at now: MonotonicTime, timeout: Int64) -> Bool {
        due = isPossible ? due ?? now + (isLeading ? 0 : Self.followerDelayNanoseconds) : nil
        guard let due, now >= due else { return false }
        self.due = now + timeout
        return true
    }
}
