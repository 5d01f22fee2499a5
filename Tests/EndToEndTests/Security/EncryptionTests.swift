import Foundation
import TestCertificates
import Testing

/// A real server with TLS, tested with standard clients.
@Suite("Encryption", .blocking, .enabled(if: Program.isInstalled("curl"), "needs curl"))
struct EncryptionTests {
    private let testDir: TestDirectory
    private let authority: TestAuthority

    init() throws {
        testDir = try TestDirectory()
        authority = try TestAuthority()
    }

    private func member(_ name: String = "a", requiresCertificate: Bool = true, flags: [String] = []) throws
        -> EncryptedMember
    {
        let member = try EncryptedMember(name, in: testDir)
        try member.trust(authority)
        try member.certify(by: authority)
        member.flags = member.tlsFlags(requiresCertificate: requiresCertificate) + member.tlsFlags("peer-") + flags
        return member
    }

    @Test(
        "The client port serves HTTP/2 by ALPN and with prior knowledge, and the peer port does not offer it",
        .enabled(if: (try? Run("curl", ["--version"]))?.text.contains("HTTP2") ?? false, "needs curl with HTTP/2"))
    func clientPortServesPlainRequestsOverHTTP2() throws {
        let member = try member()
        try member.start()
        let version = ["-w", " version %{http_version}"]
        let put = try member.curl("/v2/keys/k", ["--http2", "-XPUT", "-d", "value=1"] + version).text
        #expect(put.contains("\"action\":\"set\"") && put.hasSuffix(" version 2"), "\(put)")
        #expect(try member.curl("/v2/keys/k?wait=true&waitIndex=1", ["--http2"]).text.contains("\"action\":\"set\""))
        #expect(try member.curl("/health", ["--http1.1"] + version).text.hasSuffix(" version 1.1"))
        let identity = [
            "--cert", member.certificates + "/member.pem", "--key", member.certificates + "/member-key.pem",
        ]
        let peer = try Run(
            "curl", ["-sSk", "-m", "20", "--http2"] + identity + version + [member.peerURL + "/version"]
        ).text
        #expect(peer.hasSuffix(" version 1.1"), "\(peer)")

        let server = try Server(testDir("plaintext"))
        for (path, body, expected) in [
            ("/health", [], "\"health\":\"true\""), ("/v3/kv/put", ["-d", #"{"key":"aw=="}"#], "revision"),
        ] {
            let url = "http://127.0.0.1:\(server.port)" + path
            let text = try Run("curl", ["-sS", "-m", "20", "--http2-prior-knowledge", url] + body + version).text
            #expect(text.contains(expected) && text.hasSuffix(" version 2"), "\(text)")
        }
    }

    @Test("curl, etcdctl and etclitectl are served only with a client certificate")
    func clientsAreServedOnlyWithCertificate() throws {
        let member = try member()
        try member.start()
        #expect(try member.curl("/v2/keys/k", ["-XPUT", "-d", "value=1"]).text.contains("\"action\":\"set\""))
        // With HTTP/2, curl may report a failed write before it reads the alert.
        let none = try member.curl("/version", ["--http1.1"], as: nil)
        #expect(!none.succeeded && none.text.contains("alert"), "\(none.text)")
        try member.awaitLog("tls: client didn't provide a certificate")
        #expect(eventually { member.log.contains("rejected connection from \"127.0.0.1:") })
        #expect(eventually { member.log.contains("serving client requests on 127.0.0.1:\(member.port)") })
        let plaintext = try Run("curl", ["-sS", "-m", "10", "http://127.0.0.1:\(member.port)/version"])
        #expect(!plaintext.succeeded && plaintext.text.contains("Empty reply from server"), "\(plaintext.text)")

        let files = ["cert-file": "member.pem", "key-file": "member-key.pem", "ca-file": "ca.pem"].mapValues {
            "\(member.certificates)/\($0)"
        }
        let flags = files.flatMap { ["--" + $0.key, $0.value] }
        let variables = Dictionary(
            uniqueKeysWithValues: files.map {
                ("ETCDCTL_" + $0.key.uppercased().split(separator: "-").joined(separator: "_"), $0.value)
            })
        for client in [Program.client] + (Program.isInstalled("etcdctl") ? ["etcdctl"] : []) {
            let environment = ["ETCDCTL_API": "2"]
            // The default timeouts of 2 s and 5 s can expire on a busy host.
            let endpoints = ["--endpoints", member.url, "--timeout", "20s", "--total-timeout", "20s"]
            #expect(
                try Run(client, flags + endpoints + ["set", "/c", client], environment: environment).text == client
                    + "\n")
            #expect(
                try Run(client, endpoints + ["get", "/c"], environment: environment.merging(variables) { $1 }).text
                    == client
                    + "\n")
            let health = try Run(client, flags + endpoints + ["cluster-health"], environment: environment)
            #expect(health.text.contains("cluster is healthy"), "\(client): \(health.text)")
            let untrusting = try Run(client, endpoints + ["get", "/c"], environment: environment)
            #expect(
                untrusting.termination == .exit(4)
                    && untrusting.text.contains("x509: certificate signed by unknown authority"),
                "\(client): \(untrusting.text)")
            let bare = try Run(
                client, ["--ca-file", "\(member.certificates)/ca.pem"] + endpoints + ["get", "/c"],
                environment: environment)
            #expect(!bare.succeeded && bare.text.contains("remote error: tls: "), "\(client): \(bare.text)")
            if client == Program.client {
                let directory = try Run(client, flags + endpoints + ["backup", "--backup-dir", testDir("backup.etcd")])
                #expect(directory.succeeded, "\(directory.text)")
            }
            let missing = try Run(
                client, ["--ca-file", "/nonexist.pem"] + endpoints + ["ls"], environment: environment)
            #expect(
                missing.termination == .exit(1)
                    && missing.text.contains("open /nonexist.pem: no such file or directory"),
                "\(client): \(missing.text)")
        }

        let backup = try Program.etcliteutl(
            "backup", "--endpoints", member.url, "--cacert", "\(member.certificates)/ca.pem", "--cert",
            "\(member.certificates)/member.pem",
            "--key", "\(member.certificates)/member-key.pem", testDir("backup.db"))
        #expect(backup.succeeded, "\(backup.text)")

        let metrics = try member.curl("/metrics").text
        func days(_ port: String, _ kind: String) -> Double? {
            let name = "etclite_tls_days_until_expiry{port=\"\(port)\",kind=\"\(kind)\"} "
            return metrics.split(separator: "\n").first { $0.hasPrefix(name) }.flatMap {
                Double($0.dropFirst(name.count))
            }
        }
        // Expiry has a resolution of one second, so a certificate issued in the current second still has its full
        // lifetime.
        #expect(try (9.9...10).contains(#require(days("client", "certificate"))), "\(metrics)")
        #expect(try (29.9...30).contains(#require(days("peer", "authority"))), "\(metrics)")
        try member.stop()
    }

    @Test("An unusable TLS file fails start-up with a one-line error before any data is written")
    func unusableTLSFileFailsStartup() throws {
        func startupError(_ change: (EncryptedMember) throws -> Void) throws -> String {
            let member = try member("b\(Files.names(testDir.path).count)")
            try change(member)
            try member.spawn()
            #expect(member.child?.wait(seconds: 20) == .exit(1))
            #expect(!Files.exists(member.directory), "\(member.log)")
            return String(member.log.split(separator: "\n").last ?? "")
        }
        #expect(
            try startupError { Files.remove($0.certificates + "/member.pem") }.contains(
                "/member.pem: no such file or directory. ")
        )
        #expect(
            try startupError { Files.remove($0.certificates + "/ca.pem") }.contains(
                "/ca.pem: no such file or directory. "))
        let mismatch = try startupError { member in
            try authority.issue("other").key.write(
                toFile: member.certificates + "/member-key.pem", atomically: true, encoding: .utf8)
        }
        #expect(
            mismatch.contains("member-key.pem does not match the certificate CN=b") && mismatch.contains("member.pem"),
            "\(mismatch)")
        #expect(
            try startupError { try Files.write(Array("x".utf8), to: $0.certificates + "/member-key.pem") }.contains(
                "member-key.pem contains no readable private key"))
        #expect(
            try startupError { $0.flags += ["--client-crl-file", $0.certificates + "/member.pem"] }.contains(
                "member.pem is not a certificate revocation list"))
    }

    @Test("An expired certificate is logged with its file, subject and date, and can be replaced at run time")
    func expiredCertificateIsLoggedAndReplacedAtRuntime() throws {
        let member = try member(requiresCertificate: false)
        try authority.issue("old", hosts: ["127.0.0.1"], days: -5 ... -1).write(to: member.certificates, as: "member")
        try member.start()
        try member.awaitLog("member.pem: certificate CN=old has expired: it was valid until 20")
        #expect(try !member.curl("/version", as: nil).succeeded)
        try Files.write(Array("x".utf8), to: member.certificates + "/member.pem")
        try member.awaitLog(
            "new client certificates cannot be used, the old ones are kept: \(member.certificates)/member.pem contains no certificate"
        )
        try member.certify(by: authority)
        try member.awaitLog("new client certificates are used for new connections: certificate CN=a")
        #expect(try member.curl("/version", as: nil).succeeded)
        // SIGHUP reloads the files even if they have not changed.
        member.child?.send(SIGHUP)
        let isReloaded = eventually {
            member.log.split(separator: "\n").count { $0.contains("new client certificates are used") } == 2
        }
        #expect(isReloaded, "\(member.log)")
        try member.stop()
    }

    @Test("A client with a revoked certificate is rejected")
    func revokedClientCertificateIsRejected() throws {
        let member = try member()
        let alice = try authority.issue("alice")
        let mallory = try authority.issue("mallory")
        try alice.write(to: member.certificates, as: "alice")
        try mallory.write(to: member.certificates, as: "mallory")
        let list = member.certificates + "/crl.pem"
        try authority.revocations([]).write(toFile: list, atomically: true, encoding: .utf8)
        member.flags += ["--client-crl-file", list]
        try member.start()
        #expect(try member.curl("/version", as: "mallory").succeeded)
        try authority.revocations([mallory]).write(toFile: list, atomically: true, encoding: .utf8)
        try member.awaitLog("revocation list \(list)")
        #expect(try !member.curl("/version", as: "mallory").succeeded)
        #expect(try member.curl("/version", as: "alice").succeeded)
        try member.awaitLog("certificate CN=mallory with serial number ")
        try member.stop()
    }

    @Test("With --client-cert-auth, the common name is the user unless a password is sent")
    func commonNameIdentifiesV2User() throws {
        let member = try member()
        for name in ["root", "alice", "nobody"] { try authority.issue(name).write(to: member.certificates, as: name) }
        try member.start()
        func put(_ path: String, _ json: String, as name: String = "root", _ more: [String] = []) throws -> String {
            try member.curl(
                path, ["-XPUT", "-H", "Content-Type: application/json", "-d", json, "-w", " %{http_code}"] + more,
                as: name
            ).text
        }
        #expect(try put("/v2/auth/users/root", #"{"user":"root","password":"r"}"#).hasSuffix(" 201"))
        #expect(
            try put(
                "/v2/auth/roles/app", #"{"role":"app","permissions":{"kv":{"read":["/app/*"],"write":["/app/*"]}}}"#
            )
            .hasSuffix(" 201"))
        #expect(try put("/v2/auth/users/alice", #"{"user":"alice","password":"a","roles":["app"]}"#).contains(" 20"))
        #expect(try put("/v2/auth/roles/guest", #"{"role":"guest"}"#).hasSuffix(" 201"))
        #expect(try put("/v2/auth/enable", "").hasSuffix(" 200"))

        func status(_ path: String, as name: String, _ more: [String] = []) throws -> String {
            try member.curl(path, ["-o", "/dev/null", "-w", "%{http_code}"] + more, as: name).text
        }
        let write = ["-XPUT", "-d", "value=1"]
        #expect(try status("/v2/keys/app/a", as: "alice", write) == "201")
        #expect(try status("/v2/keys/other", as: "alice", write) == "401")
        #expect(try status("/v2/keys/other", as: "root", write) == "201")
        #expect(try status("/v2/keys/app/a", as: "nobody") == "401")
        #expect(try status("/v2/auth/users", as: "root") == "200")
        #expect(try status("/v2/auth/users", as: "alice") == "401")
        // A password takes precedence over the certificate, even if it is wrong.
        #expect(try status("/v2/auth/users", as: "alice", ["-u", "root:r"]) == "200")
        #expect(try status("/v2/auth/users", as: "root", ["-u", "root:wrong"]) == "401")
        try member.stop()
        let log = try Program.etcliteutl("log", member.directory, "--by", "alice")
        #expect(log.text.contains("alice@127.0.0.1:"), "\(log.text)")
    }

    @Test("The common name is also the v3 user over JSON, except for requests that may be cross-site or forwarded")
    func commonNameIdentifiesJSONUserUnlessRequestMayBeForged() throws {
        let member = try member()
        try authority.issue("root").write(to: member.certificates, as: "root")
        try member.start()
        let files = ["cacert": "ca.pem", "cert": "root.pem", "key": "root-key.pem"].flatMap {
            ["--" + $0.key, "\(member.certificates)/\($0.value)"]
        }
        for words in [
            ["user", "add", "root:r"], ["user", "grant-role", "root", "root"], ["auth", "enable"], ["put", "k", "1"],
            ["user", "list"],
        ] {
            let connection = ["--endpoints", member.url, "--dial-timeout=30s", "--command-timeout=30s"]
            let run = try Run(Program.client, files + connection + words, environment: ["ETCDCTL_API": "3"])
            #expect(run.succeeded, "\(words): \(run.text)")
        }
        let requestFlags = ["-H", "Content-Type: application/json", "-d", #"{"key":"aw=="}"#]
        #expect(try member.curl("/v3/kv/range", requestFlags, as: "root").text.contains(#""count":"1""#))
        for field in ["Content-Type: text/plain", "Origin: https://other.example", "X-Forwarded-For: 192.0.2.1"] {
            let text = try member.curl(
                "/v3/kv/range",
                ["-H", field] + (field.hasPrefix("Content") ? Array(requestFlags.dropFirst(2)) : requestFlags),
                as: "root"
            ).text
            #expect(text.contains("etcdserver: user name is empty"), "\(field): \(text)")
        }
        // A gRPC message that asks for the key `k`.
        try Data([0, 0, 0, 0, 3, 0x0A, 1, 0x6B]).write(to: URL(fileURLWithPath: testDir("range")))
        let call = [
            "--http2", "-D", "-", "-H", "Content-Type: application/grpc", "--data-binary", "@" + testDir("range"),
        ]
        for (field, status) in [("Sec-Fetch-Site: none", 0), ("Sec-Fetch-Site: cross-site", 3), ("Origin: a", 3)] {
            let text = try member.curl("/etcdserverpb.KV/Range", call + ["-H", field, "-o", "/dev/null"], as: "root")
                .text
            #expect(text.contains("grpc-status: \(status)"), "\(field): \(text)")
        }
    }

    @Test(
        "Over gRPC, the common name in etcdctl's certificate is the user, with exactly that user's permissions",
        .enabled(if: Program.isInstalled("etcdctl"), "needs etcdctl"))
    func commonNameIdentifiesGRPCUser() throws {
        let member = try member()
        for name in ["root", "alice", "nobody"] { try authority.issue(name).write(to: member.certificates, as: name) }
        try member.start()
        func etcdctl(as name: String, _ line: String) throws -> Run {
            let flags = [
                "--endpoints=\(member.url)", "--dial-timeout=30s", "--command-timeout=30s",
                "--cacert=\(member.certificates)/ca.pem",
                "--cert=\(member.certificates)/\(name).pem", "--key=\(member.certificates)/\(name)-key.pem",
            ]
            let words = line.split(separator: " ").map { String($0) }
            return try Run("etcdctl", flags + words, environment: ["ETCDCTL_API": "3"])
        }
        for line in [
            "user add root:r", "user grant-role root root", "user add alice --no-password", "role add app",
            "role grant-permission app readwrite /app/ --prefix", "user grant-role alice app", "auth enable",
            "put /other 1",
        ] {
            let run = try etcdctl(as: "root", line)
            try #require(run.succeeded, "\(line): \(run.text)")
        }
        // A password takes precedence over the certificate.
        for line in ["put /app/a 1", "--user root:r put /other 2"] {
            let run = try etcdctl(as: "alice", line)
            #expect(run.succeeded, "\(line): \(run.text)")
        }
        for (name, line) in [("alice", "put /other 3"), ("alice", "user list"), ("nobody", "get /app/a")] {
            let run = try etcdctl(as: name, line)
            #expect(
                !run.succeeded && run.text.contains("etcdserver: permission denied"), "\(name), \(line): \(run.text)")
        }
        try member.stop()
    }

    @Test("A trusted CA without --client-cert-auth requires certificates, but they do not identify a user")
    func trustedCAAloneRequiresCertificateButIdentifiesNoUser() throws {
        let member = try member()
        member.flags.removeAll { $0 == "--client-cert-auth" }
        try authority.issue("root").write(to: member.certificates, as: "root")
        try member.start()
        #expect(try !member.curl("/version", as: nil).succeeded)
        #expect(
            try member.curl("/v2/auth/users/root", ["-XPUT", "-d", #"{"user":"root","password":"r"}"#], as: "root")
                .succeeded)
        #expect(try member.curl("/v2/auth/enable", ["-XPUT"], as: "root", in: nil).succeeded)
        #expect(try member.curl("/v2/auth/users", ["-o", "/dev/null", "-w", "%{http_code}"], as: "root").text == "401")
        try member.stop()
    }

    @Test("A member generates a self-signed certificate and reuses it after a restart")
    func autoTLSCertificateIsReusedAfterRestart() throws {
        let member = try EncryptedMember("a", in: testDir, flags: ["--auto-tls", "--peer-auto-tls"])
        try member.start()
        let version = ["-sSk", "-m", "20", member.url + "/version"]
        #expect(try Run("curl", version).text.contains("etcdserver"))
        for kind in ["client", "peer"] {
            #expect(Files.names("\(member.directory)/fixtures/\(kind)") == ["cert.pem", "key.pem"])
        }
        let generated = try Files.read(member.directory + "/fixtures/client/cert.pem")
        try member.stop()
        try member.start()
        #expect(try Files.read(member.directory + "/fixtures/client/cert.pem") == generated)
        let trusting = try Run(
            "curl",
            ["-sS", "-m", "20", "--cacert", member.directory + "/fixtures/client/cert.pem", member.url + "/version"])
        #expect(trusting.text.contains("etcdserver"), "\(trusting.text)")
        try member.stop()
    }

    @Test("One port serves both HTTP and HTTPS, and Unix sockets work with and without TLS")
    func sharedPortAndUnixSocketsServeBothSchemes() throws {
        let member = try member(requiresCertificate: false)
        let plainSocket = testDir("clear.sock")
        let tlsSocket = testDir("sealed.sock")
        member.flags += [
            "--listen-client-urls",
            "\(member.url),http://127.0.0.1:\(member.port),unix://\(plainSocket),unixs://\(tlsSocket)",
        ]
        try member.start()
        #expect(try member.curl("/version", as: nil).text.contains("etcdserver"))
        #expect(try Run("curl", ["-sS", "http://127.0.0.1:\(member.port)/version"]).text.contains("etcdserver"))
        #expect(
            try Run("curl", ["-sS", "--unix-socket", plainSocket, "http://localhost/version"]).text.contains(
                "etcdserver"))
        let files = ["--cacert", member.certificates + "/ca.pem"]
        #expect(
            try Run("curl", ["-sS", "--unix-socket", tlsSocket] + files + ["https://localhost/version"]).text.contains(
                "etcdserver"))
        #expect(try !Run("curl", ["-sS", "--unix-socket", tlsSocket, "http://localhost/version"]).succeeded)
        for (endpoint, more) in [
            ("unix://" + plainSocket, []), ("unixs://" + tlsSocket, ["--ca-file", member.certificates + "/ca.pem"]),
        ] {
            let run = try Run(Program.client, ["--no-sync", "--endpoints", endpoint] + more + ["set", "/s", endpoint])
            #expect(run.text == endpoint + "\n")
        }
        try member.stop()
        #expect(!Files.exists(plainSocket) && !Files.exists(tlsSocket))
    }

    @Test("A thousand unfinished handshakes use little memory and do not block other clients")
    func unfinishedHandshakesUseBoundedMemory() throws {
        try Program.skipUnlessMemoryIsMeasurable()
        let member = try member(requiresCertificate: false)
        try member.start()
        func resident() throws -> Int {
            let line = try member.curl("/metrics", as: nil).text.split(separator: "\n").first {
                $0.hasPrefix("process_resident_memory_bytes ")
            }
            return line.flatMap { Int($0.split(separator: " ")[1]) } ?? 0
        }
        let before = try resident()
        // The start of a TLS record with a ClientHello that is never completed.
        let start: [UInt8] = [22, 3, 1, 2, 0, 1, 0, 1, 252, 3, 3]
        var silent: [Socket] = []
        for _ in 0..<1000 {
            let socket = try Socket(connectingTo: member.port)
            try socket.send(start)
            silent.append(socket)
        }
        for _ in 0..<5 { #expect(try member.curl("/v2/keys/k", ["-XPUT", "-d", "value=1"], as: nil).succeeded) }
        let grown = try resident() - before
        #expect(grown < 100 << 20, "\(grown) bytes")
        let metrics = try member.curl("/metrics", as: nil).text
        #expect(metrics.contains("etclite_client_handshakes_in_progress "))
        #expect(
            try eventually(within: 40, pause: 0.25) {
                try member.curl("/metrics", as: nil).text.contains("etclite_client_connections 1\n")
            })
        withExtendedLifetime(silent) {}
        try member.stop()
    }
}
