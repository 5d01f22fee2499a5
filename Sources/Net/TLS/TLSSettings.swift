/// The TLS options of the client ports or the peer ports, including outbound connections of that kind.
package struct TLSSettings: Sendable, Equatable {
    /// PEM: the leaf certificate followed by its issuers. Required for listening.
    package var certificateFile: String?
    /// PEM.
    package var keyFile: String?
    /// PEM: a separate certificate and key for outbound connections. Nil means `certificateFile` and `keyFile`.
    package var clientCertificateFile: String?
    package var clientKeyFile: String?
    /// PEM: the CAs that verify the other side's certificate. Nil means the system's trust store.
    package var trustedCAFile: String?
    /// A CRL file, PEM or DER.
    package var revocationFile: String?
    /// Clients must present a certificate. Setting `trustedCAFile` alone also requires one, as in etcd.
    package var requiresCertificate = false
    /// The other side's certificate must have one of these common names; empty allows any.
    package var allowedCommonNames: [String] = []
    /// The other side's certificate must be valid for one of these hosts; empty allows any.
    package var allowedHostnames: [String] = []
    /// If a client's certificate has subject alternative names, the client's address must match one of them.
    package var checksAddress = false
    /// Skips verification of the server on outbound connections, because members use self-signed certificates.
    package var trustsAnyServer = false
    /// Empty means NIOSSL's defaults.
    package var cipherSuites: [CipherSuite] = []
    package var minimumVersion = Version.tls12
    package var maximumVersion = Version.tls13

    package enum Version: String, Sendable, CaseIterable {
        case tls12 = "TLS1.2"
        case tls13 = "TLS1.3"
    }

    package init() {}

    /// Whether the handshake requires and verifies a client certificate.
    package var verifiesClientCertificate: Bool { requiresCertificate || trustedCAFile != nil }

    /// As in Go, a list of cipher suites that has none for TLS 1.2 leaves only TLS 1.3.
    package var offersTLS12: Bool {
        minimumVersion == .tls12 && (cipherSuites.isEmpty || cipherSuites.contains { $0.kind == .tls12 })
    }

    /// The paths of the local certificate and its key; nil unless both are set.
    var keyPairFiles: (certificate: String, key: String)? {
        if let certificateFile, let keyFile { (certificateFile, keyFile) } else { nil }
    }

    var clientKeyPairFiles: (certificate: String, key: String)? {
        if let clientCertificateFile, let clientKeyFile { (clientCertificateFile, clientKeyFile) } else { nil }
    }

    /// Whether no certificate, key or CA is configured: ports are plaintext, and outbound TLS trusts only the system's
    /// CAs.
    package var isEmpty: Bool {
        certificateFile == nil && keyFile == nil && clientCertificateFile == nil && trustedCAFile == nil
    }
}
