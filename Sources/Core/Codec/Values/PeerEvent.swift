import Raft

/// A change in the state of a peer or its connections.
package enum PeerEvent: Equatable, Sendable {
    /// The outbound stream to the peer is open.
    case linkUp(MemberID)
    /// A connection has closed, and messages sent on it may have been lost.
    case linkLost(MemberID, PeerDirection)
    /// The peer's process is gone: all its connections have closed and a new one got ECONNREFUSED. Reported once per
    /// outage.
    case memberDown(MemberID)
    /// The peer reports that its disk has free space again.
    case diskSpaceAvailable(MemberID)
    /// The peer reports that this member has been permanently removed from the cluster.
    case removedFromCluster(by: MemberID)
    /// The peer reports that the cluster has a format that this program does not support.
    case formatTooNew(reportedBy: MemberID)
}

package enum PeerDirection: Sendable {
    case outgoing
    case incoming
}

/// The result of sending a snapshot.
package enum SnapshotOutcome: Equatable, Sendable {
    /// The receiver has stored the snapshot durably and accepted it.
    case delivered
    /// The receiver rejected the snapshot, possibly only for now.
    case rejected(String)
    /// The transfer failed.
    case failed(String)

    package var succeeded: Bool { self == .delivered }
}
