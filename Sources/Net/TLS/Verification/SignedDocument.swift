import Crypto
import CryptoExtras
import SwiftASN1
import X509

/// The outer structure of a certificate or a CRL: the contents, a signature algorithm and a signature.
struct SignedDocument: Sendable {
    private enum Algorithm {
        case plain(Certificate.SignatureAlgorithm)
        case pssSHA256, pssSHA384, pssSHA512
    }

    let contents: DERReader.Value
    let algorithmIdentifier: ArraySlice<UInt8>
    /// Nil for an unsupported or insecure algorithm.
    private let algorithm: Algorithm?
    private let signature: ArraySlice<UInt8>

    private static let plainAlgorithms: [ASN1ObjectIdentifier: Certificate.SignatureAlgorithm] = [
        [1, 2, 840, 10045, 4, 3, 2]: .ecdsaWithSHA256, [1, 2, 840, 10045, 4, 3, 3]: .ecdsaWithSHA384,
        [1, 2, 840, 10045, 4, 3, 4]: .ecdsaWithSHA512, [1, 2, 840, 113549, 1, 1, 11]: .sha256WithRSAEncryption,
        [1, 2, 840, 113549, 1, 1, 12]: .sha384WithRSAEncryption,
        [1, 2, 840, 113549, 1, 1, 13]: .sha512WithRSAEncryption,
        [1, 3, 101, 112]: .ed25519,
    ]

    init(_ der: [UInt8]) throws {
        var outer = DERReader(der[...])
        var parts = try outer.enter(.sequence)
        guard outer.nextTag == nil else { throw TLSError("data follows the first DER value; use PEM for several") }
        contents = try parts.next(.sequence)
        let identifier = try parts.next(.sequence)
        algorithmIdentifier = identifier.encoded
        algorithm = try? Self.algorithm(DERReader(identifier.content))
        let bits = try parts.next(.bitString).content
        // The first byte of a BIT STRING counts the unused bits, which is zero in a signature.
        guard bits.first == 0 else { throw TLSError("malformed signature") }
        signature = bits.dropFirst()
    }

    var hasSupportedAlgorithm: Bool { algorithm != nil }

    func isSigned(by issuer: ParsedCertificate) -> Bool {
        func isValidPSS(_ digest: some Digest) -> Bool {
            _RSA.Signing.PublicKey(issuer.publicKey)?
                .isValidSignature(.init(rawRepresentation: signature), for: digest, padding: .PSS) ?? false
        }
        switch algorithm {
        case .plain(let algorithm):
            return issuer.publicKey.isValidSignature(signature, for: contents.encoded, signatureAlgorithm: algorithm)
        case .pssSHA256: return isValidPSS(SHA256.hash(data: contents.encoded))
        case .pssSHA384: return isValidPSS(SHA384.hash(data: contents.encoded))
        case .pssSHA512: return isValidPSS(SHA512.hash(data: contents.encoded))
        case nil: return false
        }
    }

    /// As in Go, RSA-PSS (RFC 4055 §3.1) must use one hash for the message and the mask, and a salt as long as that
    /// hash.
    private static func algorithm(_ identifier: DERReader) throws -> Algorithm? {
        var identifier = identifier
        let name = try identifier.nextObjectIdentifier()
        guard name == [1, 2, 840, 113549, 1, 1, 10] else {
            return name == [1, 3, 101, 112] && identifier.nextTag != nil
                ? nil : plainAlgorithms[name].map(Algorithm.plain)
        }
        var parameters = try identifier.enter(.sequence)
        var hashField = try parameters.enter(.explicit(0))
        var maskField = try parameters.enter(.explicit(1))
        var mask = try maskField.enter(.sequence)
        let saltBytes = try Int(derEncoded: parameters.next(.explicit(2)).content)
        let trailer = try parameters.nextIfPresent(.explicit(3)).map { try Int(derEncoded: $0.content) } ?? 1
        guard trailer == 1, try mask.nextObjectIdentifier() == [1, 2, 840, 113549, 1, 1, 8],
            let hash = try nextHash(in: &hashField), try nextHash(in: &mask) == hash
        else { return nil }
        if hash == [2, 16, 840, 1, 101, 3, 4, 2, 1], saltBytes == SHA256.byteCount { return .pssSHA256 }
        if hash == [2, 16, 840, 1, 101, 3, 4, 2, 2], saltBytes == SHA384.byteCount { return .pssSHA384 }
        if hash == [2, 16, 840, 1, 101, 3, 4, 2, 3], saltBytes == SHA512.byteCount { return .pssSHA512 }
        return nil
    }

    /// Nil if the hash has parameters.
    private static func nextHash(in reader: inout DERReader) throws -> ASN1ObjectIdentifier? {
        var identifier = try reader.enter(.sequence)
        let name = try identifier.nextObjectIdentifier()
        _ = try identifier.nextIfPresent(.null)
        return identifier.nextTag == nil ? name : nil
    }
}
