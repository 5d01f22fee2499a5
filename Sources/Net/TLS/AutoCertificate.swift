import Crypto
import FoundationEssentials
import SwiftASN1
import X509

/// A self-signed certificate for `--auto-tls`. It encrypts connections but authenticates neither side.
package enum AutoCertificate {
    /// X.509 has no dates after the year 9999.
    private static let maxYears = 7000

    /// Generates `cert.pem` and `key.pem` in the directory unless both exist: P-521, subject `O=etcd`, for server
    /// authentication.
    ///
    /// - Parameters:
    ///   - hosts: The host names and IP addresses of the listeners.
    /// - Returns: The paths of the certificate and the key.
    package static func ensure(in directory: String, hosts: [String], years: Int) throws(TLSError) -> (
        certificate: String, key: String
    ) {
        let paths = (certificate: directory + "/cert.pem", key: directory + "/key.pem")
        if SecretFile.stamp(paths.certificate) != nil, SecretFile.stamp(paths.key) != nil { return paths }
        try SecretFile.makeDirectory(directory)
        let generated: (certificate: String, key: String)
        do {
            generated = try generate(hosts: hosts, years: years)
        } catch {
            throw TLSError("cannot generate a self-signed certificate in \(directory): \(error)")
        }
        // The key is written first, so that the two files match whenever both exist.
        try SecretFile.write(generated.key, to: paths.key)
        try SecretFile.write(generated.certificate, to: paths.certificate)
        return paths
    }

    private static func generate(hosts: [String], years: Int) throws -> (certificate: String, key: String) {
        let key = P521.Signing.PrivateKey()
        let subject = try DistinguishedName { OrganizationName("etcd") }
        var names: [GeneralName] = []
        for host in hosts {
            let name =
                IPAddress.bytes(host).map { GeneralName.ipAddress(.init(contentBytes: $0[...])) } ?? .dnsName(host)
            if !names.contains(name) { names.append(name) }
        }
        let now = Date()
        let certificate = try Certificate(
            version: .v3, serialNumber: Certificate.SerialNumber(), publicKey: .init(key.publicKey),
            notValidBefore: now - 3600,
            notValidAfter: now + Double(min(years, maxYears)) * 365 * 86_400, issuer: subject, subject: subject,
            signatureAlgorithm: .ecdsaWithSHA512,
            extensions: Certificate.Extensions {
                // A client may use this certificate as its CA, so it needs `keyCertSign`.
                Critical(KeyUsage(digitalSignature: true, keyEncipherment: true, keyCertSign: true))
                try ExtendedKeyUsage([.serverAuth])
                SubjectAlternativeNames(names)
            }, issuerPrivateKey: .init(key))
        return (try certificate.serializeAsPEM().pemString + "\n", key.pemRepresentation + "\n")
    }
}
