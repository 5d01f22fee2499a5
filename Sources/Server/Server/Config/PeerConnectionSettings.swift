import Discovery
import NIOCore
import PeerTransport

/// The operator's settings for the connections to other members.
package struct PeerConnectionSettings: Equatable, Sendable {
    var readTimeoutNanoseconds: Int64 = 0
    var writeTimeoutNanoseconds: Int64 = 0
    /// See `PeerLimits.localAddress`.
    var localAddress: SocketAddress?

    /// As in etcd, the timeouts can only be raised.
    var limits: PeerLimits {
        var limits = PeerLimits()
        limits.idleTimeoutSeconds = max(limits.idleTimeoutSeconds, Int(readTimeoutNanoseconds / 1_000_000_000))
        limits.tcpUserTimeoutMilliseconds = max(
            limits.tcpUserTimeoutMilliseconds, Int(Int32(clamping: writeTimeoutNanoseconds / 1_000_000)))
        limits.localAddress = localAddress
        return limits
    }
}

extension PeerConnectionSettings {
    init(_ settings: Settings, advertising urls: [EndpointURL]) {
        readTimeoutNanoseconds = settings.duration("raft-read-timeout")
        writeTimeoutNanoseconds = settings.duration("raft-write-timeout")
        guard settings.boolean("set-member-localaddr") else { return }
        localAddress = urls.compactMap { try? SocketAddress(ipAddress: $0.host, port: 0) }.first { address in
            guard let text = address.ipAddress else { return false }
            return !text.hasPrefix("127.") && !["::1", "::", "0.0.0.0"].contains(text)
        }
    }
}
