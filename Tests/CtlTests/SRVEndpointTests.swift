import Discovery
import Testing

@testable import Ctl

@Suite("Endpoint discovery through DNS SRV records")
struct SRVEndpointTests {
    private static func target(_ scheme: EndpointURL.Scheme, _ port: Int) -> ServiceDiscovery.Target {
        .init(scheme: scheme, service: "etcd-client", host: "127.0.0.1", port: UInt16(port))
    }

    @Test("Discovered endpoints take precedence over --endpoints", arguments: [["--insecure-discovery"], []])
    func discoveredEndpointsOverrideFlags(flags: [String]) async throws {
        try await StubServer.run { _, _ in
            nodeResponse("get")
        } _: { server in
            let port = server.port
            let isAllowed = !flags.isEmpty
            let given = isAllowed ? "http://127.0.0.1:1" : server.url
            let outcome = await etcdctl(
                ["--no-sync", "-D", "example.test", "--endpoints", given] + flags + ["get", "k"]
            ) {
                domain in
                #expect(domain == "example.test")
                return [Self.target(.http, isAllowed ? port : 1)]
            }
            #expect(outcome.status == 0 && outcome.out == "v\n", "\(outcome)")
            #expect(outcome.err == (isAllowed ? "" : "ignoring discovered insecure endpoint \"http://127.0.0.1.:1\"\n"))
        }
    }

    @Test("Discovery reads both environment variables, and reports a domain without records")
    func discoveryReadsEnvironmentAndReportsLookupErrors() async throws {
        try await StubServer.run { _, _ in
            nodeResponse("get")
        } _: { server in
            let port = server.port
            let environment = ["ETCDCTL_DISCOVERY_SRV": "a.test", "ETCDCTL_INSECURE_DISCOVERY": "true"]
            let outcome = await etcdctl(["--no-sync", "get", "k"], environment: environment) { _ in
                [Self.target(.http, port)]
            }
            #expect(outcome == Outcome(out: "v\n", err: "", status: 0))
        }
        let none = await etcdctl(["-D", "a.test", "get", "k"]) { _ in
            throw ServiceDiscovery.ServiceDiscoveryError(reasons: [("x", "one"), ("y", "other")])
        }
        #expect(none == Outcome(out: "", err: "dns lookup errors: one and other\n", status: 1))
    }
}
