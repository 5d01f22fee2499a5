import Codec
import Raft

/// A change in the state of a peer or its connections.
package enum PeerEvent: Equatable, Sendable {
    /// The outbound stream to the peer is open.
    case linkUp(MemberID)
    /// A connection has closed, and messages sent on it may have been lost.
    case linkLost(MemberID, PeerDirection)
    /// The peer's process is gone: all its connections have closed and a new one was refused. Reported once per outage.
    case memberDown(MemberID)
    /// The peer reports that its disk has free space again.
    case diskSpaceAvailable(MemberID)
    /// The peer reports that this member has been permanently removed from the cluster.
    case removedFromCluster(by: MemberID)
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

/// Callbacks from the transport to its owner. All run on the event loop and may call back into `PeerLinks`.
package struct PeerHandlers {
    /// Decides whether to accept a handshake; nil accepts it. Cluster ID, recipient and protocol version have already been
    /// checked. Called on both sides of every connection, and `Handshake.from` is always the other member.
    package var accept: (Handshake) -> HandshakeRejection?
    /// Delivers the messages of one frame, in order. All are from the given member and addressed to this one.
    package var received: ([PeerMessage], MemberID) -> Void
    package var event: (PeerEvent) -> Void
    /// Receives log events, with repetitions suppressed.
    package var log: (PeerLogEvent) -> Void
    /// Returns the cluster time to broadcast; nil while this member is not its source.
    package var clock: () -> Int64?
    /// Delivers a peer's cluster time. It was correct when sent, so it may be stale but is never ahead.
    package var clockReceived: (Int64, MemberID) -> Void
    /// Decides whether to receive a snapshot that a peer offers: nil accepts, otherwise the reason for rejecting it.
    package var snapshotOffered: (SnapshotHeader, MemberID) -> String?
    /// Delivers the path of a complete, checksummed and fsynced snapshot. The owner must use or remove the file, and must call
    /// the reply once, on the event loop: with nil to accept, otherwise with the reason. No other snapshot is admitted until
    /// then.
    package var snapshotReceived: (SnapshotHeader, MemberID, String, @escaping (String?) -> Void) -> Void

    package init(
        accept: @escaping (Handshake) -> HandshakeRejection?, received: @escaping ([PeerMessage], MemberID) -> Void,
        event: @escaping (PeerEvent) -> Void, log: @escaping (PeerLogEvent) -> Void,
        clock: @escaping () -> Int64? = { nil }, clockReceived: @escaping (Int64, MemberID) -> Void = { _, _ in },
        snapshotOffered: @escaping (SnapshotHeader, MemberID) -> String?,
        snapshotReceived: @escaping (SnapshotHeader, MemberID, String, @escaping (String?) -> Void) -> Void
    ) {
        self.accept = accept
        self.received = received
        self.event = event
        self.log = log
        self.clock = clock
        self.clockReceived = clockReceived
        self.snapshotOffered = snapshotOffered
        self.snapshotReceived = snapshotReceived
    }
}
