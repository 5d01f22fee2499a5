import NIOCore
import TLS

/// Whether a port accepts plaintext connections, TLS connections or both.
package enum PortSecurity: Sendable {
    case plaintext
    /// Every connection must complete a TLS handshake.
    case encrypted(TLSPolicy)
    /// The client chooses, because the address is configured with both schemes.
    case both(TLSPolicy)
}

/// The properties of a TLS connection after its handshake.
struct TLSSessionInfo {
    /// The context of the TLS handler. Closing it bypasses that handler and closes the socket immediately. A normal
    /// close sends close_notify and waits for the reply, which only suits a responsive client.
    let socket: ChannelHandlerContext
    /// The common name of the client certificate; empty if there is none or none is required.
    let commonName: [UInt8]
    /// Whether the client has presented a trusted certificate, which need not name a user.
    let hasCertificate: Bool
}
