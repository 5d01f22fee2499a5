import Discovery
import Testing

@testable import Server

@Suite("Finding the initial members through a discovery URL or DNS")
struct ClusterDiscoveryTests {
    private static let url = "http://localhost:2379/v2/keys/_etcd/registry/test"

    @Test("The discovery URL replaces the cluster token in all IDs")
    func discoveryURLReplacesTokenInIDs() throws {
        let ports = [12380, 22380, 32380, 42380, 52380]
        let ids = ["38538e10a590934a", "d9067d913c6c8ec1", "6104f38a34ee187e", "84074fa680e71ff8", "540a30cee9fea123"]
        let values = ports.enumerated().map { "test\($0 + 1)=http://localhost:\($1)" }
        for (port, id) in zip(ports, ids) {
            let configuration = LaunchResult([
                "--discovery=\(Self.url)", "--name=test1", "--initial-advertise-peer-urls=http://localhost:\(port)",
            ]).configuration
            #expect(MemberIdentity.text(try configuration.bootstrapCluster(hostEnvironment: .memory()).localID) == id)
        }
        let configuration = LaunchResult([
            "--discovery=\(Self.url)", "--name=test2", "--initial-advertise-peer-urls=http://localhost:22380",
        ]).configuration
        let bootstrap = try configuration.bootstrapCluster(
            ServerConfiguration.cluster(of: values), hostEnvironment: .memory())
        #expect(
            MemberIdentity.text(bootstrap.clusterID) == "ae0d4a553ba2d8dd"
                && MemberIdentity.text(bootstrap.localID) == ids[1])
    }

    @Test("Each registration must consist of one name and its URLs")
    func registrationMustHaveOneNameWithURLs() throws {
        func failure(_ values: [String]) -> DiscoveryError? {
            do {
                _ = try ServerConfiguration.cluster(of: values)
                return nil
            } catch {
                return error
            }
        }
        #expect(failure(["a=http://127.0.0.1:1,a=http://127.0.0.1:2", "b=http://127.0.0.1:3"]) == nil)
        for value in ["", "nonsense", "a=", "a=ftp://x:1", "a=http://x", "=http://x:1/y"] {
            #expect(
                failure(["b=http://127.0.0.1:3", value]) == (value.isEmpty ? .duplicateName : .invalidURL), "\(value)")
        }
        #expect(failure(["a=http://127.0.0.1:1", "a=http://127.0.0.1:2"]) == .duplicateName)
        #expect(failure(["a=http://127.0.0.1:1,c=http://127.0.0.1:4", "b=http://127.0.0.1:2"]) == .duplicateName)
    }

    @Test("Flags are validated in combination with discovery and proxy mode")
    func flagsAreValidatedWithDiscoveryAndProxy() {
        let existing = LaunchResult(["--discovery=\(Self.url)", "--initial-cluster-state=existing"])
        #expect(
            existing.lines.last
                == LaunchResult.fatal("discovery URL should not be set when joining existing initial cluster"))
        // A process that may become a proxy need not advertise client URLs.
        let listening = ["--listen-client-urls=http://127.0.0.1:1", "--discovery=\(Self.url)"]
        #expect(LaunchResult(listening).code == nil)
        #expect(
            LaunchResult(listening + ["--discovery-fallback=exit"]).lines.first?.contains(
                "--advertise-client-urls is required")
                == true)
        #expect(LaunchResult(["--listen-client-urls=http://127.0.0.1:1", "--proxy=on"]).code == nil)
        let limit = LaunchResult(["--proxy-dial-timeout=0"])
        #expect(
            limit.lines.last == LaunchResult.verifying("--proxy-dial-timeout must be between 1 and 86400000 (set to 0)")
        )
    }

    @Test("A proxy's directory restarts as a proxy, even with the member directory that etcd's fallback leaves")
    func proxyDirectoryRestartsAsProxy() {
        for others in [[], ["member"]] {
            let stored = HostEnvironment.memory(directories: ["d": ["proxy"] + others, "d/member": ["snap"]])
            let outcome = LaunchResult(["--data-dir=d", "--initial-cluster=x=y"], hostEnvironment: stored)
            #expect(outcome.code == nil && outcome.configuration.isProxy)
            #expect(
                outcome.notices.contains(
                    "N | etcdmain: the server is already initialized as proxy before, starting as etcd proxy..."))
        }
        let member = HostEnvironment.memory(directories: ["d": ["member"], "d/member": ["log.db"]])
        #expect(!LaunchResult(["--data-dir=d", "--proxy=on"], hostEnvironment: member).configuration.isProxy)
    }

    // MARK: DNS

    private static let hosts = [
        "infra0.example.test": ["10.0.0.1", "fd00::1"], "infra1.example.test": ["10.0.0.2"],
        "infra2.example.test": ["10.0.0.3"],
        "mine": ["fd00::1"], "10.0.0.2": ["10.0.0.2"],
    ]

    private func cluster(_ targets: [ServiceDiscovery.Target], own: String) throws(StartupError) -> SRVCluster {
        let urls = (try? EndpointURL.list(own)) ?? []
        return try SRVCluster(targets, name: "me", own: urls) { Set(Self.hosts[$0] ?? []) }
    }

    private static func targets(_ scheme: EndpointURL.Scheme, _ hosts: [String]) -> [ServiceDiscovery.Target] {
        hosts.map { ServiceDiscovery.Target(scheme: scheme, service: "etcd-server", host: $0, port: 2380) }
    }

    private static let three = (0...2).map { "infra\($0).example.test" }

    @Test(
        "The record of this member, matched by host name or any address, gets its name",
        arguments: [("http://infra0.example.test:2380", 0), ("http://mine:2380", 0), ("http://10.0.0.2:2380", 1)])
    func localRecordGetsMemberName(url: String, index: Int) throws {
        let names = (0...2).map { $0 == index ? "me" : String($0 < index ? $0 : $0 - 1) }
        let expected = zip(names, Self.three).map { "\($0)=http://\($1):2380" }.joined(separator: ",")
        #expect(try cluster(Self.targets(.http, Self.three), own: url).text == expected)
    }

    @Test("A target with an invalid host name is reported as a startup error")
    func invalidSRVHostIsStartupError() throws {
        let found = try SRVCluster(Self.targets(.http, ["a b"]), name: "me", own: []) { _ in ["10.0.0.1"] }
        let reason = #"parse "http://a b:2380": invalid character or port in host name"#
        #expect(throws: SRVCluster.failure(reason)) { try found.parse() }
    }

    @Test("An unresolvable target is skipped, a scheme mismatch is an error, and ports must match")
    func srvTargetsAreValidated() throws {
        let found = try cluster(
            Self.targets(.https, ["gone.example.test"] + Self.three), own: "https://infra2.example.test:2380")
        #expect(
            found.text
                == "0=https://infra0.example.test:2380,1=https://infra1.example.test:2380,me=https://infra2.example.test:2380"
        )
        #expect(found.notices.first?.text.contains("gone.example.test: no such host") == true)
        #expect(
            found.notices.last?.text == "got bootstrap from DNS for etcd-server at me=https://infra2.example.test:2380")
        #expect(
            throws: SRVCluster.failure(
                "bootstrap at https://infra0.example.test:2380 from DNS for etcd-server has scheme mismatch with expected peer http://mine:2380"
            )
        ) { try cluster(Self.targets(.https, Self.three), own: "http://mine:2380") }
        #expect(try !cluster(Self.targets(.http, Self.three), own: "http://mine:2381").text.contains("me="))
        #expect(throws: SRVCluster.failure("lookup unknown: no such host")) {
            try cluster(Self.targets(.http, Self.three), own: "http://unknown:2380")
        }
        #expect(throws: StartupError.self) {
            try cluster(Self.targets(.http, ["gone.example.test"]), own: "http://mine:2380")
        }
    }

    @Test("Members from SRV records get etcd's IDs, derived from URLs and token")
    func srvMembersGetEtcdIDs() throws {
        let text = try cluster(Self.targets(.https, Self.three), own: "https://infra0.example.test:2380").text
        let configuration = LaunchResult([
            "--name=me", "--initial-advertise-peer-urls=https://infra0.example.test:2380",
            "--initial-cluster-token=etcd-cluster-1",
            "--discovery-srv=example.test",
        ]).configuration
        let bootstrap = try configuration.bootstrapCluster(InitialCluster(parsing: text), hostEnvironment: .memory())
        #expect(
            bootstrap.members.map { MemberIdentity.text($0.id) } == [
                "2603c73885989684", "454dbb2a383a8dda", "6fb8ca03653f5717",
            ])
        #expect(MemberIdentity.text(bootstrap.clusterID) == "58d1c91619ea60b9")
        #expect(MemberIdentity.text(bootstrap.localID) == "454dbb2a383a8dda")
    }
}
