import Codec
import Raft

/// Callbacks from the transport to its owner. All run on the event loop and may call back into `PeerLinks`.
package struct PeerHandlers {
    /// Decides whether to accept a handshake; nil accepts it. Cluster ID, recipient and protocol version have already
    /// been checked. Called on both sides of every connection, and `Handshake.from` is always the other member.
    package var accept: (Handshake) -> HandshakeRejection?
    /// Delivers the messages of one frame, in order. All are from the given member and addressed to this one.
    package var received: ([PeerMessage], MemberID) -> Void
    package var event: (PeerEvent) -> Void
    /// Receives log events, with repetitions suppressed.
    package var log: (PeerLogEvent) -> Void
    /// Returns the clocks to broadcast, if any.
    package var clock: () -> ClockReading?
    /// Delivers a peer's clocks. They may be stale, but are never ahead.
    package var clockReceived: (ClockReading, MemberID) -> Void
    /// Decides whether to receive a snapshot that a peer offers: nil accepts, otherwise the reason for rejecting it.
    package var snapshotOffered: (SnapshotHeader, MemberID) -> String?
    /// Delivers the path of a complete, checksummed and fsynced snapshot. The owner must use or remove the file, and
    /// must call the reply once, on the event loop: with nil to accept, otherwise with the reason. No other snapshot is
    /// admitted until then.
    package var snapshotReceived: (SnapshotHeader, MemberID, String, @escaping (String?) -> Void) -> Void

    package init(
        accept: @escaping (Handshake) -> HandshakeRejection?, received: @escaping ([PeerMessage], MemberID) -> Void,
        event: @escaping (PeerEvent) -> Void, log: @escaping (PeerLogEvent) -> Void,
        clock: @escaping () -> ClockReading? = { nil },
        clockReceived: @escaping (ClockReading, MemberID) -> Void = { _, _ in },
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
