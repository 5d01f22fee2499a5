import NIOSSL

/// Describes TLS errors, in the wording of Go's `crypto/tls` where it has one, because users and scripts of etcd know
/// it.
package enum TLSErrorText {
    /// Whether the connection ended without close_notify, so that an attacker may have truncated the data.
    package static func isUncleanShutdown(_ error: any Error) -> Bool { error as? NIOSSLError == .uncleanShutdown }

    /// Nil for an error that is unrelated to TLS.
    package static func text(_ error: any Error) -> String? {
        switch error {
        case let error as TLSError: return error.description
        case NIOSSLError.uncleanShutdown: return "unexpected EOF"
        case NIOSSLError.handshakeFailed(let inner): return text(inner)
        case BoringSSLError.sslError(let stack), BoringSSLError.unknownError(let stack): return text(of: stack)
        case is NIOSSLError, is NIOSSLExtraError, is BoringSSLError: return "tls: \(error)"
        default: return nil
        }
    }

    private static func text(of reasons: [BoringSSLInternalError]) -> String {
        let combined = reasons.map(\.description).joined(separator: "; ")
        if let known = known.first(where: { combined.contains($0.key) }) { return known.text }
        return "tls: \(combined.isEmpty ? "the handshake failed" : reason(combined))"
    }

    /// Most specific first.
    private static let known: [(key: String, text: String)] = [
        (
            "KEY_USAGE_BIT_INCORRECT",
            "tls: the certificate's key usage lacks digitalSignature. Issue it again with that usage"
        ),
        ("PEER_DID_NOT_RETURN_A_CERTIFICATE", "tls: client didn't provide a certificate"),
        ("ALERT_BAD_CERTIFICATE", "remote error: tls: bad certificate"),
        ("ALERT_CERTIFICATE_REQUIRED", "remote error: tls: certificate required"),
        ("ALERT_UNKNOWN_CA", "remote error: tls: unknown certificate authority"),
        ("ALERT_CERTIFICATE_EXPIRED", "remote error: tls: expired certificate"),
        // What another member sends for a certificate that it rejects, where etcd sends `bad_certificate`.
        ("ALERT_CERTIFICATE_UNKNOWN", "remote error: tls: bad certificate"),
        ("ALERT_UNSUPPORTED_CERTIFICATE", "remote error: tls: unsupported certificate"),
        ("ALERT_ACCESS_DENIED", "remote error: tls: access denied"),
        ("ALERT_HANDSHAKE_FAILURE", "remote error: tls: handshake failure"),
        ("ALERT_PROTOCOL_VERSION", "remote error: tls: protocol version not supported"),
        ("HTTP_REQUEST", "tls: first record does not look like a TLS handshake"),
        ("WRONG_VERSION_NUMBER", "tls: first record does not look like a TLS handshake"),
        ("NO_COMMON_SIGNATURE_ALGORITHMS", "tls: peer doesn't support any of the certificate's signature algorithms"),
        ("NO_SHARED_CIPHER", "tls: no cipher suite supported by both client and server"),
        ("UNSUPPORTED_PROTOCOL", "tls: client offered only unsupported versions"),
        ("EOF during handshake", "EOF"),
    ]

    /// Extracts the reason from `error:1000007d:SSL routines:OPENSSL_internal:SOME_REASON at …`.
    private static func reason(_ message: String) -> String {
        guard let begin = message.firstRange(of: "OPENSSL_internal:")?.upperBound else { return message }
        return message[begin...].prefix { $0 != " " && $0 != ";" }.lowercased().split(separator: "_").joined(
            separator: " ")
    }
}
