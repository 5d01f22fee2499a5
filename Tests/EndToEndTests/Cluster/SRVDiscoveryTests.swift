import Foundation
import TestCertificates
import Testing

/// Discovery of initial members and client endpoints through DNS SRV records, served by dnsmasq.
@Suite(
    "Discovery by DNS", .blocking,
    .enabled(if: NetworkNamespace.unavailableReason == nil, "\(NetworkNamespace.unavailableReason ?? "")"))
struct SRVDiscoveryTests {
    private static let v2 = ["ETCDCTL_API": "2"]
    private static let domain = "example.test"

    private func address(_ number: Int) -> String { "10.77.0.\(number + 1)" }

    /// Creates three hosts. The SRV records refer to the third one through a CNAME.
    private func network(in testDir: TestDirectory, service: String = "", missing: Int = 0) throws -> NetworkNamespace {
        var records = (0..<3).map { "--host-record=infra\($0).\(Self.domain),\(address($0))" }
        records[2] = "--host-record=real.\(Self.domain),\(address(2))"
        records.append("--cname=infra2.\(Self.domain),real.\(Self.domain)")
        for number in 0..<3 {
            records.append("--srv-host=_etcd-server\(service)._tcp.\(Self.domain),infra\(number).\(Self.domain),2380")
            records.append("--srv-host=_etcd-client\(service)._tcp.\(Self.domain),infra\(number).\(Self.domain),2379")
        }
        // Targets that do not resolve. With enough of them, the response no longer fits into a UDP datagram.
        for number in 0..<missing {
            records.append("--srv-host=_etcd-server\(service)._tcp.\(Self.domain),gone\(number).\(Self.domain),2380")
        }
        return try NetworkNamespace(addresses: (0..<3).map(address), records: records, in: testDir)
    }

    private func member(
        _ number: Int, _ network: NetworkNamespace, in testDir: TestDirectory, scheme: String = "http",
        flags: [String] = []
    ) throws -> Child {
        let host = "infra\(number).\(Self.domain)"
        return try network.spawn(
            Program.server,
            [
                "--name", "infra\(number)", "--data-dir", testDir("infra\(number)"), "--discovery-srv", Self.domain,
                "--initial-advertise-peer-urls", "\(scheme)://\(host):2380", "--listen-peer-urls",
                "\(scheme)://\(address(number)):2380",
                "--advertise-client-urls", "\(scheme)://\(host):2379", "--listen-client-urls",
                "\(scheme)://\(address(number)):2379",
                "--initial-cluster-token", "etcd-cluster-1",
            ] + flags, output: testDir("infra\(number).log"))
    }

    private func awaitLog(_ text: String, from child: Child, within seconds: Double = 30) throws {
        guard eventually(within: seconds, { child.text.contains(text) || child.termination != nil }),
            child.text.contains(text)
        else {
            throw Failure("the process did not log '\(text)': \(child.text)")
        }
    }

    private func startThreeMembers(
        _ network: NetworkNamespace, in testDir: TestDirectory, scheme: String = "http", flags: [String] = []
    ) throws -> [Child] {
        let members = try (0..<3).map { try member($0, network, in: testDir, scheme: scheme, flags: flags) }
        for child in members { try awaitLog("ready to serve client requests", from: child) }
        return members
    }

    @Test("Members, clients, a proxy and a gateway find the cluster through SRV records")
    func membersClientsProxyAndGatewayUseSRVRecords() throws {
        let testDir = try TestDirectory()
        let network = try network(in: testDir)
        var members = try startThreeMembers(network, in: testDir)
        #expect(
            members[0].text.contains("got bootstrap from DNS for etcd-server at infra0=http://infra0.example.test:2380")
        )
        let list = try network.run(
            Program.client, ["--discovery-srv", Self.domain, "--insecure-discovery", "member", "list"],
            environment: Self.v2)
        for number in 0..<3 {
            #expect(
                list.text.contains("name=infra\(number) peerURLs=http://infra\(number).example.test:2380 clientURLs="),
                "\(list.text)")
        }
        // Without `--insecure-discovery` the HTTP endpoints are ignored, and nothing listens on the default endpoints.
        let rejected = try network.run(
            Program.client, ["--discovery-srv", Self.domain, "member", "list"], environment: Self.v2)
        #expect(
            rejected.text.contains(#"ignoring discovered insecure endpoint "http://infra1.example.test.:2379""#)
                && !rejected.succeeded)

        let proxy = try network.spawn(
            Program.server,
            [
                "--proxy", "on", "--data-dir", testDir("proxy"), "--discovery-srv", Self.domain, "--listen-client-urls",
                "http://127.0.0.1:2379",
            ],
            output: testDir("proxy.log"))
        try awaitLog("endpoints found", from: proxy)
        #expect(try network.run(Program.client, ["--no-sync", "set", "/by", "proxy"]).succeeded)
        let gateway = try network.spawn(
            Program.server, ["gateway", "start", "--discovery-srv", Self.domain, "--insecure-discovery"],
            output: testDir("gateway.log"))
        try awaitLog("ready to proxy client requests", from: gateway)
        // The gateway may pick a member that has not applied the write yet.
        let value = try network.run(
            Program.client, ["--no-sync", "--endpoints", "http://127.0.0.1:23790", "get", "--quorum", "/by"],
            environment: Self.v2)
        #expect(value.text == "proxy\n", "\(value.text)")

        // A member with existing data does not query DNS.
        members[1].kill()
        members[1] = try member(1, network, in: testDir)
        try awaitLog("ready to serve client requests", from: members[1])
        #expect(members[1].text.contains("--discovery-srv ignored since a cluster has already been initialized"))
    }

    @Test(
        "With TLS, members, clients, a proxy and a gateway use the -ssl records, and a gateway skips untrusted endpoints"
    )
    func sslRecordsAreUsedAndUntrustedEndpointsSkipped() throws {
        let testDir = try TestDirectory()
        let network = try network(in: testDir, service: "-ssl")
        let authority = try TestAuthority()
        let other = try TestAuthority("Another CA")
        let ca = testDir("ca.pem")
        let otherCA = testDir("other.pem")
        try authority.certificate.write(toFile: ca, atomically: true, encoding: .utf8)
        try other.certificate.write(toFile: otherCA, atomically: true, encoding: .utf8)
        let hosts = (0..<3).flatMap { ["infra\($0).\(Self.domain)", address($0)] } + ["127.0.0.1"]
        try authority.issue("member", hosts: hosts).write(to: testDir.path, as: "member")
        func pair(_ prefix: String) -> [String] {
            ["--\(prefix)cert-file", testDir("member.pem"), "--\(prefix)key-file", testDir("member-key.pem")]
        }
        let forPeers = pair("peer-") + ["--peer-client-cert-auth", "--peer-trusted-ca-file", ca]
        let members = try startThreeMembers(network, in: testDir, scheme: "https", flags: pair("") + forPeers)
        #expect(
            members[0].text.contains(
                "got bootstrap from DNS for etcd-server-ssl at infra0=https://infra0.example.test:2380"))
        let client = ["--discovery-srv", Self.domain, "--ca-file", ca]
        #expect(try network.run(Program.client, client + ["set", "/by", "name"]).text == "name\n")
        #expect(try network.run(Program.client, client + ["cluster-health"]).text.contains("cluster is healthy"))
        let untrusting = try network.run(
            Program.client, ["--discovery-srv", Self.domain, "get", "/by"], environment: Self.v2)
        #expect(
            !untrusting.succeeded && untrusting.text.contains("x509: certificate signed by unknown authority"),
            "\(untrusting.text)")

        let proxy = try network.spawn(
            Program.server,
            [
                "--proxy", "on", "--data-dir", testDir("proxy"), "--discovery-srv", Self.domain, "--listen-client-urls",
                "http://127.0.0.1:2379",
            ] + forPeers,
            output: testDir("proxy.log"))
        try awaitLog("endpoints found", from: proxy)
        // The proxy and the gateway may pick a member that has not applied the write yet.
        #expect(
            try network.run(Program.client, ["--no-sync", "get", "--quorum", "/by"], environment: Self.v2).text
                == "name\n")

        let gateway = try network.spawn(
            Program.server, ["gateway", "start", "--discovery-srv", Self.domain, "--trusted-ca-file", ca],
            output: testDir("gateway.log"))
        try awaitLog(
            "ready to proxy client requests to [infra0.example.test:2379 infra1.example.test:2379 infra2.example.test:2379]",
            from: gateway)
        let value = try network.run(
            Program.client,
            ["--no-sync", "--endpoints", "https://127.0.0.1:23790", "--ca-file", ca, "get", "--quorum", "/by"],
            environment: Self.v2)
        #expect(value.text == "name\n", "\(value.text)")
        let distrustingGateway = try network.run(
            Program.server,
            [
                "gateway", "start", "--discovery-srv", Self.domain, "--trusted-ca-file", otherCA, "--listen-addr",
                "127.0.0.1:23791",
            ])
        #expect(distrustingGateway.termination == .exit(1))
        #expect(
            distrustingGateway.text.contains(
                "skipping discovered endpoint https://infra1.example.test:2379: x509: certificate signed by unknown authority"
            ),
            "\(distrustingGateway.text)")
    }

    @Test("Discovery works with a service name and a record set that needs TCP and is mostly unresolvable")
    func largeNamedRecordSetIsFetchedOverTCP() throws {
        let testDir = try TestDirectory()
        let network = try network(in: testDir, service: "-prod", missing: 60)
        let members = try startThreeMembers(network, in: testDir, flags: ["--discovery-srv-name", "prod"])
        #expect(members[0].text.contains("skipping http://gone59.example.test:2380 from DNS for etcd-server-prod"))
        #expect(
            members[2].text.contains(
                "got bootstrap from DNS for etcd-server-prod at infra2=http://infra2.example.test:2380"))
        let list = try network.run(
            Program.client, ["--no-sync", "--endpoints", "http://\(address(1)):2379", "member", "list"],
            environment: Self.v2)
        #expect(list.text.split(separator: "\n").count == 3, "\(list.text)")
    }

    @Test("Start-up fails with an explanation if there are no records or none for this member")
    func missingRecordsFailStartupWithReason() throws {
        let testDir = try TestDirectory()
        let network = try network(in: testDir)
        let none = try member(0, network, in: testDir, flags: ["--discovery-srv", "nowhere.test"])
        #expect(none.wait(seconds: 30) == .exit(1))
        for service in ["etcd-server-ssl", "etcd-server"] {
            #expect(
                none.text.contains(
                    "error querying DNS SRV records for _\(service) lookup _\(service)._tcp.nowhere.test on 127.0.0.1:53: no such host"
                ),
                "\(none.text)")
        }
        let other = try member(
            0, network, in: testDir, flags: ["--initial-advertise-peer-urls", "http://\(address(0)):2999"])
        #expect(other.wait(seconds: 30) == .exit(1))
        #expect(
            other.text.contains(
                #"error setting up initial cluster: cannot find local etcd member "infra0" in SRV records"#),
            "\(other.text)")
        let client = try network.run(Program.client, ["--discovery-srv", "nowhere.test", "ls"])
        #expect(client.termination == .exit(1))
        #expect(
            client.text.contains(
                "dns lookup errors: lookup _etcd-client-ssl._tcp.nowhere.test on 127.0.0.1:53: no such host and lookup")
        )
    }
}
