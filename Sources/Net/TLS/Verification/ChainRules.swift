import SwiftASN1
import X509

/// The rules of Go's `crypto/x509` for a path from a leaf to a trust anchor, whose signatures are already verified.
///
/// `RFC5280Policy` does not fit. It rejects pinned leaves and e-mail constraints. It accepts SHA-1, version 1
/// intermediates and any key usage, which Go rejects.
package struct ChainRules {
    let purpose: ChainVerifier.Purpose
    let revocations: RevocationList?

    /// Go's limit for one CA.
    private static let maxNameComparisons = 250_000
    /// A comparison reads both names, which may be very long.
    private static let maxComparedBytes = maxNameComparisons * 64
    private static let policyConstraints: ASN1ObjectIdentifier = [2, 5, 29, 36]
    /// The extensions that may be critical. The numbered ones are CRL distribution points, and certificate policies
    /// with their mappings and inhibition, which restrict nothing without `policyConstraints`.
    private static let handledExtensions: [ASN1ObjectIdentifier] = [
        .X509ExtensionID.basicConstraints, .X509ExtensionID.keyUsage, .X509ExtensionID.extendedKeyUsage,
        .X509ExtensionID.subjectAlternativeName, .X509ExtensionID.nameConstraints, policyConstraints,
        [2, 5, 29, 31], [2, 5, 29, 32], [2, 5, 29, 33], [2, 5, 29, 54],
    ]

    package init(purpose: ChainVerifier.Purpose, revocations: RevocationList?) {
        self.purpose = purpose
        self.revocations = revocations
    }

    /// - Parameter path: Starts with the leaf and ends with the anchor.
    package func check(_ path: [ParsedCertificate]) throws {
        for (index, certificate) in path.enumerated() {
            let isAnchor = index == path.count - 1
            try check(certificate, isAnchor: isAnchor)
            if index > 0 { try checkIssuer(certificate, of: path[..<index], isAnchor: isAnchor) }
        }
        // Names come last, from the anchor down. They are costly, and the holder of any leaf can sign a CA with many
        // constraints.
        for index in path.indices.dropFirst().reversed() { try checkNames(of: path[..<index], below: path[index]) }
    }

    private func check(_ certificate: ParsedCertificate, isAnchor: Bool) throws {
        let info = certificate.info
        if certificate.extensions.contains(where: { $0.critical && !Self.handledExtensions.contains($0.oid) }) {
            throw TLSError("x509: unhandled critical extension in \(info.subject)")
        }
        if let problem = info.validityError(at: CertificateTime.now()) { throw TLSError("x509: \(problem)") }
        if let reason = revocations?.rejectionMessage(of: info) { throw TLSError(reason) }
        let usage: ExtendedKeyUsage.Usage = if case .client = purpose { .clientAuth } else { .serverAuth }
        let usages = try certificate.extendedKeyUsages()
        if !usages.isEmpty, !usages.contains(usage), !usages.contains(.any) {
            throw TLSError("x509: certificate specifies an incompatible key usage: \(info.subject) lacks \(usage)")
        }
        if !isAnchor, certificate.extensions[oid: Self.policyConstraints] != nil {
            throw TLSError("x509: certificate \(info.subject) has policy constraints, which are not supported")
        }
    }

    /// - Parameter issued: The certificates below `issuer`, starting with the leaf.
    private func checkIssuer(_ issuer: ParsedCertificate, of issued: ArraySlice<ParsedCertificate>, isAnchor: Bool)
        throws
    {
        var maySign = try issuer.keyMaySignCertificates()
        switch try issuer.extensions.basicConstraints {
        case .isCertificateAuthority(let maxPathLength):
            if let maxPathLength, maxPathLength >= 0, issued.count - 1 > maxPathLength {
                throw TLSError("x509: too many intermediates for path length constraint of \(issuer.info.subject)")
            }
        case .notCertificateAuthority: maySign = false
        // Version 1 has no extensions.
        case nil: maySign = maySign && isAnchor && issuer.isVersion1
        }
        guard maySign else {
            throw TLSError(
                "x509: certificate signed by unknown authority: \(issuer.info.subject) may not sign certificates")
        }
    }

    private func checkNames(of issued: ArraySlice<ParsedCertificate>, below issuer: ParsedCertificate) throws {
        guard let constraints = try NameRules(of: issuer) else { return }
        let constraintBytes = issuer.extensions[oid: .X509ExtensionID.nameConstraints]?.value.count ?? 0
        var comparisons = 0
        var bytes = 0
        for certificate in issued {
            let names = certificate.alternativeNames
            let nameBytes = certificate.extensions[oid: .X509ExtensionID.subjectAlternativeName]?.value.count ?? 0
            comparisons += names.count * constraints.count
            bytes += nameBytes * constraints.count + names.count * constraintBytes
            guard comparisons <= Self.maxNameComparisons, bytes <= Self.maxComparedBytes else {
                throw TLSError("x509: too many names to compare with the name constraints of \(issuer.info.subject)")
            }
            for name in names where !constraints.allows(name) {
                throw TLSError("x509: \(issuer.info.subject) is not authorized to sign for this name: \(name)")
            }
        }
    }
}
