import NIOSSL
import SwiftASN1
import X509

/// The fields of an X.509 certificate that etclite uses.
package struct CertificateInfo: Sendable, Equatable {
    /// The subject for log messages, such as `CN=machine0,O=etcd`.
    package let subject: String
    /// The last common name of the subject, as in Go; empty if there is none.
    package let commonName: String
    package let dnsNames: [String]
    /// The IP addresses among the subject alternative names, 4 or 16 bytes each.
    package let addresses: [[UInt8]]
    /// Unix time in seconds.
    package let notBefore: Int
    package let notAfter: Int
    /// DER-encoded, for comparison with the issuer of a CRL.
    let issuer: [UInt8]
    let serial: [UInt8]

    /// Extracts the PEM public key from a PEM certificate; nil if the input is not a certificate.
    package static func publicKey(ofCertificate pem: [UInt8]) -> [UInt8]? {
        let certificate = try? NIOSSLCertificate.fromPEMBytes(pem).first.map { try ParsedCertificate($0, in: nil) }
        return (try? certificate?.publicKey.serializeAsPEM().pemString).map { Array($0.utf8) }
    }

    /// - Parameter file: The file that holds the certificate; nil if the other side presented it.
    init(_ certificate: NIOSSLCertificate, in file: String?) throws(TLSError) {
        self = try ParsedCertificate(certificate, in: file).info
    }

    init(
        subject: DistinguishedName, issuer: [UInt8], serial: ArraySlice<UInt8>, notBefore: Int, notAfter: Int,
        names: [GeneralName]
    ) {
        self.issuer = issuer
        self.serial = Self.normalizedSerial(serial)
        self.notBefore = notBefore
        self.notAfter = notAfter
        self.subject = subject.isEmpty ? "(no subject)" : subject.description
        commonName =
            subject.flatMap { $0 }.last { $0.type == .RDNAttributeType.commonName }.flatMap { String($0.value) } ?? ""
        dnsNames = names.compactMap { if case .dnsName(let name) = $0 { name } else { nil } }
        addresses = names.compactMap { if case .ipAddress(let octets) = $0 { Array(octets.bytes) } else { nil } }
    }

    /// Strips leading zero bytes, which differ between encodings of the same serial number.
    static func normalizedSerial(_ bytes: some Collection<UInt8>) -> [UInt8] { Array(bytes.drop { $0 == 0 }) }

    /// Describes why the certificate is outside its validity period at `now`; nil if it is valid.
    package func validityError(at now: Int) -> String? {
        if now > notAfter {
            return "certificate \(subject) has expired: it was valid until \(CertificateTime.format(notAfter))"
        }
        if now < notBefore {
            return "certificate \(subject) is not valid yet: it is valid from \(CertificateTime.format(notBefore))"
        }
        return nil
    }

    /// Whether the certificate is valid for an IP address or a host name. The leftmost label may be a wildcard (RFC
    /// 6125).
    package func matchesHost(_ host: String) -> Bool {
        if let address = IPAddress.bytes(host) { return addresses.contains(address) }
        let hostLabels = CertificateInfo.labels(host)
        return !hostLabels.isEmpty
            && dnsNames.contains { CertificateInfo.matches(CertificateInfo.labels($0), hostLabels) }
    }

    static func labels(_ name: String) -> [Substring] {
        var text = name.lowercased()
        if text.hasSuffix(".") { text.removeLast() }
        return text.split(separator: ".", omittingEmptySubsequences: false).map { Substring($0) }
    }

    static func matches(_ pattern: [Substring], _ host: [Substring]) -> Bool {
        guard pattern.count == host.count, let first = pattern.first else { return false }
        return (first == "*" && pattern.count > 1 || first == host.first)
            && pattern.dropFirst().elementsEqual(host.dropFirst())
    }
}
