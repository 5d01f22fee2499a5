import Foundation
import TestCertificates
import Testing

@Suite("v3 discovery", .blocking)
struct V3DiscoveryTests {
    private static let prefix = "/_etcd/registry/test"
    /// The programs that act as the discovery service.
    private static let services =
        ["etclite"] + (Program.isInstalled("etcd") && Program.isInstalled("etcdctl") ? ["etcd"] : [])

    private let testDir: TestDirectory

    init() throws { testDir = try TestDirectory() }

    private func startService(_ program: String = "etclite", size: String?) throws -> ManualMember {
        let service = try ManualMember("service", in: testDir)
        try service.spawn(
            bootstrapFlags: ["--initial-cluster", "service=\(service.peerURL)"], program: Self.path(program))
        try service.awaitReady()
        if let size { try put("/_config/size", size, on: service) }
        return service
    }

    private static func path(_ program: String) -> String { program == "etclite" ? Program.server : program }

    private func put(_ key: String, _ value: String, on service: ManualMember) throws {
        try #require(eventually { (try? V3JSONClient(port: service.port).put(Self.prefix + key, value)) != nil })
    }

    private func flags(_ endpoints: String) -> [String] {
        ["--discovery-token", "test", "--discovery-endpoints", endpoints]
    }

    @Test("Members bootstrap across a restart and a dead endpoint, and one too many exits", arguments: services)
    func membersBootstrap(service program: String) throws {
        let service = try startService(program, size: "2")
        try put("/members/junk", "no member", on: service)
        let members = try ["a", "b", "c"].map { try ManualMember($0, in: testDir) }
        let flags = flags("127.0.0.1:\(try Ports.free()),\(service.clientURL)")
        for _ in 1...2 {
            members[0].kill()
            try members[0].spawn(bootstrapFlags: flags)
            try members[0].awaitLog("found 1 peer(s), waiting for 1 more", within: 60)
        }
        #expect(!Files.exists(members[0].directory))
        try members[1].spawn(bootstrapFlags: flags)
        for member in members[..<2] { try member.awaitReady() }
        let registered = try V3JSONClient(port: service.port).range(Self.prefix + "/members/").states.map {
            "\($0.key) \($0.value)"
        }
        for member in members[..<2] {
            #expect(
                registered.contains(
                    "\(Self.prefix)/members/\(try member.id(listedBy: members[0])) \(member.name)=\(member.peerURL)"))
        }
        try members[2].spawn(bootstrapFlags: flags)
        #expect(try members[2].awaitTermination() == .exit(1) && members[2].log.contains("discovery: cluster is full"))
        #expect(!Files.exists(members[2].directory))

        service.kill()
        members[0].kill()
        try members[0].spawn(bootstrapFlags: flags)
        try members[0].awaitReady()
    }

    @Test("The IDs are those of a static cluster with the same token, and an outage of the service is waited out")
    func identitiesDeriveFromToken() throws {
        let service = try startService(size: "1")
        let member = try ManualMember("a", in: testDir)
        try member.spawn([member], token: "test")
        try member.awaitReady()
        func identity() throws -> [String?] {
            [
                try member.id(listedBy: member),
                try member.client().request("GET", "/v2/members").headers["x-etcd-cluster-id"],
            ]
        }
        let expected = try identity()
        member.kill()
        member.deleteData()
        service.kill()
        try member.spawn(bootstrapFlags: flags(service.clientURL))
        try member.awaitLog("retrying in", within: 60)
        try service.spawn([service])
        try member.awaitReady()
        #expect(try identity() == expected)
    }

    @Test("A missing or bad size, a duplicate name and a duplicate ID stop the member")
    func badRegistriesAreRejected() throws {
        let service = try startService(size: nil)
        let member = try ManualMember("a", in: testDir)
        func expectFailure(_ text: String, more: [String] = []) throws {
            try member.spawn(bootstrapFlags: flags(service.clientURL) + more)
            #expect(try member.awaitTermination() == .exit(1) && member.log.contains(text), "\(member.log)")
        }
        try expectFailure("etcdctl put /_etcd/registry/test/_config/size")
        try put("/_config/size", "0", on: service)
        try expectFailure("size key is bad")
        try put("/_config/size", "2", on: service)
        try put("/members/1", "a=http://127.0.0.1:1", on: service)
        try expectFailure("member with duplicated name")
        try expectFailure("has previously registered", more: ["--name", "renamed"])
    }

    @Test("The service may require a client certificate and a password, and have no JSON gateway", arguments: services)
    func securedServiceIsReached(service program: String) throws {
        let service = try EncryptedMember("service", in: testDir, program: Self.path(program))
        let authority = try TestAuthority()
        try service.trust(authority)
        try service.certify(by: authority)
        service.flags = service.tlsFlags() + service.tlsFlags("peer-")
        try service.start()
        let ca = "/ca.pem"
        let cert = "/member.pem"
        let key = "/member-key.pem"
        let files = service.certificates
        for words in [
            ["put", Self.prefix + "/_config/size", "1"], ["user", "add", "root:s3cret"], ["role", "add", "root"],
            ["user", "grant-role", "root", "root"], ["auth", "enable"],
        ] {
            let run = try Run(
                program == "etcd" ? "etcdctl" : Program.client,
                ["--endpoints", service.url, "--cacert", files + ca, "--cert", files + cert, "--key", files + key]
                    + ["--command-timeout", "30s", "--dial-timeout", "30s"] + words, environment: ["ETCDCTL_API": "3"])
            try #require(run.succeeded, "\(run.text)")
        }
        try service.stop()
        service.flags.append("--enable-grpc-gateway=false")
        try service.start()

        let member = try ManualMember("a", in: testDir)
        let flags =
            flags("127.0.0.1:\(service.port)") + ["--discovery-cert", files + cert, "--discovery-key", files + key]
            + ["--discovery-user", "root"]
        let trust = ["--discovery-cacert", files + ca]
        for untrusted in [[], trust + ["--discovery-server-name", "elsewhere"]] {
            try member.spawn(bootstrapFlags: flags + untrusted + ["--discovery-password", "s3cret"])
            try member.awaitLog("certificate", within: 60)
            try member.awaitLog("retrying in", within: 60)
            member.kill()
        }
        try member.spawn(
            bootstrapFlags: flags + ["--discovery-insecure-skip-tls-verify", "--discovery-password", "wrong"])
        try member.awaitLog("check --discovery-user and --discovery-password", within: 60)
        #expect(try member.awaitTermination() == .exit(1))
        try member.spawn(bootstrapFlags: flags + trust + ["--discovery-password", "s3cret"])
        try member.awaitReady()
        let variables = try member.client().request("GET", "/debug/vars").text
        #expect(variables.contains("cmdline") && !(variables + member.log).contains("s3cret"))
    }
}
