import Foundation
import TestCertificates
import Testing

@Suite("Certificates that must not grant access", .blocking, .enabled(if: Program.isInstalled("curl"), "needs curl"))
struct CertificateTrustTests {
    private func member(in testDir: TestDirectory, _ authority: TestAuthority) throws -> EncryptedMember {
        let member = try EncryptedMember("a", in: testDir)
        try member.trust(authority)
        try member.certify(by: authority)
        member.flags = member.tlsFlags() + member.tlsFlags("peer-")
        return member
    }

    @Test(arguments: [false, true])
    func certificateBelowARevokedIntermediateIsRejectedOnBothPorts(isIntermediateTrusted: Bool) throws {
        let testDir = try TestDirectory()
        let root = try TestAuthority()
        let intermediate = try TestAuthority("Intermediate", parent: root)
        let member = try member(in: testDir, root)
        let leaf = try intermediate.issue("mallory")
        try leaf.write(to: member.certificates, as: "mallory")
        if isIntermediateTrusted {
            try member.trust(root, intermediate)
        } else {
            try Files.write(
                Array((leaf.certificate + intermediate.certificate).utf8), to: member.certificates + "/mallory.pem")
        }
        let list = member.certificates + "/crl.pem"
        try root.revocations([]).write(toFile: list, atomically: true, encoding: .utf8)
        member.flags += ["--client-crl-file", list, "--peer-crl-file", list]
        try member.start()
        func isServed(_ name: String) throws -> [Bool] {
            let files = ["--cacert", "ca.pem", "--cert", name + ".pem", "--key", name + "-key.pem"]
                .map { $0.hasSuffix(".pem") ? member.certificates + "/" + $0 : $0 }
            return try [member.url, member.peerURL].map {
                try Run("curl", ["-sSf", "-m", "20"] + files + [$0 + "/version"]).succeeded
            }
        }
        #expect(try isServed("mallory") == [true, true])
        try root.revocations([intermediate.pair]).write(toFile: list, atomically: true, encoding: .utf8)
        #expect(eventually(within: 20) { member.log.ranges(of: "revocation list \(list)").count == 2 }, "\(member.log)")
        #expect(try isServed("mallory") == [false, false])
        #expect(try isServed("member") == [true, true])
        try member.awaitLog("CN=Intermediate")
        try member.stop()
    }

    @Test func proxyCertificateGivesItsClientsNoV3Permissions() throws {
        let testDir = try TestDirectory()
        let authority = try TestAuthority()
        let member = try member(in: testDir, authority)
        try authority.issue("root").write(to: member.certificates, as: "root")
        try member.start()
        let json = ["-H", "Content-Type: application/json", "-d"]
        for (path, body) in [
            ("user/add", #"{"name":"root","password":"r"}"#), ("role/add", #"{"name":"root"}"#),
            ("user/grant", #"{"user":"root","role":"root"}"#), ("enable", "{}"),
        ] {
            #expect(try member.curl("/v3/auth/" + path, ["-f"] + json + [body], as: "root").succeeded, "\(path)")
        }
        let port = try Ports.free()
        let proxy = try Child(
            "env",
            [
                "-C", member.certificates, Program.server, "--proxy", "on", "--data-dir", testDir("proxy"),
                "--initial-cluster",
                member.initialCluster, "--listen-client-urls", "http://127.0.0.1:\(port),unix://socket:0",
                "--peer-cert-file",
                "root.pem",
                "--peer-key-file", "root-key.pem", "--peer-trusted-ca-file", "ca.pem",
            ], output: testDir("proxy.log"))
        guard eventually(within: Server.startSeconds, { proxy.text.contains("endpoints found") }) else {
            throw Failure(proxy.text)
        }
        for (path, arguments) in [("/v3/kv/range", json + [#"{"key":"YQ=="}"#]), ("/etclite/backup", [])] {
            let status = ["-o", "/dev/null", "-w", "%{http_code}"] + arguments
            #expect(try member.curl(path, status, as: "root").text == "200", "\(path)")
            for route in [[], ["--unix-socket", member.certificates + "/socket:0"]] {
                let code = try Run("curl", ["-sS", "-m", "20"] + route + status + ["http://127.0.0.1:\(port)" + path])
                    .text
                #expect(code.hasPrefix("4"), "\(path) \(route): \(code)")
            }
        }
        try member.stop()
    }
}
