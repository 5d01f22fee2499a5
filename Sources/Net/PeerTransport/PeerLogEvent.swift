import Codec
import Logging
import Raft

/// A peer transport event to log. The messages match etcd's where it has one.
package enum PeerLogEvent: Equatable, Sendable {
    case active(MemberID)
    case inactive(MemberID, reason: String)
    /// Connecting or the handshake failed.
    case unreachable(MemberID, url: String, reason: String)
    /// An HTTP server has answered the handshake. A proxy that is written in Go answers exactly as etcd does.
    case answeredWithHTTP(MemberID, url: String, mayBeEtcd: Bool)
    /// The outbound stream is a connection that the peer has dialed.
    case reversed(MemberID)
    case unusableURL(MemberID, url: String, reason: String)
    /// This member rejected the peer's handshake.
    case rejected(Handshake, HandshakeRejection, local: PeerIdentity)
    /// The peer rejected this member's handshake; `peerCluster` is the peer's cluster ID.
    case rejectedBy(MemberID, HandshakeRejection, peerCluster: ClusterID, local: PeerIdentity)
    /// The connection was closed because of invalid input. The member is `.none` before the handshake.
    case protocolViolation(MemberID, reason: String)
    /// Messages with the wrong sender or recipient.
    case misdirected(MemberID)
    /// An append with an entry that this version cannot apply.
    case rejectedEntry(MemberID, Index)
    /// A message that exceeds the protocol's limits.
    case unsendable(MemberID)
    /// The peer reads too slowly, so messages are dropped.
    case queueFull(MemberID)
    case snapshotSending(MemberID, LogPosition, bytes: UInt64)
    case snapshotSent(MemberID, LogPosition, SnapshotOutcome)
    case snapshotProgress(MemberID, LogPosition, sent: UInt64, bytes: UInt64)
    case snapshotResumed(MemberID, LogPosition, offset: UInt64)
    case snapshotReceiving(MemberID, LogPosition, bytes: UInt64)
    case snapshotReceived(MemberID, LogPosition, bytes: UInt64)
    case snapshotReceiveFailed(MemberID, reason: String)

    package var severity: Logger.Level {
        switch self {
        case .active, .snapshotSending, .snapshotSent(_, _, .delivered), .snapshotReceiving, .snapshotReceived,
            .snapshotProgress,
            .snapshotResumed:
            .info
        case .inactive, .unreachable, .protocolViolation, .queueFull, .snapshotSent, .snapshotReceiveFailed: .warning
        case .answeredWithHTTP, .reversed: .warning
        case .rejectedBy(_, let rejection, _, _) where rejection.reason == .busy: .info
        case .unusableURL, .rejected, .rejectedBy, .misdirected, .unsendable, .rejectedEntry: .error
        }
    }

    package var member: MemberID {
        switch self {
        case .active(let member), .inactive(let member, _), .unreachable(let member, _, _),
            .unusableURL(let member, _, _),
            .rejectedBy(let member, _, _, _), .protocolViolation(let member, _), .misdirected(let member),
            .unsendable(let member),
            .queueFull(let member), .snapshotSending(let member, _, _), .snapshotSent(let member, _, _),
            .snapshotReceiving(let member, _, _), .snapshotReceived(let member, _, _),
            .snapshotReceiveFailed(let member, _):
            member
        case .rejectedEntry(let member, _), .snapshotProgress(let member, _, _, _), .snapshotResumed(let member, _, _):
            member
        case .answeredWithHTTP(let member, _, _), .reversed(let member): member
        case .rejected(let handshake, _, _): handshake.from
        }
    }

    package var text: String {
        switch self {
        case .active(let member): "peer \(member) became active"
        case .inactive(let member, let reason): "peer \(member) became inactive (\(reason))"
        case .unreachable(let member, let url, let reason): "failed to reach peer \(member) at \(url): \(reason)"
        case .answeredWithHTTP(let member, let url, let mayBeEtcd):
            "peer \(member) at \(url) answers with HTTP, and not with etclite's peer protocol; "
                + (mayBeEtcd ? "if it runs etcd, import it, and otherwise " : "")
                + "make the proxy in front of it forward TCP instead of HTTP"
        case .reversed(let member):
            "sending to peer \(member) on a connection that it has opened, because dialing it has not succeeded; if that is not "
                + "intended, check its peer URLs, its --listen-peer-urls and the firewall"
        case .unusableURL(let member, let url, let reason): "cannot use the URL \(url) of peer \(member): \(reason)"
        case .rejected(let handshake, let rejection, let local):
            switch rejection.reason {
            case .clusterMismatch: "request cluster ID mismatch (got \(handshake.cluster) want \(local.cluster))"
            case .senderRemoved: "rejected the stream from peer \(handshake.from) since it was removed"
            case .senderNotFound: "failed to find member \(handshake.from) in cluster \(local.cluster)"
            case .toMismatch: "streaming request ignored (ID mismatch got \(handshake.to) want \(local.member))"
            case .incompatibleVersion, .senderTooOld, .busy, .other:
                "rejected peer \(handshake.from): \(rejection.text)"
            }
        case .rejectedBy(let member, let rejection, let peerCluster, let local):
            switch rejection.reason {
            case .clusterMismatch:
                "request sent was ignored (cluster ID mismatch: peer[\(member)]=\(peerCluster), local=\(local.cluster))"
            case .senderRemoved: "request sent was ignored by peer \(member): this member was removed from the cluster"
            case .incompatibleVersion:
                "request sent was ignored by peer \(member) (server version incompatible: \(rejection.text))"
            case .senderNotFound, .senderTooOld, .toMismatch, .busy, .other:
                "request sent was ignored by peer \(member) (\(rejection.text))"
            }
        case .protocolViolation(.none, let reason): "closed a connection on the peer port: \(reason)"
        case .protocolViolation(let member, let reason): "closed a connection with peer \(member): \(reason)"
        case .misdirected(let member): "dropped messages from peer \(member) with a wrong sender or recipient ID"
        case .rejectedEntry(let member, let index):
            "rejected entry \(index) from peer \(member): this version cannot apply it; if the peer is newer, upgrade this member"
        case .unsendable(let member): "dropped a message for peer \(member): too large"
        case .queueFull(let member): "dropped messages for peer \(member) since its sending buffer is full"
        case .snapshotSending(let member, let position, let bytes):
            "start to send database snapshot [index: \(position.index), to \(member), size: \(bytes) bytes]"
        case .snapshotSent(let member, let position, .delivered):
            "database snapshot [index: \(position.index), to: \(member)] sent out successfully"
        case .snapshotSent(let member, let position, .rejected(let reason)):
            "database snapshot [index: \(position.index), to: \(member)] was rejected: \(reason)"
        case .snapshotSent(let member, let position, .failed(let reason)):
            "database snapshot [index: \(position.index), to: \(member)] failed to be sent out: \(reason)"
        case .snapshotProgress(let member, let position, let sent, let bytes):
            "database snapshot [index: \(position.index), to: \(member)]: \(sent >> 20) of \(bytes >> 20) MiB sent"
        case .snapshotResumed(let member, let position, 0):
            "database snapshot [index: \(position.index), to: \(member)] starts again"
        case .snapshotResumed(let member, let position, let offset):
            "database snapshot [index: \(position.index), to: \(member)] resumes at byte \(offset)"
        case .snapshotReceiving(let member, let position, let bytes):
            "receiving database snapshot [index: \(position.index), from: \(member), size: \(bytes) bytes]"
        case .snapshotReceived(let member, let position, let bytes):
            "received and saved database snapshot [index: \(position.index), from: \(member), size: \(bytes) bytes]"
        case .snapshotReceiveFailed(let member, let reason):
            "failed to receive a database snapshot from \(member): \(reason)"
        }
    }

    /// Events with the same member and key count as repetitions. Events with key 0 are never suppressed.
    var rateLimitKey: UInt8 {
        switch self {
        case .snapshotSending, .snapshotSent, .snapshotReceiving, .snapshotReceived, .snapshotReceiveFailed,
            .snapshotProgress,
            .snapshotResumed:
            0
        case .active: 1
        case .inactive: 2
        case .unreachable: 3
        case .unusableURL: 4
        case .rejected(_, let rejection, _): 16 &+ rejection.reason.rawValue & 15
        case .rejectedBy(_, let rejection, _, _): 32 &+ rejection.reason.rawValue & 15
        case .protocolViolation: 5
        case .misdirected: 6
        case .unsendable: 7
        case .queueFull: 8
        case .rejectedEntry: 9
        case .answeredWithHTTP: 10
        case .reversed: 11
        }
    }
}

/// Limits each kind of log event to one per peer and interval, so that a failing peer cannot flood the log.
struct LogRateLimiter {
    private struct Key: Hashable {
        var member: MemberID
        var rateLimitKey: UInt8
    }

    private var lastLogged: [Key: Int] = [:]

    /// - Parameter second: The time in seconds on a monotonic clock.
    mutating func shouldLog(_ event: PeerLogEvent, at second: Int, seconds: Int) -> Bool {
        guard event.rateLimitKey != 0 else { return true }
        let key = Key(member: event.member, rateLimitKey: event.rateLimitKey)
        if let last = lastLogged[key], second - last < seconds { return false }
        if lastLogged.count >= PeerLimits.maxLogRateLimiterKeys {
            lastLogged = lastLogged.filter { second - $0.value < seconds }
        }
        // Suppress new keys while the table is full, as happens when a client invents member IDs.
        guard lastLogged.count < PeerLimits.maxLogRateLimiterKeys || lastLogged[key] != nil else { return false }
        lastLogged[key] = second
        return true
    }

    /// Forgets a member, so that its next events are logged again.
    mutating func reset(_ member: MemberID) { lastLogged = lastLogged.filter { $0.key.member != member } }
}
