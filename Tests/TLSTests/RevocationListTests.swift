import Foundation
import NIOSSL
import TestCertificates
import TestSupport
import Testing

@testable import TLS

@Suite("Revocation lists")
struct RevocationListTests {
    let directory: CertificateDirectory
    let authority: TestAuthority

    init() throws {
        directory = try CertificateDirectory()
        authority = try TestAuthority()
        try directory.write(authority.certificate, "ca.pem")
    }

    private func read() throws -> RevocationList {
        try RevocationList(file: directory.path + "/crl.pem", TrustRoots(file: directory.path + "/ca.pem"))
    }

    private func info(_ pair: TestAuthority.Pair) throws -> CertificateInfo {
        try CertificateInfo(
            try #require(try NIOSSLCertificate.fromPEMBytes(Array(pair.certificate.utf8)).first), in: nil)
    }

    @Test("CRLs of several CAs in one file each apply to their own issuer")
    func fileMayHoldCRLsOfSeveralCAs() throws {
        let other = try TestAuthority("Other CA")
        let mine = try authority.issue("mine")
        let theirs = try other.issue("theirs")
        let good = try authority.issue("good")
        try directory.write(authority.revocations([mine]) + other.revocations([theirs]), "crl.pem")
        let list = try read()
        #expect(try list.contains(info(mine)) && list.contains(info(theirs)) && !list.contains(info(good)))
    }

    @Test("A CRL applies even if it encodes the name of its CA differently")
    func reencodedIssuerNameStillRevokes() throws {
        let intermediate = try TestAuthority("Other CA")
        let mine = try authority.issue("mine")
        let theirs = try intermediate.issue("theirs")
        let good = try authority.issue("good")
        try directory.write(
            authority.revocations([mine], printableIssuer: (nil, "a partial name"))
                + intermediate.revocations([theirs], printableIssuer: ("etclite tests", "Other CA")), "crl.pem")
        let list = try read()
        #expect(try list.contains(info(mine)))
        #expect(try list.contains(info(theirs)))
        #expect(try !list.contains(info(good)))
    }

    @Test("Concatenated DER lists are rejected instead of being read in part")
    func concatenatedDERListsAreRejected() throws {
        let pem = try authority.revocations([authority.issue("bad")])
        let der = try #require(Data(base64Encoded: pem.split(separator: "\n").filter { !$0.hasPrefix("-") }.joined()))
        try (der + der).write(to: URL(fileURLWithPath: directory.path + "/crl.pem"))
        #expect(throws: TLSError.self) { try read() }
    }

    @Test("A truncated or corrupt CRL is not used and causes no crash")
    func truncatedOrCorruptCRLIsNotUsed() throws {
        let bad = try authority.issue("bad")
        let pem = try authority.revocations([bad, authority.issue("worse")])
        let der = try #require(Data(base64Encoded: pem.split(separator: "\n").filter { !$0.hasPrefix("-") }.joined()))
        let path = directory.path + "/crl.pem"
        try der.write(to: URL(fileURLWithPath: path))
        #expect(try read().contains(info(bad)))
        for count in 0..<der.count {
            try der.prefix(count).write(to: URL(fileURLWithPath: path))
            #expect(throws: TLSError.self, "\(count)") { try read() }
        }
        let certificate = try info(bad)
        for offset in der.indices {
            let changes: [UInt8] = [0x01, 0x80, 0xff]
            for change in Soak.isEnabled ? changes : [changes[offset % 3]] {
                var changed = der
                changed[offset] ^= change
                try changed.write(to: URL(fileURLWithPath: path))
                // A changed issuer name makes it the CRL of an unknown CA, which is accepted unverified but does not
                // cover this certificate.
                let list = try? read()
                #expect(list?.contains(certificate) != true, "\(offset)")
            }
        }
    }

    @Test(
        "A listed serial number rejects a client whichever CA issued it, but not a trust anchor that the client did not send"
    )
    func serialOfAnotherIssuerRejectsOnlyPresentedCertificates() throws {
        let intermediate = try TestAuthority("Intermediate", parent: authority)
        let bad = try intermediate.issue("bad")
        let good = try intermediate.issue("good")
        try directory.write(authority.revocations([bad]) + intermediate.revocations([authority.pair]), "crl.pem")
        let verifier = try ChainVerifier(TrustRoots(file: directory.path + "/ca.pem"), read())
        func verify(_ leaf: TestAuthority.Pair) throws {
            try verifier.verify(
                NIOSSLCertificate.fromPEMBytes(Array((leaf.certificate + intermediate.certificate).utf8)), for: .client)
        }
        try verify(good)
        let error = try #require(throws: TLSError.self) { try verify(bad) }
        #expect("\(error)".contains("revoked"))
    }
}
