import NIOSSL
import Synchronization
import X509

/// Verifies the certificates that the other side presents, as Go's `crypto/x509` does.
///
/// swift-certificates builds every path from the leaf to a trust anchor and checks its signatures, and `ChainRules` judges each path.
/// BoringSSL's verifier tries only one path, and accepts only self-signed anchors.
struct ChainVerifier: Sendable {
    /// The purpose for which the leaf certificate must be valid.
    enum Purpose: Sendable {
        case client
        case server(host: String)
    }

    /// Nil means the system's trust store.
    private let anchors: CertificateStore?
    private let revocations: RevocationList?

    init(_ roots: TrustRoots, _ revocations: RevocationList?) {
        self.revocations = revocations
        let revoked = revocations?.subordinatesOfRevoked(among: roots.anchors) ?? []
        anchors = roots.anchors.isEmpty ? nil : CertificateStore(roots.anchors.filter { !revoked.contains($0) })
    }

    /// - Parameter presented: The leaf, followed by other certificates in any order.
    func verify(_ presented: [NIOSSLCertificate], for purpose: Purpose) async throws(TLSError) {
        guard let first = presented.first else { throw TLSError("tls: no certificate was presented") }
        let leaf = try CertificateInfo.parse(first, in: nil)
        let info = try CertificateInfo(leaf, in: nil)
        if let problem = info.validityError(at: CertificateTime.now()) { throw TLSError("x509: \(problem)") }
        if case .server(let host) = purpose, !info.matchesHost(host) {
            throw TLSError("x509: certificate is not valid for \(host): it is not a subject alternative name of \(info.subject)")
        }
        let others = presented.dropFirst().compactMap { try? CertificateInfo.parse($0, in: nil) }
        var verifier = Verifier(rootCertificates: anchors ?? TrustRoots.systemAnchors) {
            ChainRules(purpose: purpose, revocations: revocations)
        }
        let result = await verifier.validate(leaf: leaf, intermediates: CertificateStore(custom: Intermediates(others)))
        guard case .couldNotValidate(let failures) = result else {
            // The path may end below a revoked certificate that the other side sent along. etcd rejects that too.
            for other in others {
                if let reason = revocations?.rejectionMessage(of: try CertificateInfo(other, in: nil)) { throw TLSError(reason) }
            }
            return
        }
        if let failure = failures.first { throw TLSError(failure.policyFailureReason.description) }
        let hasUnhandledExtension = leaf.extensions.contains { $0.critical && !ChainRules.handledExtensions.contains($0.oid) }
        throw TLSError(
            hasUnhandledExtension ? "x509: unhandled critical extension" : "x509: certificate signed by unknown authority")
    }
}

/// The untrusted certificates of one handshake, with a limit on how many are tried as issuers.
///
/// Without the limit, n certificates that have all signed each other would make the verifier try n! paths.
private struct Intermediates: CustomCertificateStore {
    private final class Counter: Sendable { let value = Atomic(0) }

    /// Each candidate costs a signature check. Real chains need fewer than ten.
    private static let maxCandidates = 32

    private var certificates: [Certificate] = []
    private let candidates = Counter()

    init(_ certificates: [Certificate]) { append(contentsOf: certificates) }

    subscript(subject: DistinguishedName) -> [Certificate]? {
        certificates.filter {
            $0.subject == subject && candidates.value.add(1, ordering: .relaxed).newValue <= Self.maxCandidates
        }
    }

    func contains(_ certificate: Certificate) -> Bool { certificates.contains(certificate) }

    mutating func append(contentsOf others: some Sequence<Certificate>) {
        var seen = Set(certificates)
        certificates += others.filter { seen.insert($0).inserted }
    }

    static func == (left: Self, right: Self) -> Bool { left.certificates == right.certificates }

    func hash(into hasher: inout Hasher) { hasher.combine(certificates) }
}
