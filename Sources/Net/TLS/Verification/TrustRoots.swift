import FoundationEssentials
import Glibc
import NIOSSL

/// The trust anchors. As in Go, every certificate of the CA file is one: a root, an intermediate CA or a pinned leaf.
package struct TrustRoots: Sendable {
    /// The certificates of the CA file. Empty means the system's trust store.
    private(set) var anchors: [ParsedCertificate] = []
    /// The same certificates, whose names a server sends to its clients.
    private(set) var certificates: [NIOSSLCertificate] = []
    /// The CA certificate that expires first; nil with the system's trust store.
    var nextToExpire: CertificateInfo? { anchors.map(\.info).min { $0.notAfter < $1.notAfter } }
    /// The reasons that certificates of the file are not trusted. One unsupported certificate does not make a whole
    /// bundle unusable.
    private(set) var skipped: [TLSError] = []

    static let system = TrustRoots()

    private init() {}

    /// - Throws: A one-sentence error that names the file.
    package init(file: String) throws(TLSError) {
        for result in try SecretFile.certificates(in: file, maxBytes: SecretFile.maxCAFileBytes) {
            do throws(TLSError) {
                let certificate = try result.get()
                anchors.append(try ParsedCertificate(certificate, in: file))
                certificates.append(certificate)
            } catch {
                skipped.append(error)
            }
        }
        if anchors.isEmpty, let error = skipped.first { throw error }
    }

    /// The system's trust store, from the places where Go looks for it. The first use reads the files.
    static let systemAnchors: CertificatesBySubject = {
        func paths(_ variable: String) -> [String]? {
            getenv(variable).flatMap {
                $0.pointee == 0 ? nil : String(cString: $0).split(separator: ":").map(String.init)
            }
        }
        let bundles =
            paths("SSL_CERT_FILE") ?? [
                "/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem",
                "/etc/ssl/cert.pem",
            ]
        let singles = (paths("SSL_CERT_DIR") ?? ["/etc/ssl/certs", "/etc/pki/tls/certs"]).flatMap { directory in
            ((try? FileManager.default.contentsOfDirectory(atPath: directory)) ?? []).map { directory + "/" + $0 }
        }
        let certificates = (bundles + singles).flatMap {
            (try? SecretFile.certificates(in: $0, maxBytes: SecretFile.maxCAFileBytes)) ?? []
        }
        return CertificatesBySubject(
            Set(certificates.compactMap { try? $0.get() }).compactMap { try? ParsedCertificate($0, in: nil) })
    }()
}
