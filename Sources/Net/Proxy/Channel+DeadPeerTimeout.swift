import Glibc
import NIOCore

extension Channel {
    /// Closes a TCP connection whose peer has not acknowledged or accepted data for `seconds`, instead of after the
    /// system's default of about 15 minutes. Idle connections, such as watches, are probed with TCP keep-alive
    /// (`SO_KEEPALIVE`).
    func limitPeerUnresponsiveness(to seconds: Int = 30) {
        for (name, value) in [
            (TCP_USER_TIMEOUT, seconds * 1000), (TCP_KEEPIDLE, 30), (TCP_KEEPINTVL, 30), (TCP_KEEPCNT, 4),
        ] {
            // Fails only if the channel is already closed.
            try? syncOptions?.setOption(.tcpOption(.init(rawValue: name)), value: value)
        }
    }
}
