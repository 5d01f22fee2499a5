import Foundation
import Testing

/// Listen addresses of members and gateways.
@Suite(
    "Addresses", .blocking,
    .enabled(if: NetworkNamespace.unavailableReason == nil, "\(NetworkNamespace.unavailableReason ?? "")")
)
struct AddressTests {
    @Test(
        "Wildcard addresses work when IPv6 is limited to the loopback interface or disabled", arguments: [true, false])
    func wildcardAddressWorksWithLoopbackOnlyOrNoIPv6(hasIPv6: Bool) throws {
        let testDir = try TestDirectory()
        let network = try NetworkNamespace(addresses: ["10.77.0.1"], records: [], in: testDir)
        if !hasIPv6 { #expect(try network.run("sysctl", ["-w", "net.ipv6.conf.all.disable_ipv6=1"]).succeeded) }
        let member = try network.spawn(
            Program.server,
            [
                "--data-dir", testDir("data"), "--listen-client-urls", "http://0.0.0.0:2379", "--advertise-client-urls",
                "http://10.77.0.1:2379",
                "--listen-peer-urls", "http://[::]:2380", "--initial-advertise-peer-urls", "http://10.77.0.1:2380",
                "--initial-cluster",
                "default=http://10.77.0.1:2380",
            ], output: testDir("member.log"))
        let isReady = eventually(within: 20) {
            member.text.contains("ready to serve client requests") || member.termination != nil
        }
        #expect(isReady && member.termination == nil, "\(member.text)")
        let gateway = try network.spawn(
            Program.server, ["gateway", "start", "--listen-addr", ":23790"], output: testDir("gateway.log"))
        #expect(eventually(within: 20) { gateway.text.contains("ready to proxy client requests") }, "\(gateway.text)")
        for url in ["http://10.77.0.1:2379", "http://127.0.0.1:2379", "http://10.77.0.1:23790"]
            + (hasIPv6 ? ["http://[::1]:2379", "http://[::1]:23790"] : [])
        {
            let set = try network.run(Program.client, ["--no-sync", "--endpoints", url, "set", "/a", url])
            #expect(set.text == url + "\n", "\(set.text)")
        }
    }
}
