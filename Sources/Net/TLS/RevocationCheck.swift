import NIOSSL

/// Fails a handshake when any certificate of the verified chain is revoked, intermediate authorities included.
///
/// The check runs inside the handshake, so a rejected client gets no session ticket with which it could resume unchecked. Tickets from
/// before a revocation are void too, because a new list comes with a new TLS context.
///
/// NIOSSL's `verificationCallback` is deprecated, but it is the only hook that sees the chain and leaves its verification to BoringSSL:
/// `customVerificationCallback` replaces that verification. The protocol keeps the deprecation warning out of the callers.
struct RevocationCheck {
    protocol Handlers {
        func serverHandler(_ context: NIOSSLContext) throws -> NIOSSLServerHandler
        func clientHandler(_ context: NIOSSLContext, serverName: String?) throws -> NIOSSLClientHandler
    }

    private let list: RevocationList
    private let onRevoked: (String) -> Void

    static func make(_ list: RevocationList, onRevoked: @escaping (String) -> Void) -> any Handlers {
        RevocationCheck(list: list, onRevoked: onRevoked)
    }

    /// Called for each certificate of the chain, with BoringSSL's own result.
    private func verify(_ result: NIOSSLVerificationResult, _ certificate: NIOSSLCertificate) -> NIOSSLVerificationResult {
        guard result == .certificateVerified else { return .failed }
        do {
            guard let reason = list.rejectionMessage(of: try CertificateInfo(certificate, in: nil)) else {
                return .certificateVerified
            }
            onRevoked(reason)
        } catch {
            onRevoked("tls: \(error)")
        }
        return .failed
    }
}

extension RevocationCheck: RevocationCheck.Handlers {
    @available(*, deprecated, message: "call it through Handlers")
    func serverHandler(_ context: NIOSSLContext) throws -> NIOSSLServerHandler {
        try NIOSSLServerHandler(context: context, verificationCallback: verify)
    }

    @available(*, deprecated, message: "call it through Handlers")
    func clientHandler(_ context: NIOSSLContext, serverName: String?) throws -> NIOSSLClientHandler {
        try NIOSSLClientHandler(context: context, serverHostname: serverName, verificationCallback: verify)
    }
}
