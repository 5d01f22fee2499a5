import GoCompat
import SwiftASN1
import X509

/// Revoked certificates (RFC 5280 §5), loaded from a file with one or more CRLs.
package struct RevocationList: Sendable {
    /// Serial numbers by issuer; see `key(ofName:)`.
    private var revoked: [[String]: Set<[UInt8]>] = [:]

    func contains(_ certificate: CertificateInfo) -> Bool {
        revoked[Self.key(ofName: certificate.issuer)]?.contains(certificate.serial) ?? false
    }

    /// The attributes of a DER-encoded name, regardless of string type and order. Go programs re-encode the CA's name
    /// in a CRL.
    private static func key(ofName der: [UInt8]) -> [String] {
        guard let name = try? DistinguishedName(decoding: der) else { return ["\(der)"] }
        return name.flatMap { $0.map { String(escapingNonASCII: $0.description.utf8) } }.sorted()
    }

    /// The log message for a revoked certificate; nil when it is not revoked.
    ///
    /// - Parameter ofAnyIssuer: Compares only the serial number, as etcd does for the certificates that a client
    ///   presents. It must be false for other trust anchors: revoking a CA's certificate number 1 would often reject
    ///   that CA and all its clients.
    func rejectionMessage(of certificate: CertificateInfo, ofAnyIssuer: Bool = false) -> String? {
        let isListed = ofAnyIssuer ? revoked.values.contains { $0.contains(certificate.serial) } : contains(certificate)
        guard isListed else { return nil }
        let serial = Hex.encoded(certificate.serial)
        return "transport: certificate \(certificate.subject) with serial number \(serial) revoked"
    }

    /// The anchors that descend from a revoked anchor. A path ends at the first anchor, so it would not reach the
    /// revoked one.
    ///
    /// - Returns: Their DER encodings.
    func subordinatesOfRevoked(among anchors: [ParsedCertificate]) -> Set<[UInt8]> {
        var issuers = anchors.filter { contains($0.info) }
        var subordinates = Set<[UInt8]>()
        while let issuer = issuers.popLast() {
            for anchor in anchors where anchor.info.issuer == issuer.subject && anchor.info.issuer != anchor.subject {
                // A signature that cannot be checked, such as one with SHA-1, may well be the issuer's.
                let isIssued = !anchor.document.hasSupportedAlgorithm || anchor.document.isSigned(by: issuer)
                if isIssued, subordinates.insert(anchor.der).inserted { issuers.append(anchor) }
            }
        }
        return subordinates
    }

    /// - Parameter trustRoots: A CRL issued by one of these CAs must carry its signature. CRLs of other issuers, such
    ///   as intermediate CAs, are accepted unverified, as in etcd.
    /// - Throws: A one-sentence error that names the file, if it is not a CRL or a signature is invalid.
    package init(file: String, _ trustRoots: TrustRoots) throws(TLSError) {
        let bytes = try SecretFile.read(file, maxBytes: SecretFile.maxCRLFileBytes)
        let documents = try RevocationList.documents(bytes, in: file)
        do {
            for der in documents { try add(SignedList(der), trustRoots.anchors) }
        } catch let failure as TLSError {
            throw TLSError("\(file): \(failure)")
        } catch {
            throw TLSError("\(file) is not a certificate revocation list: \(error)")
        }
    }

    private static func documents(_ bytes: [UInt8], in file: String) throws(TLSError) -> [[UInt8]] {
        // DER starts with the SEQUENCE tag; PEM text does not.
        if bytes.first == DERReader.Tag.sequence.byte { return [bytes] }
        let blocks = PEMFile(bytes, name: file).blocks(of: ["X509 CRL"])
        guard !blocks.isEmpty else {
            throw TLSError("\(file) is not a certificate revocation list: no X509 CRL block found")
        }
        // No list may be skipped, because its certificates would be accepted.
        return try blocks.map { (block) throws(TLSError) in try block.der() }
    }

    private mutating func add(_ list: SignedList, _ trusted: [ParsedCertificate]) throws {
        let issuer = Self.key(ofName: list.issuer)
        let signerNames = trusted.filter(list.document.isSigned).map { Self.key(ofName: $0.subject) }
        let namedAuthority = trusted.first { Self.key(ofName: $0.subject) == issuer }
        if let namedAuthority, !signerNames.contains(issuer) {
            guard list.document.hasSupportedAlgorithm else { throw TLSError("unsupported signature algorithm") }
            throw TLSError("the signature does not match the CA \(namedAuthority.info.subject)")
        }
        // The signature also identifies the CA, if the CRL has only a part of its name.
        for name in [issuer] + signerNames { revoked[name, default: []].formUnion(list.serials) }
    }
}

/// The fields of `CertificateList` (RFC 5280 §5.1) that the revocation check needs.
private struct SignedList {
    let document: SignedDocument
    let issuer: [UInt8]
    private(set) var serials: [[UInt8]] = []

    init(_ der: [UInt8]) throws {
        document = try SignedDocument(der)
        // `TBSCertList`: optional version, signature algorithm, issuer, one or two times, and the revoked certificates.
        var fields = DERReader(document.contents.content)
        _ = try fields.nextIfPresent(.integer)
        _ = try fields.next(.sequence)
        issuer = Array(try fields.next(.sequence).encoded)
        while let tag = fields.nextTag {
            let field = try fields.next(tag)
            guard tag == .sequence else { continue }
            var entries = DERReader(field.content)
            while entries.nextTag != nil {
                var entry = DERReader(try entries.next(.sequence).content)
                serials.append(CertificateInfo.normalizedSerial(try entry.next(.integer).content))
            }
        }
    }
}
