import Foundation
import TestCertificates
import Testing

/// The client as scripts for etcdctl 3.5 to 3.7 call it: without `ETCDCTL_API`.
@Suite("The client without ETCDCTL_API", .blocking)
struct EtcdctlDefaultsTests {
    private func ctl(_ server: Server, _ line: String, _ environment: [String: String] = [:]) throws -> Run {
        let endpoint = ["--endpoints", "http://127.0.0.1:\(server.port)"]
        return try Run(
            Program.client, endpoint + line.split(separator: " ").map(String.init),
            environment: environment.merging(["ETCDCTL_COMMAND_TIMEOUT": "60s"]) { $1 })
    }

    @Test func endpointWithoutAHostIsThisMachine() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        let run = try Run(
            Program.client, ["--endpoints", ":\(server.port)", "--command-timeout", "60s", "put", "k", "v"])
        #expect(run.text == "OK\n")
        try server.stop()
    }

    @Test func getFindsWhatPutOrSetWrote() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        #expect(try ctl(server, "--timeout 60s --total-timeout 60s set /k two").text == "two\n")
        for line in ["get /k", "get /k Hello", "get k --print-value-only"] {
            let run = try ctl(server, line)
            #expect(
                run.succeeded && run.text.hasPrefix("note: ") && run.text.hasSuffix("\ntwo\n"), "\(line): \(run.text)")
        }
        for line in ["get /other", "get /", "get /k --prefix", "get /k --rev 1"] {
            let run = try ctl(server, line)
            #expect(run.succeeded && run.text.isEmpty, "\(line): \(run.text)")
        }
        #expect(try ctl(server, "get /k", ["ETCDCTL_API": "3"]).text.isEmpty)
        #expect(try ctl(server, "put /k three").text == "OK\n")
        #expect(try ctl(server, "get /k").text == "/k\nthree\n")
    }

    @Test func authEnableClosesV3AndTheFallbackRevealsNothing() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        #expect(try server.client().put("/secret", "two").isSuccess)
        for line in ["user add root:pw", "user grant-role root root", "user add bob:pw", "auth enable"] {
            #expect(try ctl(server, line).succeeded, "\(line)")
        }
        #expect(try ctl(server, "put k v").text.contains("user name is empty"))
        for user in ["", "--user bob:pw"] { #expect(try !ctl(server, user + " get /secret").text.contains("two")) }
        let response = try V3JSONClient(port: server.port).call(
            "auth/authenticate", ["name": "root", "password": "pw"])
        let token = try #require(response?["token"] as? String)
        #expect(try ctl(server, "put k v --auth-jwt-token \(token)").text == "OK\n")
    }

    @Test func newerFlagsAndColumnsWork() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        for key in ["a", "b", "c", "a"] { #expect(try ctl(server, "put \(key) v --max-request-bytes 100").succeeded) }
        for (filter, keys) in [
            ("--min-mod-rev 4", "ac"), ("--max-mod-rev 3", "b"), ("--min-create-rev 3", "bc"),
            ("--max-create-rev 2", "a"),
        ] {
            #expect(try ctl(server, "get a z --keys-only --stream " + filter).text.filter(\.isLetter) == keys)
        }
        let id = try #require(try ctl(server, "member list --consistency s").text.split(separator: ", ").first)
        #expect(try ctl(server, "member list --hex -w json").text.contains(#""members":[{"ID":"\#(id)","#))
        #expect(try ctl(server, "member list --hex -w fields").text.contains("\"ID\" : \(id)\n"))
        for (release, count, isLeader) in [("3.5", 10, 4), ("3.6", 16, 8)] {
            let environment = ["ETCDCTL_ETCD_VERSION": release]
            let columns = try ctl(server, "endpoint status", environment).text.components(separatedBy: ", ")
            #expect(columns.count == count && columns.firstIndex(of: "true") == isLeader, "\(columns)")
            #expect(
                try ctl(server, "version", environment).text.contains("\nAPI version: \(release)\netclite version: "))
        }
    }

    /// etcd serves gRPC only to clients that ask for HTTP/2 in ALPN.
    @Test(.enabled(if: Program.isInstalled("etcd"), "needs etcd"))
    func putReachesEtcdOverTLSWithoutTheGateway() throws {
        let testDir = try TestDirectory()
        let authority = try TestAuthority()
        let member = try EncryptedMember("m", in: testDir, program: "etcd")
        try member.trust(authority)
        try member.certify(by: authority)
        member.flags =
            member.tlsFlags(requiresCertificate: false) + member.tlsFlags("peer-") + ["--enable-grpc-gateway=false"]
        try member.start()
        let flags = ["--endpoints", member.url, "--cacert", member.certificates + "/ca.pem", "--command-timeout=60s"]
        let run = try Run(Program.client, flags + ["put", "k", "v"])
        #expect(run.succeeded, "\(run.text)")
        try member.stop()
    }

    @Test func aPortWithoutGRPCIsReportedButServesV2Keys() throws {
        let testDir = try TestDirectory()
        let port = try Ports.free()
        let server = try Server(
            spawning: testDir("data"), flags: ["--listen-client-http-urls=http://127.0.0.1:\(port)"])
        try #require(eventually(within: Server.startSeconds) { server.log.contains("ready to serve client requests") })
        _ = try HTTPClient(port: port).put("/k", "two")
        let flags = ["--endpoints=127.0.0.1:\(port)", "--command-timeout=30s"]
        #expect(try Run(Program.client, flags + ["put", "k", "v"]).text.contains("does not speak gRPC"))
        #expect(try Run(Program.client, flags + ["get", "/k"]).text.hasSuffix("\ntwo\n"))
        #expect(try server.client().request("POST", "/v3/kv/range", json: #"{"key":"aw=="}"#).status == 404)
    }

    @Test func commandsUseGRPCIfTheGatewayIsOff() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"), flags: ["--enable-grpc-gateway=false"])
        // Larger than HTTP/2's initial window.
        let value = String(repeating: "v", count: 100_000)
        #expect(try ctl(server, "put k \(value)").text == "OK\n")
        #expect(try ctl(server, "get k").text == "k\n\(value)\n")
        #expect(
            try ctl(server, "get k --rev 9").text == "Error: etcdserver: mvcc: required revision is a future revision\n"
        )
        let watch = try Child(
            Program.client, ["--endpoints", "127.0.0.1:\(server.port)", "watch", "w", "--rev", "1"],
            output: testDir("w"))
        for value in ["1", "2"] {
            #expect(try ctl(server, "put w \(value)").succeeded)
            #expect(eventually(within: 60) { watch.text.hasSuffix("PUT\nw\n\(value)\n") }, "\(watch.text)")
        }
        watch.kill()
        for line in [
            "compaction 2", "lock l true", "lease list", "member list", "endpoint health", "endpoint hashkv",
            "role add r",
            "snapshot save \(testDir("saved.db"))", "user add root:pw", "user grant-role root root", "auth enable",
            "--user root:pw del k",
        ] {
            let run = try ctl(server, line)
            #expect(run.succeeded, "\(line): \(run.text)")
        }
        #expect(try !ctl(server, "del w").succeeded)
    }
}
