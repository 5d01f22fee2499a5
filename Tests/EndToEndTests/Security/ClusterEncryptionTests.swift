import Foundation
import HTTPTransport
import NIOPosix
import Synchronization
import TLS
import TestCertificates
import TestSupport
import Testing

/// Peer connections over TLS.
@Suite("Encryption between members", .blocking)
struct ClusterEncryptionTests {
    private let testDir: TestDirectory
    private let authority: TestAuthority

    init() throws {
        testDir = try TestDirectory()
        authority = try TestAuthority()
    }

    private func cluster(_ flags: [String] = [], isAutomatic: Bool = false) throws -> [EncryptedMember] {
        let members = try ["a", "b", "c"].map { name in
            let member = try EncryptedMember(name, in: testDir)
            try member.trust(authority)
            try member.certify(by: authority)
            member.flags =
                isAutomatic ? ["--auto-tls", "--peer-auto-tls"] : member.tlsFlags() + member.tlsFlags("peer-") + flags
            return member
        }
        for member in members {
            member.initialCluster = members.map { "\($0.name)=\($0.peerURL)" }.joined(separator: ",")
        }
        return members
    }

    private func start(_ members: [EncryptedMember]) throws {
        for member in members { try member.spawn() }
        for member in members { try member.awaitReady() }
    }

    @Test("Three members with self-signed certificates form a cluster")
    func clusterWorksWithAutoTLS() throws {
        let members = try cluster(isAutomatic: true)
        try start(members)
        #expect(
            try Run("curl", ["-sSk", "-m", "20", "-XPUT", "-d", "value=1", members[0].url + "/v2/keys/k"]).text
                .contains(
                    "\"set\""))
        #expect(
            try Run("curl", ["-sSk", "-m", "20", members[2].url + "/v2/keys/k?quorum=true"]).text.contains(
                "\"value\":\"1\""))
        for member in members { try member.stop() }
    }

    @Test func peerTLSIsTurnedOnAndOffOneMemberAtATime() throws {
        try authority.issue("peer", hosts: ["127.0.0.1"]).write(to: testDir("."), as: "peer")
        try Files.write(Array(authority.certificate.utf8), to: testDir("ca.pem"))
        let tls = [
            "--peer-cert-file", testDir("peer.pem"), "--peer-key-file", testDir("peer-key.pem"),
            "--peer-trusted-ca-file", testDir("ca.pem"), "--peer-client-cert-auth",
        ]
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir)
        try cluster.start()
        for isEncrypted in [true, false] {
            for member in cluster.members {
                let url = isEncrypted ? member.peerURL.replacing("http:", with: "https:") : member.peerURL
                let words = [
                    "--endpoints=127.0.0.1:\(member.port)", "member", "update", try member.id(), "--peer-urls", url,
                ]
                try #require(try eventually { try Run(Program.client, words).succeeded })
                _ = try member.stop()
                member.flags =
                    ["--listen-peer-urls", url, "--initial-advertise-peer-urls", url] + (isEncrypted ? tls : [])
                try member.start()
                for other in cluster.members {
                    try #require(eventually { (try? other.client().put("/url", url).isSuccess) == true }, "\(url)")
                }
            }
        }
    }

    @Test("A peer whose certificate has the wrong common name, address or CA is rejected")
    func peerWithWrongNameAddressOrCAIsRejected() throws {
        let members = try cluster(["--peer-cert-allowed-cn", "a"])
        for member in members {
            try authority.issue("a", hosts: ["127.0.0.1"]).write(to: member.certificates, as: "member")
        }
        try authority.issue("c", hosts: ["127.0.0.1"]).write(to: members[2].certificates, as: "member")
        for member in members { try member.spawn() }
        try members[0].awaitReady()
        try members[0].awaitLog("CN=c does not have the common name a")
        #expect(!members[2].log.contains("ready to serve"))
        // A certificate that does not cover the peer's address.
        try authority.issue("a", hosts: ["192.0.2.1"]).write(to: members[2].certificates, as: "member")
        try members[0].awaitLog("tls: certificate CN=a is not valid for 127.0.0.1")
        #expect(!members[2].log.contains("ready to serve"))
        // A certificate from an unknown CA.
        try TestAuthority("Other CA").issue("a", hosts: ["127.0.0.1"]).write(to: members[2].certificates, as: "member")
        try members[0].awaitLog("x509: certificate signed by unknown authority")
        #expect(!members[2].log.contains("ready to serve"))
        try authority.issue("a", hosts: ["127.0.0.1"]).write(to: members[2].certificates, as: "member")
        try members[2].awaitReady()
        for member in members { try member.stop() }
    }

    @Test("A member without TLS cannot join a TLS cluster, and logs the reason")
    func plaintextMemberCannotJoinTLSCluster() throws {
        let members = try cluster()
        try members[0].spawn()
        try members[1].spawn()
        for member in members.dropLast() { try member.awaitReady() }
        let plain = "http://127.0.0.1:\(members[2].peerPort)"
        let all = members.dropLast().map { "\($0.name)=http\($0.peerURL.dropFirst(5))" } + ["c=\(plain)"]
        let child = try Child(
            Program.server,
            [
                "--name", "c", "--data-dir", testDir("clear"), "--listen-client-urls",
                "http://127.0.0.1:\(members[2].port)",
                "--advertise-client-urls", "http://127.0.0.1:\(members[2].port)", "--listen-peer-urls", plain,
                "--initial-advertise-peer-urls",
                plain, "--initial-cluster", all.joined(separator: ","), "--initial-cluster-state", "existing",
            ], output: testDir("clear.log"))
        #expect(child.wait(seconds: 60) == .exit(1))
        #expect(
            child.text.contains("could not get cluster response from http://127.0.0.1:\(members[0].peerPort)"),
            "\(child.text)")
        for member in members.dropLast() { try member.stop() }
    }

    /// Replaces the CA of all three members in three steps: trust both CAs, issue new certificates, then stop trusting
    /// the old CA. Meanwhile clients open a new connection for every request.
    @Test("No request fails while the CA is rotated under load")
    func caRotationUnderLoadFailsNoRequest() throws {
        let members = try cluster()
        try start(members)
        let client = testDir("client")
        try FileManager.default.createDirectory(atPath: client, withIntermediateDirectories: true)
        try authority.certificate.write(toFile: client + "/ca.pem", atomically: true, encoding: .utf8)
        try authority.issue("client").write(to: client, as: "client")
        var settings = TLSSettings()
        settings.trustedCAFile = client + "/ca.pem"
        settings.certificateFile = client + "/client.pem"
        settings.keyFile = client + "/client-key.pem"
        let load = TLSLoad(members.map(\.url), try TLSPolicy(settings))
        try load.awaitMore(50)

        let next = try TestAuthority("Next CA")
        func applyToEachMember(_ step: String, _ change: (EncryptedMember) throws -> Void) throws {
            for member in members {
                let reloadsBefore = member.log.split(separator: "\n").count {
                    $0.contains("peer certificates are used for new connections")
                }
                try change(member)
                let isReloaded = eventually(within: 20) {
                    member.log.split(separator: "\n").count {
                        $0.contains("peer certificates are used for new connections")
                    }
                        > reloadsBefore
                }
                #expect(isReloaded, "\(step) of \(member.name): \(member.log)")
                try load.awaitMore(20)
            }
        }
        try applyToEachMember("both authorities") { try $0.trust(authority, next) }
        try (authority.certificate + next.certificate).write(
            toFile: client + "/ca.pem", atomically: true, encoding: .utf8)
        try load.reloadCertificates()
        try applyToEachMember("a new certificate") { try $0.certify(by: next) }
        try next.issue("client").write(to: client, as: "client")
        try load.reloadCertificates()
        try applyToEachMember("only the new authority") { try $0.trust(next) }
        try next.certificate.write(toFile: client + "/ca.pem", atomically: true, encoding: .utf8)
        try load.reloadCertificates()
        try load.awaitMore(50)
        let (count, failures) = load.stop()
        #expect(failures.isEmpty, "\(failures.count) of \(count): \(failures.prefix(3))")

        // Members reconnect with the new certificates, and certificates of the old CA are rejected.
        try members[1].stop()
        try members[1].start()
        try members[0].awaitLog("became active")
        #expect(try members[1].curl("/v2/keys/load?quorum=true").text.contains("\"dir\":true"))
        try authority.issue("old").write(to: members[0].certificates, as: "old")
        #expect(try !members[0].curl("/version", as: "old").succeeded)
        for member in members { try member.stop() }
    }
}

/// Alternates writes and reads across all members, with a new connection for each request.
private final class TLSLoad: Sendable {
    private struct State {
        var count = 0
        var failures: [String] = []
        var isStopping = false
    }

    private let state = Mutex(State())
    private let policy: TLSPolicy
    private let done = DispatchGroup()

    init(_ urls: [String], _ policy: TLSPolicy) {
        self.policy = policy
        let client = HTTPTransport.HTTPClient(eventLoop: MultiThreadedEventLoopGroup.singleton.next(), tls: policy)
        for worker in 0..<2 {
            done.enter()
            Task {
                await self.work(worker, urls, client)
                self.done.leave()
            }
        }
    }

    private func work(_ worker: Int, _ urls: [String], _ client: HTTPTransport.HTTPClient) async {
        var number = worker
        let deadlines = HTTPClientDeadlines(connect: .seconds(10), head: .seconds(10), total: .seconds(10))
        while !state.withLock({ $0.isStopping }) {
            number += 1
            do {
                let url = try HTTPURL(parsing: urls[number % urls.count]).with(target: "/v2/keys/load/\(worker)")
                var request = HTTPClientRequest(method: "GET", url: url, deadlines: deadlines)
                // Write through every member first: reads are local, and a member that lags would not find the key.
                if number % 2 == 0 || number <= worker + urls.count {
                    request.method = "PUT"
                    request.headers = ["Content-Type": "application/x-www-form-urlencoded"]
                    request.body = Array("value=\(number)".utf8)
                }
                let status = try await client.response(to: request).status
                state.withLock {
                    $0.count += 1
                    if status >= 300 { $0.failures.append("\(request.method) \(url.text): \(status)") }
                }
            } catch {
                state.withLock {
                    $0.count += 1
                    $0.failures.append("\(urls[number % urls.count]): \(error)")
                }
            }
            // Each handshake is costly, and the test mostly waits for the members to notice their new files.
            if !Soak.isEnabled { try? await Task.sleep(for: .milliseconds(100)) }
        }
    }

    func awaitMore(_ count: Int) throws {
        let before = state.withLock { $0.count }
        guard eventually(within: 60, { state.withLock { $0.count } >= before + count }) else {
            throw Failure("the load makes no progress")
        }
    }

    /// Reloads the client's certificate files.
    func reloadCertificates() throws {
        guard policy.reload().failure == nil else {
            throw Failure("the client's certificate files could not be reloaded")
        }
    }

    func stop() -> (Int, [String]) {
        state.withLock { $0.isStopping = true }
        done.wait()
        return state.withLock { ($0.count, $0.failures) }
    }
}
