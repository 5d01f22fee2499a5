import Foundation
import Testing

/// Bootstrapping a cluster through a discovery URL.
@Suite("Discovery by URL", .blocking)
struct DiscoveryTests {
    private static let path = "/_etcd/registry/test"

    /// A single-member cluster that acts as the discovery service.
    private final class Service {
        let member: ManualMember
        var url: String { "\(member.clientURL)/v2/keys\(DiscoveryTests.path)" }

        init(in testDir: TestDirectory, size: String?) throws {
            member = try ManualMember("discovery", in: testDir)
            try start()
            if let size { try set(size: size) }
        }

        func start() throws {
            try member.spawn([member])
            try member.awaitReady()
        }

        func set(size: String) throws {
            let response = try member.client().put(DiscoveryTests.path + "/_config/size", size)
            guard response.isSuccess else { throw Failure(response.text) }
        }

        func registered() throws -> [String: String] {
            let nodes = try member.client().get(DiscoveryTests.path).decodeBody().node?.nodes ?? []
            return Dictionary(nodes.map { (String($0.key?.split(separator: "/").last ?? ""), $0.value ?? "") }) {
                first, _ in
                first
            }
        }
    }

    private func members(_ count: Int, in testDir: TestDirectory) throws -> [ManualMember] {
        try (1...count).map { try ManualMember("test\($0)", in: testDir) }
    }

    @Test("Five members bootstrap through discovery, a sixth becomes a proxy and remains one, and a seventh is added")
    func extraMemberFallsBackToProxyAfterDiscovery() throws {
        let testDir = try TestDirectory()
        let service = try Service(in: testDir, size: nil)
        // As in the tutorial, the put implicitly creates the hidden `_config` directory, so the token's directory looks
        // empty.
        let size = try service.member.client().put(Self.path + "/_config/size", "5")
        #expect(
            size.status == 201
                && size.text.hasPrefix(
                    #"{"action":"set","node":{"key":"/_etcd/registry/test/_config/size","value":"5","#)
        )
        let empty = try service.member.client().get(Self.path)
        #expect(
            empty.text.hasPrefix(#"{"action":"get","node":{"key":"/_etcd/registry/test","dir":true,"modifiedIndex":"#))
        #expect(try service.registered().isEmpty)

        let members = try members(7, in: testDir)
        let initialMembers = Array(members[0..<5])
        for member in initialMembers.dropLast() { try member.spawn(bootstrapFlags: ["--discovery", service.url]) }
        for member in initialMembers.dropLast() { try member.awaitLog("found 4 peer(s), waiting for 1 more") }
        for member in initialMembers.dropLast() {
            #expect(try member.client().request("GET", "/health").status == 503)
            #expect(!Files.exists(member.directory + "/member"))
        }
        try initialMembers[4].spawn(bootstrapFlags: ["--discovery", service.url])
        for member in initialMembers { try member.awaitReady() }
        #expect(initialMembers[4].log.contains("found 5 needed peer(s)"))
        let ids = try initialMembers.map { try $0.id(listedBy: initialMembers[0]) }
        #expect(try Set(service.registered().keys) == Set(ids))
        #expect(try service.registered()[ids[2]] == "test3=\(initialMembers[2].peerURL)")
        // The client asks any member, which may not have applied the registrations of the others yet.
        for member in initialMembers {
            for other in initialMembers { try member.awaitListed(other.clientURL) }
        }
        let list = try initialMembers[0].ctl("member", "list").text
        for member in initialMembers {
            #expect(list.contains("name=\(member.name) peerURLs=\(member.peerURL) clientURLs=\(member.clientURL)"))
        }

        // The cluster is full, so the next process falls back to being a proxy.
        let proxy = members[5]
        try proxy.spawn(bootstrapFlags: ["--discovery", service.url])
        try proxy.awaitLog("discovery cluster full, falling back to proxy")
        try proxy.awaitLog("endpoints found")
        #expect(try service.registered().count == 5)
        #expect(try proxy.client().put("/kept", "1").status == 201)
        #expect(try initialMembers[3].client().get("/kept", "quorum=true").decodeBody().node?.value == "1")
        #expect(Files.names(proxy.directory) == ["proxy"])
        // The proxy no longer needs the discovery service.
        service.member.kill()
        proxy.child?.send(SIGTERM)
        #expect(proxy.child?.wait(seconds: 20) == .signal(SIGTERM))
        try proxy.spawn(bootstrapFlags: ["--discovery", service.url])
        try proxy.awaitLog("the server is already initialized as proxy before, starting as etcd proxy...")
        try proxy.awaitLog("endpoints found")
        #expect(
            proxy.log.contains(
                "discovery token ignored since the proxy has already been initialized. Valid cluster file found at"))
        #expect(try proxy.client().get("/kept", "quorum=true").decodeBody().node?.value == "1")

        // The cluster token and the order of `--initial-cluster` do not matter to a joining member.
        let joiner = members[6]
        let added = try initialMembers[0].ctl("member", "add", joiner.name, joiner.peerURL)
        #expect(added.succeeded, "\(added.text)")
        // The joiner exits if the member that it asks has not received the addition yet.
        for member in initialMembers { try member.awaitListed(joiner.peerURL) }
        try joiner.spawn([joiner] + initialMembers.reversed(), state: "existing", token: "test-cluster")
        try joiner.awaitReady()
        #expect(try joiner.client().get("/kept", "quorum=true").decodeBody().node?.value == "1")
        #expect(try initialMembers[0].ctl("member", "list").text.split(separator: "\n").count == 6)
        // A restarted member does not contact the discovery service.
        initialMembers[1].kill()
        try initialMembers[1].spawn(bootstrapFlags: ["--discovery", service.url])
        try initialMembers[1].awaitReady()
        #expect(
            initialMembers[1].log.contains(
                "discovery token ignored since a cluster has already been initialized. Valid log found at"))
    }

    @Test("A discovery token stays usable after a waiting member is killed and a registration is deleted")
    func tokenSurvivesKilledMemberAndDeletedRegistration() throws {
        let testDir = try TestDirectory()
        let service = try Service(in: testDir, size: "3")
        let members = try members(3, in: testDir)
        try members[0].spawn(bootstrapFlags: ["--discovery", service.url])
        try members[0].awaitLog("found 1 peer(s), waiting for 2 more")
        #expect(try service.member.client().put(Self.path + "/abc", "stuck=http://127.0.0.1:9").isSuccess)
        try members[0].awaitLog("found 2 peer(s), waiting for 1 more")
        #expect(try service.member.client().request("DELETE", "/v2/keys\(Self.path)/abc").status == 200)
        members[0].kill()
        try members[0].spawn(bootstrapFlags: ["--discovery", service.url])
        try members[0].awaitLog("found 1 peer(s), waiting for 2 more")
        for member in members.dropFirst() { try member.spawn(bootstrapFlags: ["--discovery", service.url]) }
        for member in members { try member.awaitReady() }

        // A member that lost its data gets an error, and does not vote again under its old ID.
        let lost = members[2]
        // The others recognise it only once they have applied its registration.
        for member in members.dropLast() { try member.awaitListed(lost.clientURL) }
        lost.kill()
        lost.deleteData()
        try lost.spawn(bootstrapFlags: ["--discovery", service.url])
        #expect(try lost.awaitTermination() == .exit(1))
        #expect(lost.log.contains("has already been bootstrapped"))
        #expect(
            lost.log.contains(
                "member \"test3\" has previously registered with discovery service token (\(service.url))."))
        #expect(lost.log.contains("or use a new discovery token if the previous bootstrap failed."))
    }

    @Test(
        "An unreachable discovery service is retried, also through an HTTP proxy, and a waiting member stops on SIGTERM"
    )
    func unreachableServiceIsRetriedThroughProxy() throws {
        let testDir = try TestDirectory()
        let service = try Service(in: testDir, size: "1")
        let member = try members(1, in: testDir)[0]
        service.member.kill()
        // The server accepts an absolute URL as the request target, so it can stand in for a proxy to any host.
        let flags = [
            "--discovery", "http://nowhere.invalid/v2/keys\(Self.path)", "--discovery-proxy",
            "127.0.0.1:\(service.member.port)",
        ]
        try member.spawn(bootstrapFlags: flags)
        try member.awaitLog(
            "cluster status check: error connecting to http://nowhere.invalid/v2/keys\(Self.path), retrying in 2s")
        member.child?.send(SIGTERM)
        #expect(try member.awaitTermination() == .signal(SIGTERM))
        try member.spawn(bootstrapFlags: flags)
        try member.awaitLog("retrying in 2s")
        try service.start()
        try member.awaitReady()
        #expect(try service.registered().count == 1)
    }

    struct FailureCase: CustomTestStringConvertible, Sendable {
        var testDescription: String
        var size: String?
        /// Existing registrations of other members.
        var others: [String] = []
        /// An existing registration under the member's own ID.
        var ownRegistration: String?
        var flags: [String] = []
        var url: String?
        var expectedMessages: [String]
        var isTokenUsedUp = true
    }

    private static let failureCases = [
        FailureCase(
            testDescription: "no size",
            expectedMessages: ["failed to join discovery cluster (discovery: size key not found)"]),
        FailureCase(
            testDescription: "size is not a number", size: "many",
            expectedMessages: ["failed to join discovery cluster (discovery: size key is bad)"]),
        FailureCase(
            testDescription: "size 0", size: "0",
            expectedMessages: ["failed to join discovery cluster (discovery: size key is bad)"]),
        FailureCase(
            testDescription: "size -1", size: "-1",
            expectedMessages: ["failed to join discovery cluster (discovery: size key is bad)"]),
        FailureCase(
            testDescription: "full", size: "1", others: ["a=http://127.0.0.1:9"],
            flags: ["--discovery-fallback", "exit"],
            expectedMessages: ["failed to join discovery cluster (discovery: cluster is full)"]),
        FailureCase(
            testDescription: "not a keys endpoint", size: "1", url: "/nowhere",
            expectedMessages: ["failed to join discovery cluster (discovery: bad discovery endpoint)"]),
        FailureCase(
            testDescription: "invalid registration", size: "2", others: ["nonsense"],
            expectedMessages: ["failed to join discovery cluster (discovery: invalid URL)"]),
        FailureCase(
            testDescription: "duplicate name", size: "2", others: ["test1=http://127.0.0.1:9"],
            expectedMessages: [
                "member with duplicated name has registered with discovery service token(",
                "please check (cURL) the discovery token",
                "please do not reuse the discovery token and generate a new one to bootstrap the cluster.",
            ], isTokenUsedUp: false),
        FailureCase(
            testDescription: "duplicate URL", size: "2", others: ["other=OWN"],
            expectedMessages: ["discovery cluster other=OWN,test1=OWN has duplicate url"], isTokenUsedUp: false),
        FailureCase(
            testDescription: "own ID under another name", size: "2", ownRegistration: "other=OWN",
            expectedMessages: [
                "member \"test1\" has previously registered with discovery service token (",
                "But etcd could not find valid cluster",
                "Please check the given data dir path if the previous bootstrap succeeded",
            ], isTokenUsedUp: false),
        FailureCase(
            testDescription: "URL with user", url: "user",
            expectedMessages: ["failed to join discovery cluster (parse "]),
    ]

    @Test("Each discovery failure is reported in etcd's wording", arguments: failureCases)
    func discoveryFailureIsReportedInEtcdWording(_ failureCase: FailureCase) throws {
        let testDir = try TestDirectory()
        let service = try Service(in: testDir, size: failureCase.size)
        let member = try members(1, in: testDir)[0]
        func substitutingPeerURL(_ text: String) -> String {
            text.replacingOccurrences(of: "OWN", with: member.peerURL)
        }
        var url = service.url
        if let path = failureCase.url {
            url = path == "user" ? "http://a:b@127.0.0.1:1/v2/keys/x" : service.member.clientURL + path
        }
        for (number, value) in failureCase.others.enumerated() {
            #expect(try service.member.client().put("\(Self.path)/\(number)", substitutingPeerURL(value)).isSuccess)
        }
        if let ownRegistration = failureCase.ownRegistration {
            // Let the member register once to learn its ID.
            try member.spawn(bootstrapFlags: ["--discovery", url])
            try member.awaitLog("found 1 peer(s), waiting for 1 more")
            member.kill()
            let id = try #require(try service.registered().keys.first)
            #expect(
                try service.member.client().put("\(Self.path)/\(id)", substitutingPeerURL(ownRegistration)).isSuccess)
        }
        try member.spawn(bootstrapFlags: ["--discovery", url] + failureCase.flags)
        #expect(try member.awaitTermination() == .exit(1))
        for text in failureCase.expectedMessages {
            #expect(member.log.contains(substitutingPeerURL(text)), "\(member.log)")
        }
        #expect(
            member.log.contains("discovery token \(url) was used, but failed to bootstrap the cluster.")
                == failureCase.isTokenUsedUp, "\(member.log)")
        #expect(!Files.exists(member.directory + "/member"))
    }

    @Test(
        "etcd can use etclite as its discovery service, and vice versa",
        .enabled(if: Program.isInstalled("etcd"), "etcd is not installed"))
    func discoveryInteroperatesWithEtcd() throws {
        let testDir = try TestDirectory()
        let service = try Service(in: testDir, size: "2")
        let etcds = try ["e1", "e2"].map { try ManualMember($0, in: testDir) }
        for etcd in etcds {
            try etcd.spawn(bootstrapFlags: ["--discovery", service.url, "--enable-v2"], program: "etcd")
        }
        for etcd in etcds { try etcd.awaitLog("ready to serve client requests", within: 60) }
        #expect(try etcds[0].client().put(Self.path + "/_config/size", "2").isSuccess)
        let members = try members(3, in: testDir)
        let url = "\(etcds[0].clientURL)/v2/keys\(Self.path)"
        for member in members.dropLast() { try member.spawn(bootstrapFlags: ["--discovery", url]) }
        for member in members.dropLast() { try member.awaitReady() }
        try members[2].spawn(bootstrapFlags: ["--discovery", url])
        try members[2].awaitLog("endpoints found")
        #expect(try members[2].client().put("/x", "1").isSuccess)
    }
}
