import ReplicaCore

/// The replica's interface for the v3 Cluster and Maintenance services.
///
/// Confined to one event loop, like `ReplicaBackend`: each completion handler runs on it exactly once, possibly before
/// the call returns. Listing, removing and updating members, and hot backups, are part of `ReplicaBackend`.
package protocol MaintenanceBackend: AnyObject {
    /// The size of the state database, and the part of it that is in use.
    var storeBytes: (total: UInt64, inUse: UInt64) { get }

    /// The size limit of the state database: the quota or, without one, what fits on its disk.
    var maxStoreBytes: UInt64 { get }
    /// The free space on the disk of the state database; nil if the system does not report it.
    var freeDiskBytes: UInt64? { get }
    /// Returns false if the store would exceed the quota. If it is also nearly full, the NOSPACE alarm is raised.
    func mayGrow(by bytes: Int) -> Bool

    /// Whether this member is a learner, which replicates the log but does not vote.
    var isLearner: Bool { get }

    /// The active alarms, which are the same on all members.
    var alarms: [MemberAlarm] { get }
    /// Completes when the change is applied on this member, or immediately if the alarm already has that state.
    func setAlarm(_ alarm: MemberAlarm, isRaised: Bool, completion: @escaping (Unavailable?) -> Void)

    /// Adds a non-voting member.
    func addLearner(peerURLs: [String], completion: @escaping (MemberChangeResult) -> Void)
    func promote(member: UInt64, completion: @escaping (PromotionResult) -> Void)

    func upgradeStatus(completion: @escaping (UpgradeStatus) -> Void)
    func finalizeUpgrade(to format: Int, completion: @escaping (MemberChangeResult) -> Void)

    /// Completes when `member` has become the leader.
    func moveLeadership(to member: UInt64, completion: @escaping (LeadershipResult) -> Void)

    /// Removes compacted revisions from this member's file, and returns free space to the file system. If that takes
    /// more than two seconds, it completes early and the work goes on.
    ///
    /// - Parameter awaitsCompaction: Completes no earlier than the revisions are removed, unless a reader, a transfer
    ///   or a full disk holds that up.
    func reclaimSpace(awaitsCompaction: Bool, completion: @escaping (Unavailable?) -> Void)

    /// Computes a checksum of the MVCC store at `revision` (0: the latest). It is equal on all members with the same
    /// compaction revision.
    func hash(revision: Int64, completion: @escaping (MVCCResult<MVCCHash>) -> Void)
}
