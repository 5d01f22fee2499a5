import NIOSSL

/// The CA certificates against which the other side's certificate is verified.
struct TrustRoots: Sendable {
    /// The certificates of the CA file. Empty means the system's trust store.
    let certificates: [NIOSSLCertificate]
    /// The CA certificate that expires first; nil with the system's trust store.
    let nextToExpire: CertificateInfo?

    static let system = TrustRoots(certificates: [], nextToExpire: nil)

    private init(certificates: [NIOSSLCertificate], nextToExpire: CertificateInfo?) {
        self.certificates = certificates
        self.nextToExpire = nextToExpire
    }

    /// - Throws: A one-sentence error that names the file.
    init(file: String) throws(TLSError) {
        certificates = try SecretFile.certificates(in: file, maxBytes: SecretFile.maxCAFileBytes)
        var infos: [CertificateInfo] = []
        for certificate in certificates { infos.append(try CertificateInfo(certificate, in: file)) }
        nextToExpire = infos.min { $0.notAfter < $1.notAfter }
    }

    var roots: NIOSSLTrustRoots { certificates.isEmpty ? .default : .certificates(certificates) }
}
