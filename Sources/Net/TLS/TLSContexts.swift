import NIOSSL

/// The immutable NIOSSL server context and client configuration built from one version of the certificate files.
struct TLSContexts: Sendable {
    /// Nil if no certificate is configured.
    let server: NIOSSLContext?
    /// Like `server`, but prefers HTTP/2 in ALPN (RFC 7301). gRPC needs it, and a client may offer both versions.
    let http2Server: NIOSSLContext?
    let clientConfiguration: TLSConfiguration
    /// The local certificate, if any.
    let leaf: CertificateInfo?
    let revocations: RevocationList?
    /// Nil with the system's trust store.
    let nextExpiringCA: CertificateInfo?

    /// Uses the system's trust store and presents no certificate.
    static var system: TLSContexts { TLSContexts(clientConfiguration: makeClientConfiguration(TLSSettings(), .system)) }

    private init(clientConfiguration: TLSConfiguration) {
        (server, http2Server, leaf, revocations, nextExpiringCA) = (nil, nil, nil, nil, nil)
        self.clientConfiguration = clientConfiguration
    }

    /// - Throws: If NIOSSL rejects the combination of files that are each valid on their own.
    init(_ settings: TLSSettings, _ files: CertificateFiles) throws(TLSError) {
        (leaf, revocations, nextExpiringCA) = (files.keyPair?.leaf, files.revocations, files.trustRoots.nextToExpire)
        var client = TLSContexts.makeClientConfiguration(settings, files.trustRoots)
        guard let keyPair = files.keyPair else {
            (server, http2Server, clientConfiguration) = (nil, nil, client)
            return
        }
        client.certificateChain = keyPair.chain.map { .certificate($0) }
        client.privateKey = .privateKey(keyPair.key)
        clientConfiguration = client

        var server = TLSConfiguration.makeServerConfiguration(
            certificateChain: client.certificateChain, privateKey: .privateKey(keyPair.key))
        server.trustRoots = files.trustRoots.roots
        if settings.verifiesClientCertificate {
            server.certificateVerification = .noHostnameVerification
            // Lets a client that has several certificates choose one.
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

    private static func makeClientConfiguration(_ settings: TLSSettings, _ trustRoots: TrustRoots) -> TLSConfiguration {
        var client = TLSConfiguration.makeClientConfiguration()
        client.trustRoots = trustRoots.roots
        client.certificateVerification = settings.trustsAnyServer ? .none : .fullVerification
        apply(settings, to: &client)
        return client
    }

    private static func apply(_ settings: TLSSettings, to configuration: inout TLSConfiguration) {
        configuration.minimumTLSVersion = settings.minimumVersion == .tls13 ? .tlsv13 : .tlsv12
        configuration.maximumTLSVersion = settings.maximumVersion == .tls12 ? .tlsv12 : .tlsv13
        // BoringSSL's defaults omit the last algorithm, which etcd uses for its self-signed certificates.
        configuration.verifySignatureAlgorithms = [
            .ecdsaSecp256R1Sha256, .rsaPssRsaeSha256, .rsaPkcs1Sha256, .ecdsaSecp384R1Sha384, .rsaPssRsaeSha384, .rsaPkcs1Sha384,
            .rsaPssRsaeSha512, .rsaPkcs1Sha512, .ed25519, .ecdsaSecp521R1Sha512,
        ]
        if !settings.cipherSuites.isEmpty { configuration.cipherSuiteValues = settings.cipherSuites.map(\.cipher) }
        // Time to wait for the other side's close_notify.
        configuration.shutdownTimeout = .seconds(2)
        configuration.renegotiationSupport = .none
    }
}
