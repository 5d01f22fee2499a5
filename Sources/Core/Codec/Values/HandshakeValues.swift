/// The reason one member rejects another's handshake.
package struct HandshakeRejection: Equatable, Sendable {
    /// The raw values are part of the wire format; never renumber them.
    package enum Reason: UInt8, Sendable {
        /// The protocol version or the release is incompatible. Both sides keep running.
        case incompatibleVersion = 1
        case clusterMismatch = 2
        /// The sender has been removed from the cluster and must stop.
        case senderRemoved = 3
        case senderNotFound = 4
        /// The dialed address belongs to a different member.
        case toMismatch = 5
        /// Temporarily unavailable; the sender should retry.
        case busy = 6
        /// The cluster has committed a format that the sender does not support, so the sender must stop.
        case senderTooOld = 7
        /// A reason that this version does not know.
        case other = 255
    }

    package var reason: Reason
    /// A single-line description for the log.
    package var text: String

    package init(_ reason: Reason, _ text: String) {
        self.reason = reason
        self.text = text
    }
}
