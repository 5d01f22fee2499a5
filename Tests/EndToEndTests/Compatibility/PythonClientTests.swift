import Foundation
import TestCertificates
import Testing

/// Debian's python-etcd with client certificates and users. `Clients/python-etcd.txt` is its output against etcd
/// 3.4.23.
@Suite("python-etcd", .blocking, .enabled(if: Program.python.has("etcd"), "needs python3-etcd"))
struct PythonClientTests {
    private static let clients = Repository.endToEndTests + "/Clients/"

    @Test("A session over TLS with users produces the same output as with etcd", arguments: ["etclite", "etcd"])
    func sessionOutputMatchesEtcd(with server: String) throws {
        if server == "etcd", !Program.isEtcd34("etcd") { return }
        let testDir = try TestDirectory()
        let authority = try TestAuthority()
        let other = try TestAuthority("Another CA")
        let member = try EncryptedMember("m", in: testDir, program: server == "etcd" ? "etcd" : Program.server)
        try member.trust(authority)
        try member.certify(by: authority)
        try authority.issue("alice").write(to: member.certificates, as: "alice")
        try other.certificate.write(toFile: member.certificates + "/other.pem", atomically: true, encoding: .utf8)
        member.flags = member.tlsFlags() + member.tlsFlags("peer-") + (server == "etcd" ? ["--enable-v2"] : [])
        try member.start()
        let run = try Run(
            Program.python.path, [Self.clients + "python-etcd.py", "\(member.port)", member.certificates], seconds: 120)
        let expected = String(decoding: try Files.read(Self.clients + "python-etcd.txt"), as: UTF8.self)
        let actualLines = run.text.split(separator: "\n")
        let expectedLines = expected.split(separator: "\n")
        for (one, other) in zip(actualLines, expectedLines) where one != other {
            Issue.record("actual   \(one)\nexpected \(other)")
        }
        #expect(run.succeeded && actualLines.count == expectedLines.count, "\(run.text.suffix(2000))")
    }
}
