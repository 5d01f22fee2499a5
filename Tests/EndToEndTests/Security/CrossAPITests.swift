import Foundation
import Testing

@Suite("Authentication across both APIs", .blocking)
struct CrossAPITests {
    private func ctl(_ port: UInt16, api: Int, _ line: String, _ more: String...) throws -> Run {
        let words = ["--endpoints", "http://127.0.0.1:\(port)"] + line.split(separator: " ").map { String($0) } + more
        // The default timeouts of 2 s and 5 s can expire on a busy host.
        let timeouts =
            api == 2
            ? ["--timeout", "20s", "--total-timeout", "20s"] : ["--dial-timeout=20s", "--command-timeout=20s"]
        return try Run(Program.client, timeouts + words, environment: ["ETCDCTL_API": "\(api)"])
    }

    private func requireSuccess(_ port: UInt16, api: Int, _ lines: String...) throws {
        for line in lines {
            let run = try ctl(port, api: api, line)
            try #require(run.succeeded, "\(line): \(run.text)")
        }
    }

    @Test func v3AuthenticationProtectsTheV2API() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        try requireSuccess(server.port, api: 2, "user add root:early", "set /a 1")
        try requireSuccess(server.port, api: 3, "user add root:three", "user grant-role root root", "auth enable")
        for line in ["get /a", "-u root:three get /a", "auth enable", "-u root:early auth enable", "member list"] {
            #expect(try !ctl(server.port, api: 2, line).succeeded, "\(line)")
        }
        let backup = ["backup", "--endpoints", "http://127.0.0.1:\(server.port)", "--user"]
        #expect(try !Run(Program.offlineTool, backup + ["root:early", testDir("no.db")]).succeeded)
        #expect(try Run(Program.offlineTool, backup + ["root:three", testDir("yes.db")]).succeeded)
        try requireSuccess(
            server.port, api: 3, "--user root:three member list", "--user root:three endpoint status --cluster")

        try server.stop()
        try server.restart(moreFlags: ["--open-v2-keys"])
        try requireSuccess(server.port, api: 2, "set /a 2")
        #expect(try !ctl(server.port, api: 2, "user add eve:pw").succeeded)
        try requireSuccess(server.port, api: 2, "-u root:three auth enable", "-u root:early user list")
    }

    @Test func v2AuthenticationProtectsTheV3API() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        try requireSuccess(server.port, api: 2, "user add root:two", "auth enable")
        for line in ["put a 1", "--user root:two put a 1", "user add root:mine", "member list"] {
            #expect(try !ctl(server.port, api: 3, line).succeeded, "\(line)")
        }
        #expect(try !ctl(server.port, api: 3, "snapshot save", testDir("no.db")).succeeded)
        #expect(try ctl(server.port, api: 3, "--user root:two snapshot save", testDir("yes.db")).succeeded)
        try requireSuccess(
            server.port, api: 3, "--user root:two user add root:three", "--user root:two user grant-role root root",
            "--user root:two auth enable", "--user root:three put a 1")
    }

    @Test func laggingFollowerCannotWriteAfterAuthIsEnabled() throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(
            ["a", "b", "c"], in: testDir, flags: ["--strict-reconfig-check=false"], usesFaultNetwork: true)
        let network = try #require(cluster.network)
        try cluster.start()
        try requireSuccess(cluster.leader().port, api: 3, "user add root:three", "user grant-role root root")
        let leader = try cluster.leader()
        let lagging = cluster.followers(of: leader)[0]
        let third = cluster.followers(of: leader)[1]
        // The follower receives nothing more, but its proposals still reach the leader.
        for other in [leader, third] { network.set(.stall, from: other.name, to: lagging.name) }
        try #require(try leader.client().request("POST", "/v3/auth/enable", json: "{}").status == 200)
        let requests = ConcurrentRequests()
        requests.start("write", lagging.port) { try $0.put("/late", "1") }
        requests.start("user", lagging.port) {
            try $0.request("PUT", "/v2/auth/users/eve", json: #"{"user":"eve","password":"x"}"#)
        }
        requests.start("member", lagging.port) {
            try $0.request("POST", "/v2/members", json: #"{"peerURLs":["http://127.0.0.1:1"]}"#)
        }
        for (name, response) in try requests.awaitResponses(within: 40) { #expect(!response.isSuccess, "\(name)") }
        network.heal()

        try requireSuccess(leader.port, api: 3, "--user root:three auth disable")
        let client = leader.client()
        #expect(try client.get("/late", "quorum=true").status == 404)
        #expect(try client.request("GET", "/v2/auth/users/eve").status == 404)
        #expect(try !client.request("GET", "/v2/members").text.contains(#"127.0.0.1:1""#))
    }
}
