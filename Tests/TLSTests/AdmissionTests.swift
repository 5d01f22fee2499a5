import NIOSSL
import TestCertificates
import Testing

@testable import TLS

@Suite("Admission of verified certificates")
struct AdmissionTests {
    let directory: CertificateDirectory
    let authority: TestAuthority

    init() throws {
        directory = try CertificateDirectory()
        authority = try TestAuthority()
        try directory.write(authority.certificate, "ca.pem")
        try authority.issue("machine0", hosts: ["localhost", "127.0.0.1"]).write(to: directory.path, as: "leaf")
    }

    private func certificate(_ pair: TestAuthority.Pair) throws -> NIOSSLCertificate {
        try #require(try NIOSSLCertificate.fromPEMBytes(Array(pair.certificate.utf8)).first)
    }

    private func rejection(
        _ policy: TLSPolicy, _ pair: TestAuthority.Pair, from address: String? = "127.0.0.1", isOutbound: Bool = false
    ) throws -> String? {
        switch policy.checkAdmission(try certificate(pair), from: address, isOutbound: isOutbound) {
        case .admitted: nil
        case .rejected(let reason): reason
        case .needsDNSLookup: "undecided"
        }
    }

    @Test("Allowed common names and host names are enforced")
    func allowedCommonNamesAndHostnamesAreEnforced() throws {
        var settings = directory.settings
        settings.allowedCommonNames = ["other", "peer"]
        let byName = try TLSPolicy(settings)
        #expect(try rejection(byName, authority.issue("peer")) == nil)
        #expect(try rejection(byName, authority.issue("peers"))?.contains("CN=peers") == true)
        #expect(try rejection(byName, authority.issue("peers"), isOutbound: true) != nil)
        settings.allowedCommonNames = []
        settings.allowedHostnames = ["a.etcd.local"]
        let byHost = try TLSPolicy(settings)
        for hosts in [["a.etcd.local"], ["*.etcd.local"], ["b", "A.Etcd.Local."]] {
            #expect(try rejection(byHost, authority.issue("x", hosts: hosts)) == nil, "\(hosts)")
        }
        for hosts in [[], ["etcd.local"], ["*.local"], ["b.etcd.local"], ["*"], ["a.etcd.local.example"]] {
            #expect(try rejection(byHost, authority.issue("a.etcd.local", hosts: hosts)) != nil, "\(hosts)")
        }
    }

    @Test func bareWildcardMatchesNoHost() throws {
        #expect(try !CertificateInfo(certificate(authority.issue("x", hosts: ["*"])), in: nil).matchesHost("localhost"))
    }

    @Test func allowedCommonNamesAreComparedAsBytes() throws {
        var settings = directory.settings
        settings.allowedCommonNames = ["Kube"]
        let policy = try TLSPolicy(settings)
        #expect(try rejection(policy, authority.issue("Kube")) == nil)
        #expect(try rejection(policy, authority.issue("\u{212A}ube")) != nil)
    }

    @Test func commonNameIsTheLastOneInTheEncoding() throws {
        let info = try CertificateInfo(certificate(authority.issue("root", printableName: "mary")), in: nil)
        #expect(info.commonName == "mary")
    }

    /// The reason for which a client's chain is rejected; empty if it is accepted.
    private func chainRejection(_ pairs: [TestAuthority.Pair]) throws -> String {
        let verifier = ChainVerifier(try TrustRoots(file: directory.path + "/ca.pem"), nil)
        let chain = try pairs.map { try certificate($0) }
        do {
            try verifier.verify(chain, for: .client)
            return ""
        } catch {
            return "\(error)"
        }
    }

    @Test func nameWithANULByteDoesNotPassNameConstraints() throws {
        let issuer = try TestAuthority("Limited", parent: authority, excludedDomains: ["no.test"])
        let good = try chainRejection([issuer.issue("x", hosts: ["ok.test"]), issuer.pair])
        let bad = try chainRejection([issuer.issue("x", hosts: ["no.test\0.ok.test"]), issuer.pair])
        #expect(good == "")
        #expect(bad.contains("not authorized to sign for this name"), "\(bad)")
    }

    @Test(arguments: [false, true])
    func nameConstraintsAreLimitedAndCheckedAfterTheIssuers(maySign: Bool) throws {
        let upper = try TestAuthority("Upper", parent: authority, maySign: maySign)
        let lower = try TestAuthority("Lower", parent: upper, excludedDomains: (0..<501).map { "no\($0).test" })
        let leaf = try lower.issue("x", hosts: (0..<500).map { "ok\($0).test" })
        let reason = try chainRejection([leaf, lower.pair, upper.pair])
        let expected = maySign ? "too many names" : "may not sign certificates"
        #expect(reason.contains(expected), "\(reason)")
    }

    @Test("A peer's address must match its certificate's subject alternative names, if it has any")
    func peerAddressMustMatchSubjectAlternativeNames() throws {
        var settings = directory.settings
        settings.checksAddress = true
        let policy = try TLSPolicy(settings)
        #expect(try rejection(policy, authority.issue("x", hosts: ["127.0.0.1"])) == nil)
        #expect(try rejection(policy, authority.issue("x", hosts: ["127.0.0.1"]), from: "::ffff:127.0.0.1") == nil)
        #expect(try rejection(policy, authority.issue("x")) == nil)
        #expect(try rejection(policy, authority.issue("x", hosts: ["10.0.0.1"]))?.contains("127.0.0.1") == true)
        #expect(try rejection(policy, authority.issue("x", hosts: ["10.0.0.1"]), from: nil) == nil)
        #expect(try rejection(policy, authority.issue("x", hosts: ["10.0.0.1"]), isOutbound: true) == nil)
        #expect(try rejection(policy, authority.issue("x", hosts: ["localhost"])) == "undecided")
    }

    @Test("A certificate outside its validity period is rejected, as on a resumed session")
    func certificateOutsideValidityPeriodIsRejected() throws {
        let policy = try TLSPolicy(directory.settings)
        #expect(
            try rejection(policy, authority.issue("late", days: -5 ... -1))?.hasPrefix(
                "tls: certificate CN=late has expired")
                == true)
        #expect(try rejection(policy, authority.issue("early", days: 1...5)) != nil)
    }

    @Test("A revoked certificate is rejected, and a CRL that its CA did not sign is not loaded")
    func revokedCertificateIsRejectedAndForgedCRLIsIgnored() throws {
        let good = try authority.issue("good")
        let bad = try authority.issue("bad")
        var settings = directory.settings
        settings.revocationFile = directory.path + "/crl.pem"
        try directory.write(authority.revocations([bad]), "crl.pem")
        let policy = try TLSPolicy(settings)
        #expect(try rejection(policy, good) == nil)
        #expect(try rejection(policy, bad)?.contains("CN=bad") == true)
        #expect(try rejection(policy, bad)?.contains("revoked") == true)

        try directory.write(authority.revocations([]), "crl.pem")
        #expect(policy.poll().renewed?.contains("crl.pem") == true)
        #expect(try rejection(policy, bad) == nil)

        let other = try TestAuthority("Other CA")
        try directory.write(authority.revocations([bad], signedBy: other), "crl.pem")
        _ = policy.poll()
        let reason = policy.poll().failure ?? ""
        #expect(reason.contains("crl.pem") && reason.contains("signature"), "\(reason)")
        // As in etcd, the serial number of a presented certificate counts whatever the list's issuer.
        try directory.write(other.revocations([good]), "crl.pem")
        _ = policy.poll()
        #expect(try rejection(policy, good) != nil)
    }
}
