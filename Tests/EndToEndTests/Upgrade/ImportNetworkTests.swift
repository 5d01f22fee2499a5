import Foundation
import Testing

@Suite("Importing etcd: the network", .blocking, .enabled(if: Program.isInstalled("etcd"), "needs etcd"))
struct ImportNetworkTests {
    @Test("etcd's files stay behind HTTP proxies and behind a closed port, until one member can dial the other")
    func filesStayUntilTheHandshakePasses() throws {
        let testDir = try TestDirectory()
        let network = FaultNetwork()
        defer { withExtendedLifetime(network) {} }
        let members = try ["a", "b"].map { try ManualMember($0, in: testDir) }
        let urls = try members.map { "http://127.0.0.1:\(try network.proxy(of: $0.name, forwardingTo: $0.peerPort))" }
        let flags = urls.map {
            ["--initial-advertise-peer-urls", $0, "--initial-cluster", "a=\(urls[0]),b=\(urls[1])"]
        }
        for (member, flags) in zip(members, flags) { try member.spawn(bootstrapFlags: flags, program: "etcd") }
        for member in members { try member.awaitReady() }
        try #require(try eventually { try V3JSONClient(port: members[0].port).put("/k", "v") != nil })

        func dryRun(behindProxies names: Set<String>) throws -> Run {
            network.setHTTPProxies(names)
            return try Run(
                Program.server, ["--import-etcd-dry-run", "--data-dir", members[0].directory],
                environment: ["TMPDIR": testDir.path])
        }
        let passing = try dryRun(behindProxies: ["b"])
        for text in [
            "\(urls[0])) can be dialed", "warning: an HTTP proxy", "--snapshot-format etcd",
            "etcliteutl backup DATA-DIR FILE",
        ] {
            #expect(passing.succeeded && passing.text.contains(text), "\(passing.text)")
        }
        let failing = try dryRun(behindProxies: ["a", "b"])
        #expect(failing.termination == .exit(1) && failing.text.contains("problem: HTTP proxies"), "\(failing.text)")

        for member in members { member.kill() }
        for (member, flags) in zip(members, flags) { try member.spawn(bootstrapFlags: flags + ["--import-etcd"]) }
        for member in members { try member.awaitLog("answers with HTTP", within: 60) }
        #expect(members.allSatisfy { Files.exists($0.directory + "/member/wal") })

        members[1].kill()
        network.redirect("b", to: try Ports.free())
        try members[1].spawn(bootstrapFlags: flags[1] + ["--import-etcd"])
        network.setHTTPProxies(["b"])
        try members[1].awaitLog("no member has reached this one's peer port", within: 60)
        #expect(members.allSatisfy { Files.exists($0.directory + "/member/wal") })

        network.redirect("b", to: members[1].peerPort)
        for member in members { try member.awaitReady() }
        #expect(try V3JSONClient(port: members[1].port).range("/k").states.count == 1)
    }
}
