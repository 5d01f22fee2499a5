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
    let socket: TLSSocketHandle
    /// The common name of the client certificate; empty if there is none or none is required.
    let commonName: [UInt8]
}
