import NIOSSL
import X509

/// Verifies the certificates that the other side presents, as Go's `crypto/x509` does.
///
/// It tries every path of valid signatures from the leaf to a trust anchor, and `ChainRules` judges each path.
/// BoringSSL's verifier tries only one path, and accepts only self-signed anchors.
package struct ChainVerifier: Sendable {
    /// The purpose for which the leaf certificate must be valid.
    package enum Purpose: Sendable {
        case client
        case server(host: String)
    }

    /// Go's limit, which bounds the cost of a signature check.
    private static let maxPresentedRSAKeyBits = 8192

    /// Nil means the system's trust store.
    private let anchors: CertificatesBySubject?
    private let revocations: RevocationList?

    package init(_ roots: TrustRoots, _ revocations: RevocationList?) {
        self.revocations = revocations
        let revoked = revocations?.subordinatesOfRevoked(among: roots.anchors) ?? []
        anchors =
            roots.anchors.isEmpty ? nil : CertificatesBySubject(roots.anchors.filter { !revoked.contains($0.der) })
    }

    /// - Parameter presented: The leaf, followed by other certificates in any order.
    package func verify(_ presented: [NIOSSLCertificate], for purpose: Purpose) throws(TLSError) {
        guard let first = presented.first else { throw TLSError("tls: no certificate was presented") }
        let leaf = try ParsedCertificate(first, in: nil)
        let info = leaf.info
        if let problem = info.validityError(at: CertificateTime.now()) { throw TLSError("x509: \(problem)") }
        if case .server(let host) = purpose, !info.matchesHost(host) {
            throw TLSError(
                "x509: certificate is not valid for \(host): it is not a subject alternative name of \(info.subject)")
        }
        let others = presented.dropFirst().compactMap { try? ParsedCertificate($0, in: nil) }
        guard ([leaf] + others).allSatisfy({ $0.rsaKeyBits ?? 0 <= Self.maxPresentedRSAKeyBits }) else {
            throw TLSError("tls: a certificate has an RSA key of more than \(Self.maxPresentedRSAKeyBits) bits")
        }
        var search = PathSearch(
            anchors: anchors ?? TrustRoots.systemAnchors, intermediates: CertificatesBySubject(others),
            rules: ChainRules(purpose: purpose, revocations: revocations))
        guard search.findsPath(from: leaf) else {
            throw search.rejection ?? TLSError("x509: certificate signed by unknown authority")
        }
        // The path may end below a revoked certificate that the other side sent along. etcd rejects that too.
        let isClient = if case .client = purpose { true } else { false }
        for certificate in [leaf] + others {
            if let reason = revocations?.rejectionMessage(of: certificate.info, ofAnyIssuer: isClient) {
                throw TLSError(reason)
            }
        }
    }
}

/// A set of certificates in which issuers are looked up.
struct CertificatesBySubject: Sendable {
    private let certificates: [[UInt8]: [ParsedCertificate]]

    init(_ all: [ParsedCertificate]) {
        var seen = Set<[UInt8]>()
        certificates = Dictionary(grouping: all.filter { seen.insert($0.der).inserted }, by: \.subject)
    }

    subscript(subject: [UInt8]) -> [ParsedCertificate] { certificates[subject] ?? [] }
}

/// A depth-first search for a path that the rules accept.
private struct PathSearch {
    let anchors, intermediates: CertificatesBySubject
    let rules: ChainRules
    /// Without a limit, n certificates that have all signed each other would give n! paths. Real chains need fewer than
    /// ten.
    var remainingCandidates = 32
    /// The first reason for which a path was given up, other than a missing issuer.
    var rejection: TLSError?

    mutating func findsPath(from leaf: ParsedCertificate) -> Bool {
        anchors[leaf.subject].contains { $0.der == leaf.der } ? accepts([leaf]) : findsIssuer(of: leaf, above: [])
    }

    private mutating func findsIssuer(of certificate: ParsedCertificate, above issued: [ParsedCertificate]) -> Bool {
        guard certificate.document.hasSupportedAlgorithm else {
            let reason =
                "x509: certificate \(certificate.info.subject) is signed with an insecure or unsupported algorithm"
            rejection = rejection ?? TLSError(reason)
            return false
        }
        let path = issued + [certificate]
        func isIssuer(_ candidate: ParsedCertificate) -> Bool {
            !path.contains { Self.isSameEntity($0, candidate) } && certificate.document.isSigned(by: candidate)
        }
        for anchor in anchors[certificate.info.issuer] where isIssuer(anchor) {
            if accepts(path + [anchor]) { return true }
        }
        for candidate in intermediates[certificate.info.issuer] where remainingCandidates > 0 {
            remainingCandidates -= 1
            if isIssuer(candidate), findsIssuer(of: candidate, above: path) { return true }
        }
        return false
    }

    private mutating func accepts(_ path: [ParsedCertificate]) -> Bool {
        do {
            try rules.check(path)
            return true
        } catch {
            rejection = rejection ?? (error as? TLSError) ?? TLSError("x509: malformed extension: \(error)")
            return false
        }
    }

    /// Cross-signing gives one CA several certificates, of which a path may have only one.
    private static func isSameEntity(_ one: ParsedCertificate, _ other: ParsedCertificate) -> Bool {
        let names = [one, other].map { $0.extensions[oid: .X509ExtensionID.subjectAlternativeName]?.value }
        return one.subject == other.subject && one.publicKey == other.publicKey && names[0] == names[1]
    }
}
