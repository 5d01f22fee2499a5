import Foundation
import TestCertificates
import Testing

@Suite("Certificates as etcd judges them", .blocking)
struct CertificateShapeTests {
    private static let hasTools =
        Program.python.has("ssl") && (try? Run("openssl", ["version"]))?.text.hasPrefix("OpenSSL 3") == true

    /// `Clients/certificates.txt` is the script's output with etcd 3.5.30.
    @Test(.enabled(if: hasTools, "needs Python and OpenSSL 3"))
    func bothPortsAndTheClientAcceptTheSameChainsAndKeyFilesAsEtcd() throws {
        let testDir = try TestDirectory()
        let script = Repository.endToEndTests + "/Clients/certificates"
        let run = try Run(
            Program.python.path,
            [
                script + ".py", testDir.path, Program.server, Program.client, "\(try Ports.free())",
                "\(try Ports.free())",
            ],
            seconds: 600)
        let expected = String(decoding: try Files.read(script + ".txt"), as: UTF8.self).split(separator: "\n")
        let actual = run.text.split(separator: "\n")
        for (one, other) in zip(actual, expected) where one != other {
            Issue.record("actual   \(one)\nexpected \(other)")
        }
        #expect(run.succeeded && actual.count == expected.count, "\(run.text.suffix(2000))")
    }

    @Test(.enabled(if: Program.isInstalled("curl"), "needs curl"))
    func membersAndProxyDialWithTheirSeparateClientCertificates() throws {
        let testDir = try TestDirectory()
        let authority = try TestAuthority("Intermediate", parent: TestAuthority())
        let members = try ["a", "b"].map { try EncryptedMember($0, in: testDir) }
        for member in members {
            try member.trust(authority)
            try authority.issue(member.name, hosts: ["127.0.0.1"], isForClients: false).write(
                to: member.certificates, as: "member")
            try authority.issue("dialer", isForServers: false).write(to: member.certificates, as: "dialer")
            member.initialCluster = members.map { "\($0.name)=\($0.peerURL)" }.joined(separator: ",")
            member.flags = ["", "peer-"].flatMap { prefix in
                member.tlsFlags(prefix) + [
                    "--\(prefix)client-cert-file=\(member.certificates)/dialer.pem",
                    "--\(prefix)client-key-file=\(member.certificates)/dialer-key.pem",
                ]
            }
            try member.spawn()
        }
        for member in members { try member.awaitReady() }
        let url = "http://127.0.0.1:\(try Ports.free())"
        let dialFlags = members[0].flags.filter { $0 != "--client-cert-auth" }
        let proxyFlags = ["--proxy=on", "--data-dir", testDir("proxy"), "--listen-client-urls", url]
        let proxy = try Child(
            Program.server, proxyFlags + ["--initial-cluster", members[0].initialCluster] + dialFlags,
            output: testDir("proxy.log"))
        let isWritten = try eventually(within: 60) {
            try Run("curl", ["-sSf", "-m", "20", "-X", "PUT", url + "/v2/keys/k", "-d", "value=v"]).succeeded
        }
        #expect(isWritten, "\(proxy.text)")
    }

    @Test(.enabled(if: Program.isInstalled("curl"), "needs curl"))
    func anchorBelowARevokedAnchorIsNotTrusted() throws {
        let testDir = try TestDirectory()
        let root = try TestAuthority()
        let upper = try TestAuthority("Upper", parent: root)
        let lower = try TestAuthority("Lower", parent: upper)
        let member = try EncryptedMember("a", in: testDir)
        try member.trust(root, upper, lower)
        try member.certify(by: root)
        try lower.issue("mallory").write(to: member.certificates, as: "mallory")
        let list = member.certificates + "/crl.pem"
        try root.revocations([upper.pair]).write(toFile: list, atomically: true, encoding: .utf8)
        member.flags = member.tlsFlags() + member.tlsFlags("peer-") + ["--client-crl-file", list]
        try member.start()
        #expect(try ["member", "mallory"].map { try member.curl("/version", as: $0).succeeded } == [true, false])
    }

    @Test func withoutACAFileTheClientTrustsTheSystemStoreThatSSLCertFileNames() throws {
        let testDir = try TestDirectory()
        let authority = try TestAuthority()
        let member = try EncryptedMember("a", in: testDir)
        try member.trust(authority)
        try member.certify(by: authority)
        member.flags = member.tlsFlags(requiresCertificate: false) + member.tlsFlags("peer-")
        try member.start()
        let put = ["--endpoints", member.url, "--dial-timeout=30s", "--command-timeout=30s", "put", "k", "v"]
        let run = try Run(Program.client, put, environment: ["SSL_CERT_FILE": member.certificates + "/ca.pem"])
        #expect(run.succeeded, "\(run.text)")
    }
}
