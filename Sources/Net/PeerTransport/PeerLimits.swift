import Codec
import NIOCore

/// Limits on the memory and time that peers can make each other spend.
package struct PeerLimits: Sendable {
    /// Size limit of a frame; a larger one closes its connection. It does not depend on `--max-request-bytes`, because
    /// a member must accept what the others have admitted.
    package var maxFrameBytes = 256 << 20
    /// Limit on the bytes queued for one peer, in the send queue and the channel. Further messages are dropped. One
    /// message above `hugeMessageBytes` does not count.
    package var maxQueueBytes = 64 << 20
    /// Timeout of the TCP connect, for a host that does not respond at all.
    package var connectTimeoutMilliseconds = 2000
    /// Time from connecting to the end of the handshake.
    package var handshakeTimeoutSeconds = 5
    /// Time without progress, despite pings, after which a connection is closed.
    package var idleTimeoutSeconds = 15
    /// `TCP_USER_TIMEOUT`: the network is considered down when data stays unacknowledged this long. The kernel would
    /// otherwise retransmit at ever longer intervals and notice a recovery late. A slow or stopped member is not
    /// affected, because its kernel still acknowledges.
    package var tcpUserTimeoutMilliseconds = 3000
    /// The IP address from which this member connects; nil leaves the choice to the system.
    package var localAddress: SocketAddress?
    /// Reconnect backoff: the first retry is immediate, then the delay doubles from the minimum to the maximum, with 25
    /// % jitter.
    package var minReconnectMilliseconds = 10
    package var maxReconnectMilliseconds = 500
    /// The time that a connected peer has to dial this member, before it is offered a reverse connection.
    package var reverseDelayMilliseconds = 500
    /// The unit in which a snapshot is read, sent and written. Two chunks are in flight at a time.
    package var maxChunkBytes = 256 << 10
    /// Time without progress after which a snapshot transfer fails.
    package var transferIdleTimeoutSeconds = 60
    /// Time for which both sides keep a snapshot transfer whose connection has broken.
    package var transferResumeSeconds = 30
    /// False if no peer URL on which this member listens uses TLS. It then checks no peer's certificate, even if it has
    /// a CA.
    package var isPortEncrypted = true
    /// Minimum interval between identical log events about one peer.
    package var logIntervalSeconds = 60

    /// Raises the timeouts for distant members. An operator sets the election timeout to at least five round trips.
    package init(electionMilliseconds: Int = 0) {
        let twoElections = (2 * electionMilliseconds + 999) / 1000
        connectTimeoutMilliseconds = max(connectTimeoutMilliseconds, electionMilliseconds)
        tcpUserTimeoutMilliseconds = max(tcpUserTimeoutMilliseconds, electionMilliseconds)
        handshakeTimeoutSeconds = max(handshakeTimeoutSeconds, twoElections)
        idleTimeoutSeconds = max(idleTimeoutSeconds, twoElections)
        transferIdleTimeoutSeconds = max(transferIdleTimeoutSeconds, twoElections)
        transferResumeSeconds = max(transferResumeSeconds, twoElections)
    }

    /// The largest `EntryPayload.size` that can be sent to a member, in a frame of its own. The storage limit is
    /// higher: a log row holds one entry and an event the values of two, while SQLite allows 1,000,000,000 bytes per
    /// row.
    package var maxEntryBytes: Int {
        maxFrameBytes - Frame.headerBytes - PeerMessageCodec.maxMessageOverhead - PeerMessageCodec.maxEntryOverhead
    }

    /// A reverse connection replaces a stream on which both of its ends have received nothing for this many checks.
    var stalledStreamSeconds: Int { max(3, tcpUserTimeoutMilliseconds / 1000) }

    static let hugeMessageBytes = 32 << 20
    /// Size limit of a handshake or its reply.
    static let maxHandshakeBytes = 4 << 10
    /// Size limit of a string in a handshake, such as a version or a reason.
    static let maxTextBytes = 256
    /// Limit on peers that have introduced themselves but are not in the local membership.
    static let maxUnknownPeers = 16
    /// Limits on the addresses that a member announces.
    static let maxAddresses = 16
    static let maxAddressBytes = 1024
    /// Size limit of a snapshot's header, reply and end frames.
    static let maxSnapshotHeaderBytes = 64 << 10
    /// Limit on received snapshot bytes waiting to be written; above it reading stops.
    static let maxUnwrittenBytes = 512 << 10
    /// Larger messages are split into parts of this size, between which other frames fit. The kernel's and the
    /// channel's buffers hold little more, so this size, not that of the message, bounds the delay of a heartbeat on a
    /// slow link.
    static let partBytes = 32 << 10
    /// The unsent bytes of a message stream, in the channel and in the kernel, from which on each takes no further
    /// part.
    static let maxUnsentBytes = 16 << 10
    /// Limit on the bytes sent to one peer per event-loop tick.
    static let maxBytesPerTick = 1 << 20
    /// A batch of small messages is sent once it reaches this size.
    static let batchBytesTarget = 256 << 10
    /// The frame size limit for a peer that is not a known member. It may still be the leader and send large entries.
    static let maxUnknownPeerFrameBytes = 16 << 20
    /// Limit on inbound connections. Before its handshake, each buffers at most `maxHandshakeBytes`.
    static let maxAcceptedConnections = 256
    /// The most messages that this member writes per frame; `PeerMessageCodec` has its own limit for reading.
    static let frameMessagesTarget = 1 << 14
    /// A batch buffer retains its capacity up to this size.
    static let maxRetainedBatchBytes = 256 << 10
    /// Bounds the log rate limiter, because untrusted clients can invent any number of member IDs.
    static let maxLogRateLimiterKeys = 256
}
