import Foundation
import TestCertificates
import Testing

@Suite(
    "Peers with DNS names", .blocking,
    .enabled(if: NetworkNamespace.unavailableReason == nil, "\(NetworkNamespace.unavailableReason ?? "")"))
struct PeerNameTests {
    /// Starts the first two members, whose ports are private to the namespace.
    private func expectMajority(of hosts: [String], records: [String], scheme: String = "http", flags: [String] = [])
        throws
    {
        let testDir = try TestDirectory()
        let network = try NetworkNamespace(addresses: ["10.77.0.1"], records: records, in: testDir)
        defer { withExtendedLifetime(network) {} }
        if hosts[0].hasPrefix("[") {
            _ = try network.run("ip", ["address", "add", "fe80::1/64", "dev", "lo", "nodad"])
        }
        let urls = hosts.enumerated().map { "\(scheme)://\($1):238\($0)" }
        let cluster = urls.enumerated().map { "m\($0)=\($1)" }.joined(separator: ",")
        let members = try (0..<2).map { number in
            let client = "http://127.0.0.1:237\(number)"
            return try network.spawn(
                Program.server,
                [
                    "--name", "m\(number)", "--data-dir", testDir("m\(number)"), "--initial-cluster", cluster,
                    "--initial-advertise-peer-urls", urls[number], "--listen-peer-urls",
                    "\(scheme)://0.0.0.0:238\(number)",
                    "--listen-client-urls", client, "--advertise-client-urls", client,
                ] + flags, output: testDir("m\(number).log"))
        }
        let isReady = eventually(within: 40) {
            members.allSatisfy { $0.text.contains("ready to serve client requests") }
        }
        #expect(isReady, "\(members[0].text)")
    }

    @Test func majorityFormsWhileTheThirdNameGetsNoAnswer() throws {
        try expectMajority(
            of: ["a.live.test", "b.live.test", "c.dead.test"],
            records: ["--address=/live.test/127.0.0.1", "--server=/dead.test/127.0.0.1#9"])
    }

    @Test func wildcardCertificateMatchesAnyPointerRecord() throws {
        let files = try TestDirectory()
        let authority = try TestAuthority()
        try Files.write(Array(authority.certificate.utf8), to: files("ca.pem"))
        try authority.issue("peer", hosts: ["*.peers.test"]).write(to: files.path, as: "peer")
        let pointers = ["a.clients.test", "a.peers.test", "a.metrics.test"].map {
            "--ptr-record=1.0.77.10.in-addr.arpa,\($0)"
        }
        try expectMajority(
            of: ["a.peers.test", "b.peers.test"], records: ["--address=/peers.test/10.77.0.1"] + pointers,
            scheme: "https",
            flags: [
                "--peer-cert-file", files("peer.pem"), "--peer-key-file", files("peer-key.pem"),
                "--peer-trusted-ca-file",
                files("ca.pem"), "--peer-client-cert-auth",
            ])
        withExtendedLifetime(files) {}
    }

    @Test(.enabled(if: Files.exists("/proc/net/if_inet6"), "needs IPv6"))
    func peersConnectThroughAddressesWithAZone() throws {
        try expectMajority(of: ["[fe80::1%25lo]", "[fe80::1%25lo]"], records: [])
    }
}
