import CryptoExtras
import Glibc
import NIOSSL
import SwiftASN1
import X509

/// An X.509 certificate (RFC 5280 §4.1), read as Go reads it.
///
/// swift-certificates' `Certificate` cannot hold an RSA-PSS signature, an RSA key below 2048 bits or unique IDs, so
/// only the types of its fields are used.
package struct ParsedCertificate: Sendable {
    let der: [UInt8]
    let document: SignedDocument
    let isVersion1: Bool
    /// DER-encoded. As in Go, it must equal the issuer of a certificate byte for byte.
    let subject: [UInt8]
    let publicKey: Certificate.PublicKey
    let extensions: Certificate.Extensions
    /// The host names, IP addresses, mailboxes and URIs among the subject alternative names.
    let alternativeNames: [GeneralName]
    let info: CertificateInfo

    /// - Parameter file: The file that holds the certificate; nil if the other side presented it.
    init(_ certificate: NIOSSLCertificate, in file: String?) throws(TLSError) {
        do {
            try self.init(der: certificate.toDERBytes())
        } catch {
            throw TLSError("\(file ?? "x509"): cannot parse certificate: \(error). Have it issued again")
        }
    }

    package init(der: [UInt8]) throws {
        self.der = der
        document = try SignedDocument(der)
        var fields = DERReader(document.contents.content)
        let version = try fields.nextIfPresent(.explicit(0)).map { try Int(derEncoded: $0.content) } ?? 0
        guard (0...2).contains(version) else { throw TLSError("invalid version") }
        isVersion1 = version == 0
        let serial = try fields.next(.integer).content
        guard !serial.isEmpty else { throw TLSError("malformed serial number") }
        guard try fields.next(.sequence).encoded == document.algorithmIdentifier else {
            throw TLSError("the inner and outer signature algorithms differ")
        }
        let issuer = Array(try fields.next(.sequence).encoded)
        var validity = try fields.enter(.sequence)
        subject = Array(try fields.next(.sequence).encoded)
        publicKey = try Self.publicKey(fields.next(.sequence))
        for uniqueID: UInt8 in [0x81, 0x82] where version > 0 { _ = try fields.nextIfPresent(.init(byte: uniqueID)) }
        extensions = try version == 2 && fields.nextTag != nil ? Self.extensions(fields.enter(.explicit(3))) : .init()
        guard fields.nextTag == nil else { throw TLSError("unexpected field") }
        alternativeNames =
            try extensions[oid: .X509ExtensionID.subjectAlternativeName].map { try Self.names($0.value) } ?? []
        info = try CertificateInfo(
            subject: DistinguishedName(decoding: subject), issuer: issuer, serial: serial,
            notBefore: Self.nextTime(in: &validity), notAfter: Self.nextTime(in: &validity), names: alternativeNames)
    }

    /// Whether the key usage, if there is any, includes signing certificates. Trailing zero bits are allowed, although
    /// DER has none.
    func keyMaySignCertificates() throws -> Bool {
        guard let usage = extensions[oid: .X509ExtensionID.keyUsage] else { return true }
        let bits = try ASN1BitString(derEncoded: usage.value).bytes
        return bits.allSatisfy { $0 == 0 } || (bits.first ?? 0) & 0x04 != 0
    }

    /// Empty if the certificate is not restricted. A usage may be repeated.
    func extendedKeyUsages() throws -> [ExtendedKeyUsage.Usage] {
        guard let usages = extensions[oid: .X509ExtensionID.extendedKeyUsage] else { return [] }
        return try DER.sequence(of: ASN1ObjectIdentifier.self, identifier: .sequence, rootNode: DER.parse(usages.value))
            .map { ExtendedKeyUsage.Usage(oid: $0) }
    }

    /// Nil for other kinds of keys.
    var rsaKeyBits: Int? { _RSA.Signing.PublicKey(publicKey)?.keySizeInBits }

    private static func publicKey(_ keyInfo: DERReader.Value) throws -> Certificate.PublicKey {
        var fields = DERReader(keyInfo.content)
        var algorithm = try fields.enter(.sequence)
        guard try algorithm.nextObjectIdentifier() == [1, 2, 840, 113549, 1, 1, 1] else {
            return try Certificate.PublicKey(derEncoded: keyInfo.encoded)
        }
        _ = try algorithm.next(.null)
        // "Unsafe" lowers the minimum size to 1024 bits, which is also Go's.
        guard let key = try? _RSA.Signing.PublicKey(unsafeDERRepresentation: keyInfo.encoded), key.keySizeInBits >= 1024
        else {
            throw TLSError("the RSA key is malformed or has fewer than 1024 bits")
        }
        return Certificate.PublicKey(key)
    }

    /// Some CAs write `critical FALSE`, which DER omits.
    private static func extensions(_ field: DERReader) throws -> Certificate.Extensions {
        var field = field
        var list = try field.enter(.sequence)
        var extensions: [Certificate.Extension] = []
        var seen = Set<ASN1ObjectIdentifier>()
        while list.nextTag != nil {
            var parts = try list.enter(.sequence)
            let name = try parts.nextObjectIdentifier()
            // The library's own error would decode both extensions, and with them any directory name.
            guard seen.insert(name).inserted else { throw TLSError("an extension occurs twice") }
            let isCritical = try parts.nextIfPresent(.boolean).map { try Bool(derEncoded: $0.encoded) } ?? false
            extensions.append(.init(oid: name, critical: isCritical, value: try parts.next(.octetString).content))
        }
        return try Certificate.Extensions(extensions)
    }

    /// As in Go, other kinds of names are skipped. swift-certificates takes quadratic time to decode a directory name.
    private static func names(_ value: ArraySlice<UInt8>) throws -> [GeneralName] {
        var outer = DERReader(value)
        var list = try outer.enter(.sequence)
        guard outer.nextTag == nil else { throw TLSError("data follows the subject alternative names") }
        // rfc822Name, dNSName, uniformResourceIdentifier and iPAddress (RFC 5280 §4.2.1.6).
        let usedTags: [UInt8] = [0x81, 0x82, 0x86, 0x87]
        var names: [GeneralName] = []
        while let tag = list.nextTag {
            let name = try list.next(tag)
            if usedTags.contains(tag.byte) { names.append(try GeneralName(derEncoded: name.encoded)) }
        }
        return names
    }

    /// Unix time in seconds.
    private static func nextTime(in validity: inout DERReader) throws -> Int {
        func seconds(_ parts: Int...) -> Int {
            let parts = parts.map { Int32(clamping: $0) }
            var time = tm()
            time.tm_year = parts[0] - 1900
            time.tm_mon = parts[1] - 1
            time.tm_mday = parts[2]
            time.tm_hour = parts[3]
            time.tm_min = parts[4]
            time.tm_sec = parts[5]
            return timegm(&time)
        }
        if let value = try validity.nextIfPresent(.utcTime) {
            let time = try UTCTime(derEncoded: value.encoded)
            return seconds(time.year, time.month, time.day, time.hours, time.minutes, time.seconds)
        }
        let time = try GeneralizedTime(derEncoded: validity.next(.generalizedTime).encoded)
        guard time.fractionalSeconds == 0 else { throw TLSError("a time has fractions of a second") }
        return seconds(time.year, time.month, time.day, time.hours, time.minutes, time.seconds)
    }
}

extension DistinguishedName {
    /// Converts every string type that Go reads to UTF-8. swift-certificates leaves some of them undecoded.
    ///
    /// Each attribute gets a set of its own. A shared set would be sorted again, which can change which common name is
    /// the last.
    init(decoding der: [UInt8]) throws {
        var outer = DERReader(der[...])
        var sets = try outer.enter(.sequence)
        var names: [RelativeDistinguishedName] = []
        while sets.nextTag != nil {
            var set = try sets.enter(.set)
            while set.nextTag != nil {
                var parts = try set.enter(.sequence)
                let type = try parts.nextObjectIdentifier()
                guard let tag = parts.nextTag, let text = Self.text(tag, try parts.next(tag).content) else {
                    throw TLSError("a name has an invalid string")
                }
                names.append(
                    RelativeDistinguishedName(RelativeDistinguishedName.Attribute(type: type, utf8String: text)))
            }
        }
        self.init(names)
    }

    private static func text(_ tag: DERReader.Tag, _ bytes: ArraySlice<UInt8>) -> String? {
        func ascii(_ isAllowed: (UInt8) -> Bool) -> String? {
            bytes.allSatisfy { $0 < 0x80 && isAllowed($0) } ? String(decoding: bytes, as: UTF8.self) : nil
        }
        switch tag {
        case .utf8String: return String(validating: bytes, as: UTF8.self)
        case .ia5String: return ascii { _ in true }
        case .numericString: return ascii { " 0123456789".utf8.contains($0) }
        // The standard has neither `*` nor `&`, but CAs use them.
        case .printableString: return ascii { isalnum(Int32($0)) != 0 || " '()+,-./:=?*&".utf8.contains($0) }
        // Read as Latin-1.
        case .t61String: return String(decoding: bytes.map(UInt16.init), as: UTF16.self)
        case .bmpString where bytes.count.isMultiple(of: 2):
            let units = stride(from: bytes.startIndex, to: bytes.endIndex, by: 2).map {
                UInt16(bytes[$0]) << 8 | UInt16(bytes[$0 + 1])
            }
            return units.contains(where: UTF16.isSurrogate)
                ? nil : String(decoding: units.dropLast(units.last == 0 ? 1 : 0), as: UTF16.self)
        default: return nil
        }
    }
}
