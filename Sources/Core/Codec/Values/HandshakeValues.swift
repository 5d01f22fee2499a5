/// Protocol extensions that a member supports. The raw values are part of the wire format.
package struct PeerFeatures: OptionSet, Sendable {
    package let rawValue: UInt8

    package init(rawValue: UInt8) { self.rawValue = rawValue }

    /// Frames of kind `part`.
    package static let parts = PeerFeatures(rawValue: 1)
    /// Entries that change users and roles.
    package static let auth = PeerFeatures(rawValue: 2)
    /// Messages that query and report the results of requests.
    package static let outcomes = PeerFeatures(rawValue: 4)
    /// Entries of the MVCC store, and messages about its leases.
    package static let mvcc = PeerFeatures(rawValue: 8)
    /// Messages with digests of the sender's state.
    package static let stateReports = PeerFeatures(rawValue: 16)
    /// Entries with a lease checkpoint.
    package static let leaseCheckpoints = PeerFeatures(rawValue: 64)
    /// Entries that add a learner to a cluster that has one.
    package static let severalLearners = PeerFeatures(rawValue: 128)
    package static let supported: PeerFeatures = [
        .parts, .auth, .outcomes, .mvcc, .stateReports, .leaseCheckpoints, .severalLearners,
    ]
}

/// The reason one member rejects another's handshake.
package struct HandshakeRejection: Equatable, Sendable {
    /// The raw values are part of the wire format; never renumber them.
    package enum Reason: UInt8, Sendable {
        /// The protocol version or the server version is incompatible.
        case incompatibleVersion = 1
        case clusterMismatch = 2
        /// The sender has been removed from the cluster and must stop.
        case senderRemoved = 3
        case senderNotFound = 4
        /// The dialed address belongs to a different member.
        case toMismatch = 5
        /// Temporarily unavailable; the sender should retry.
        case busy = 6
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
