import NIOSSL

/// The immutable NIOSSL server contexts, client configuration and verifier built from one version of the certificate
/// files.
struct TLSContexts: Sendable {
    /// Nil if no certificate is configured.
    private(set) var server: NIOSSLContext?
    /// Like `server`, but prefers HTTP/2 in ALPN (RFC 7301). gRPC needs it, and a client may offer both versions.
    private(set) var http2Server: NIOSSLContext?
    private(set) var clientConfiguration: TLSConfiguration
    /// The local certificates, if any: the main one, and the separate one for outbound connections.
    private(set) var leaf, clientLeaf: CertificateInfo?
    let trustRoots: TrustRoots
    let revocations: RevocationList?
    let verifier: ChainVerifier

    /// Uses the system's trust store and presents no certificate.
    static var system: TLSContexts { TLSContexts(TLSSettings(), .system, nil) }

    private init(_ settings: TLSSettings, _ trustRoots: TrustRoots, _ revocations: RevocationList?) {
        self.trustRoots = trustRoots
        self.revocations = revocations
        verifier = ChainVerifier(trustRoots, revocations)
        var client = TLSConfiguration.makeClientConfiguration()
        // `ChainVerifier` has the trust anchors and checks the host name. NIOSSL would also accept the common name,
        // unlike Go.
        client.trustRoots = .certificates([])
        client.certificateVerification = settings.trustsAnyServer ? .none : .noHostnameVerification
        TLSContexts.apply(settings, to: &client)
        clientConfiguration = client
    }

    /// - Throws: If NIOSSL rejects the combination of files that are each valid on their own.
    init(_ settings: TLSSettings, _ files: CertificateFiles) throws(TLSError) {
        self.init(settings, files.trustRoots, files.revocations)
        leaf = files.keyPair?.leaf
        clientLeaf = files.clientKeyPair?.leaf
        if let keyPair = files.clientKeyPair ?? files.keyPair {
            clientConfiguration.certificateChain = keyPair.chain.map { .certificate($0) }
            clientConfiguration.privateKey = .privateKey(keyPair.key)
        }
        guard let keyPair = files.keyPair else { return }
        var server = TLSConfiguration.makeServerConfiguration(
            certificateChain: keyPair.chain.map { .certificate($0) }, privateKey: .privateKey(keyPair.key))
        if settings.verifiesClientCertificate {
            server.certificateVerification = .noHostnameVerification
            // Their names let a client that has several certificates choose one.
            server.trustRoots = .certificates(trustRoots.certificates)
            server.sendCANameList = true
        }
        server.applicationProtocols = ["http/1.1"]
        TLSContexts.apply(settings, to: &server)
        do {
            self.server = try NIOSSLContext(configuration: server)
            server.applicationProtocols = ["h2", "http/1.1"]
            http2Server = try NIOSSLContext(configuration: server)
        } catch {
            throw TLSError(
                "\(settings.certificateFile ?? "") and \(settings.trustedCAFile ?? "the system's CA certificates") cannot be used: \(error)"
            )
        }
    }

    private static func apply(_ settings: TLSSettings, to configuration: inout TLSConfiguration) {
        configuration.minimumTLSVersion = settings.offersTLS12 ? .tlsv12 : .tlsv13
        configuration.maximumTLSVersion = settings.maximumVersion == .tls12 ? .tlsv12 : .tlsv13
        // BoringSSL's defaults omit P-521, which etcd uses for its self-signed certificates.
        configuration.verifySignatureAlgorithms = [
            .ecdsaSecp256R1Sha256, .rsaPssRsaeSha256, .rsaPkcs1Sha256, .ecdsaSecp384R1Sha384, .rsaPssRsaeSha384,
            .rsaPkcs1Sha384,
            .rsaPssRsaeSha512, .rsaPkcs1Sha512, .ed25519, .ecdsaSecp521R1Sha512,
        ]
        configuration.curves = [.x25519_MLKEM768, .x25519, .secp256r1, .secp384r1, .secp521r1]
        let suites = settings.cipherSuites.filter { $0.kind == .tls12 }
        if !suites.isEmpty { configuration.cipherSuites = suites.map(\.name).joined(separator: ":") }
        // Time to wait for the other side's close_notify.
        configuration.shutdownTimeout = .seconds(2)
        configuration.renegotiationSupport = .none
    }
}
