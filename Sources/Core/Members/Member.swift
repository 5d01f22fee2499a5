import Raft

/// A member's record in the replicated state.
///
/// While an alarm names no member, a record with the ID 0 holds it. That record is marked as removed, so it never
/// counts as a member.
package struct Member: Equatable, Sendable {
    package var id: MemberID
    /// Empty until the member has started and published its attributes.
    package var name: String
    package var peerURLs: [String]
    package var clientURLs: [String]
    package var isLearner: Bool
    /// The member was removed. Its ID can never be reused.
    package var isRemoved: Bool
    /// The alarms that were raised for this member, sorted.
    package var alarms: [Alarm] = []
    /// Whether an operator has raised its NOSPACE alarm. Otherwise that alarm is the quota's, and clears itself.
    package var hasOperatorAlarm: Bool = false

    /// The alarms that are listed and enforced. Those of a member end with its removal, except an operator's.
    package var activeAlarms: [Alarm] { !isRemoved || id == .none ? alarms : hasOperatorAlarm ? [.noSpace] : [] }

    /// The raw values are stored.
    package enum Alarm: String, Sendable, Comparable {
        /// The store has reached its size limit.
        case noSpace = "NOSPACE"
        /// The member's data is corrupt.
        case corrupt = "CORRUPT"

        package static func < (left: Alarm, right: Alarm) -> Bool { left.rawValue < right.rawValue }
    }

    package init(
        id: MemberID, name: String = "", peerURLs: [String], clientURLs: [String] = [], isLearner: Bool = false,
        isRemoved: Bool = false
    ) {
        self.id = id
        self.name = name
        self.peerURLs = peerURLs
        self.clientURLs = clientURLs
        self.isLearner = isLearner
        self.isRemoved = isRemoved
    }
}

/// A change to the cluster, as carried by a log entry.
package enum MembershipChange: Equatable, Sendable {
    case add(Member)
    case remove(MemberID)
    /// New peer URLs.
    case update(MemberID, peerURLs: [String])
    /// A member that has started publishes its name and client URLs.
    case publish(MemberID, name: String, clientURLs: [String])
    /// The etcd version that clients are told.
    case clusterVersion(String)
    /// Finalizes an upgrade by raising the `FormatVersion`.
    case format(Int)
    /// For NOSPACE with a member, this is the quota's change, which leaves an operator's alarm alone.
    case alarm(MemberID, Member.Alarm, isRaised: Bool)
    /// An operator raises or disarms a member's NOSPACE alarm. Needs format 2.
    case operatorAlarm(MemberID, isRaised: Bool)
}
