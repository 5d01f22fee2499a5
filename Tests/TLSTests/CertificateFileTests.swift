import Foundation
import NIOSSL
import TLS
import TestCertificates
import TestSupport
import Testing

/// A temporary directory of certificate files, removed on deinit.
final class CertificateDirectory {
    let path: String

    init() throws {
        path = NSTemporaryDirectory() + "etclite-tls-" + UUID().uuidString
        try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
    }

    deinit { try? FileManager.default.removeItem(atPath: path) }

    func write(_ text: String, _ name: String) throws {
        try text.write(toFile: "\(path)/\(name)", atomically: true, encoding: .utf8)
    }

    /// Settings that use `leaf.pem`, `leaf-key.pem` and the CA in `ca.pem`.
    var settings: TLSSettings {
        var settings = TLSSettings()
        settings.certificateFile = path + "/leaf.pem"
        settings.keyFile = path + "/leaf-key.pem"
        settings.trustedCAFile = path + "/ca.pem"
        return settings
    }
}

@Suite("Certificate files")
struct CertificateFileTests {
    let certificates: CertificateDirectory
    let authority: TestAuthority

    init() throws {
        certificates = try CertificateDirectory()
        authority = try TestAuthority()
        try certificates.write(authority.certificate, "ca.pem")
        try authority.issue("machine0", hosts: ["localhost", "127.0.0.1"]).write(to: certificates.path, as: "leaf")
    }

    private func failure(_ settings: TLSSettings) -> String {
        do throws(TLSError) {
            _ = try TLSPolicy(settings)
            return ""
        } catch {
            return error.description
        }
    }

    @Test("A valid key pair and CA load, and listening requires a certificate")
    func validFilesLoadAndListeningNeedsCertificate() throws {
        #expect(try TLSPolicy(certificates.settings).canListen)
        #expect(!TLSPolicy.system.canListen)
        #expect(try TLSPolicy(certificates.settings).validityWarnings().isEmpty)
    }

    @Test("The error names a file that is missing, empty, malformed or too large")
    func unreadableFileIsNamedInError() throws {
        var settings = certificates.settings
        settings.certificateFile = "/nonexist.pem"
        #expect(failure(settings) == "open /nonexist.pem: no such file or directory")
        settings = certificates.settings
        settings.keyFile = "/nonexist-key.pem"
        #expect(failure(settings) == "open /nonexist-key.pem: no such file or directory")
        for text in ["", "hello\n", "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"] {
            try certificates.write(text, "bad.pem")
            for part in [\TLSSettings.certificateFile, \.keyFile, \.trustedCAFile, \.revocationFile] {
                settings = certificates.settings
                settings[keyPath: part] = certificates.path + "/bad.pem"
                #expect(failure(settings).contains("bad.pem"), "\(text) \(part)")
            }
        }
        // Each kind of file has a larger size limit than the previous one.
        for (count, part) in [(2, \TLSSettings.certificateFile), (5, \.trustedCAFile), (17, \.revocationFile)] {
            try certificates.write(String(filledWith: "a", count: (count - 1) << 20), "bad.pem")
            settings = certificates.settings
            settings[keyPath: part] = certificates.path + "/bad.pem"
            #expect(!failure(settings).contains("larger than"), "\(part)")
            try certificates.write(String(filledWith: "a", count: count << 20), "bad.pem")
            #expect(failure(settings).contains("bad.pem is larger than"), "\(part)")
        }
        settings = certificates.settings
        settings.certificateFile = certificates.path
        #expect(failure(settings).contains("is a directory"))
    }

    @Test(arguments: ["\n\n", " \t\n", "\r\n", "\n  "])
    func blanksAndEmptyLinesAreOverlooked(lineEnd: String) throws {
        try certificates.write(authority.revocations([authority.issue("bad")]), "crl.pem")
        for name in ["leaf.pem", "leaf-key.pem", "ca.pem", "crl.pem"] {
            let text = try String(contentsOfFile: "\(certificates.path)/\(name)", encoding: .utf8)
            try certificates.write("\u{feff}" + text.replacing("\n", with: lineEnd), name)
        }
        var settings = certificates.settings
        settings.revocationFile = certificates.path + "/crl.pem"
        #expect(failure(settings) == "")
    }

    @Test func malformedBlockIsNamedAndSkippedOnlyAmongCAs() throws {
        func cutOff(_ label: String) -> String { "# note\n-----BEGIN \(label)-----\nMIIB\n" }
        try certificates.write(cutOff("CERTIFICATE") + authority.certificate, "ca.pem")
        let warnings = try TLSPolicy(certificates.settings).validityWarnings()
        #expect(warnings.count == 1 && warnings.allSatisfy { $0.contains("ca.pem, line 2: ") }, "\(warnings)")

        var settings = certificates.settings
        settings.certificateFile = settings.trustedCAFile
        #expect(failure(settings).contains("ca.pem, line 2: "))

        try certificates.write(cutOff("X509 CRL") + authority.revocations([authority.issue("bad")]), "crl.pem")
        settings = certificates.settings
        settings.revocationFile = certificates.path + "/crl.pem"
        #expect(failure(settings).contains("crl.pem, line 2: "))
    }

    @Test("The error for a mismatched key names both files and the subject")
    func mismatchedKeyErrorNamesFilesAndSubject() throws {
        try authority.issue("other").write(to: certificates.path, as: "other")
        var settings = certificates.settings
        settings.keyFile = certificates.path + "/other-key.pem"
        let text = failure(settings)
        #expect(text.contains("other-key.pem") && text.contains("leaf.pem") && text.contains("CN=machine0"), "\(text)")
        #expect(text.contains("private key does not match"))
    }

    @Test("Warnings for expired, not yet valid and soon expiring certificates name file, subject and date")
    func validityWarningsNameFileSubjectAndDate() throws {
        try authority.issue("late", days: -5 ... -1).write(to: certificates.path, as: "leaf")
        let late = try TLSPolicy(certificates.settings).validityWarnings()
        #expect(
            late.count == 1 && late[0].contains("leaf.pem: certificate CN=late has expired: it was valid until 20"),
            "\(late)")
        try authority.issue("early", days: 1...5).write(to: certificates.path, as: "leaf")
        let early = try TLSPolicy(certificates.settings).validityWarnings()
        #expect(
            early.count == 1 && early[0].contains("certificate CN=early is not valid yet: it is valid from 20"),
            "\(early)")
        try authority.issue("soon", days: -1...5).write(to: certificates.path, as: "leaf")
        let soon = try TLSPolicy(certificates.settings)
        #expect(soon.validityWarnings().isEmpty)
        #expect(soon.validityWarnings(secondsAhead: 14 * 86_400).first?.contains("expires soon") == true)
        let expires = try #require(soon.metrics.certificateExpires)
        #expect(abs(Double(expires) - Date().timeIntervalSince1970 - 5 * 86_400) < 600)
    }

    @Test("Changed files are reloaded; invalid ones are reported once and the old ones stay in use")
    func changedFilesReloadAndInvalidOnesAreReportedOnce() throws {
        let policy = try TLSPolicy(certificates.settings)
        let expires = policy.metrics.certificateExpires
        #expect(policy.poll() == .unchanged)
        try authority.issue("machine1", days: -1...20).write(to: certificates.path, as: "leaf")
        let summary = try #require(policy.poll().renewed)
        #expect(summary.contains("CN=machine1") && !summary.contains("ca.pem"))
        #expect(policy.poll() == .unchanged)
        #expect(policy.metrics.certificateExpires != expires)

        // The certificate has been written, but not yet its key.
        let next = try authority.issue("machine2")
        try certificates.write(next.certificate, "leaf.pem")
        #expect(policy.poll() == .unchanged)
        let half = try #require(policy.poll().failure)
        #expect(half.contains("leaf-key.pem") && half.contains("CN=machine2"), "\(half)")
        #expect(policy.poll() == .unchanged)
        #expect(policy.canListen)
        try certificates.write(next.key, "leaf-key.pem")
        #expect(policy.poll().renewed?.contains("CN=machine2") == true)
        try certificates.write("half", "ca.pem")
        #expect(policy.poll() == .unchanged)
        #expect(policy.poll().failure?.contains("ca.pem") == true)
        // A forced reload reports the error again and reloads the valid files.
        let forced = policy.reload()
        #expect(
            forced.failure?.contains("ca.pem") == true && forced.renewed?.contains("CN=machine2") == true, "\(forced)")
        #expect(policy.metrics.renewals == 3 && policy.metrics.failures == 3)
    }

    @Test("An expired certificate does not replace a valid one")
    func expiredCertificateDoesNotReplaceValidOne() throws {
        let policy = try TLSPolicy(certificates.settings)
        try authority.issue("late", days: -5 ... -1).write(to: certificates.path, as: "leaf")
        #expect(policy.poll() == .unchanged)
        #expect(policy.poll().failure?.contains("CN=late has expired") == true)
        #expect(policy.validityWarnings().isEmpty)
    }

    @Test("The key pair, the CA file and the CRL are reloaded independently")
    func filesReloadIndependently() throws {
        var settings = certificates.settings
        settings.revocationFile = certificates.path + "/crl.pem"
        try certificates.write(authority.revocations([]), "crl.pem")
        let policy = try TLSPolicy(settings)
        let expires = policy.metrics.caExpires
        let next = try TestAuthority("Next CA", days: -1...3)
        let mallory = try next.issue("mallory")
        try authority.issue("late", days: -5 ... -1).write(to: certificates.path, as: "leaf")
        try certificates.write(next.certificate, "ca.pem")
        try certificates.write(next.revocations([mallory]), "crl.pem")
        let first = policy.poll()
        #expect(
            first.renewed?.contains("ca.pem") == true && first.renewed?.contains("crl.pem") == true
                && first.failure == nil,
            "\(first)")
        #expect(policy.metrics.caExpires != expires)
        let certificate = try #require(try NIOSSLCertificate.fromPEMBytes(Array(mallory.certificate.utf8)).first)
        guard case .rejected(let reason) = policy.checkAdmission(certificate, from: nil), reason.contains("revoked")
        else {
            Issue.record("a revoked certificate was admitted")
            return
        }
        let second = policy.poll()
        #expect(second.renewed == nil && second.failure?.contains("CN=late has expired") == true, "\(second)")
        #expect(policy.poll() == .unchanged)

        try certificates.write("half", "ca.pem")
        try authority.issue("machine1").write(to: certificates.path, as: "leaf")
        let third = policy.poll()
        #expect(
            third.renewed?.contains("CN=machine1") == true && third.renewed?.contains("ca.pem") == false
                && third.failure == nil,
            "\(third)")
        #expect(policy.poll().failure?.contains("ca.pem") == true)
    }

    @Test("The current CRL is verified again when the CAs change")
    func crlIsVerifiedAgainstNewCAs() throws {
        var settings = certificates.settings
        settings.revocationFile = certificates.path + "/crl.pem"
        try certificates.write(authority.revocations([]), "crl.pem")
        let policy = try TLSPolicy(settings)
        // A CA with the same name and a different key.
        try certificates.write(TestAuthority().certificate, "ca.pem")
        let outcome = policy.poll()
        #expect(
            outcome.renewed?.contains("ca.pem") == true
                && outcome.failure?.contains("crl.pem: the signature does not match") == true, "\(outcome)")
        #expect(policy.poll() == .unchanged)
    }

    @Test("A self-signed certificate is generated once and then reused")
    func autoCertificateIsGeneratedOnce() throws {
        let directory = certificates.path + "/data/fixtures/client"
        let paths = try AutoCertificate.ensure(in: directory, hosts: ["127.0.0.1", "localhost", "::1"], years: 1)
        let generated = try String(contentsOfFile: paths.certificate, encoding: .utf8)
        #expect(try AutoCertificate.ensure(in: directory, hosts: ["127.0.0.1"], years: 1) == paths)
        #expect(try String(contentsOfFile: paths.certificate, encoding: .utf8) == generated)
        #expect(paths.certificate == directory + "/cert.pem" && paths.key == directory + "/key.pem")
        let mode = try FileManager.default.attributesOfItem(atPath: paths.key)[.posixPermissions] as? Int
        #expect(mode == 0o600)
        var settings = TLSSettings()
        settings.certificateFile = paths.certificate
        settings.keyFile = paths.key
        let policy = try TLSPolicy(settings)
        #expect(policy.canListen)
        let expires = try #require(policy.metrics.certificateExpires)
        #expect(abs(Double(expires) - Date().timeIntervalSince1970 - 365 * 86_400) < 600)
    }
}
