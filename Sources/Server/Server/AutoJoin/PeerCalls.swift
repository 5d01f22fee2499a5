import HTTPTransport
import NIOConcurrencyHelpers
import NIOCore
import PeerTransport

/// The Raft connections that reach the peer port of an empty member. Only a member with data opens one, so each shows
/// that a cluster counts on this address. See docs/architecture/auto-join.md#a-list-that-is-too-short.
struct PeerCalls: Sendable {
    struct Call: Sendable {
        let time: ContinuousClock.Instant
        let host: String
    }

    private let box = NIOLockedValueBox<Call?>(nil)

    var latest: Call? { box.withLockedValue { $0 } }

    /// The value for `Listener.secondaryProtocol`. It closes each connection at once, so that the peer calls again.
    var secondaryProtocol: SecondaryProtocol {
        SecondaryProtocol(preface: Handshake.preface) { channel, _ in
            let call = Call(time: .now, host: channel.remoteAddress?.ipAddress ?? "this host")
            box.withLockedValue { $0 = call }
            throw ChannelError.operationUnsupported
        }
    }
}
