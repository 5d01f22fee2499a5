import Discovery
import NIOPosix
import Testing

@testable import Server

private let client = PeerClient(loop: MultiThreadedEventLoopGroup.singleton.next())

private func failure(_ body: () throws -> Void) -> String? {
    do {
        try body()
        return nil
    } catch {
        if case .fatal(let text)? = error as? StartupError { return text }
        return "\(error)"
    }
}

/// A cluster of members `a`, `b`, `c`… with ports and IDs 1, 2, 3…
private func running(
    _ count: Int, cluster: UInt64 = 0xc, published: Set<UInt64> = [], format: Int? = nil
) -> RunningCluster {
    let members = (1...UInt64(count)).map { id in
        RunningCluster.Member(
            id: id, peerURLs: ["http://127.0.0.1:\(id)"], name: published.contains(id) ? name(id) : nil,
            clientURLs: published.contains(id) ? ["http://127.0.0.1:100\(id)"] : nil)
    }
    return RunningCluster(clusterID: cluster, members: members, format: format)
}

private func name(_ id: UInt64) -> String { String(UnicodeScalar(UInt8(0x60 + id))) }

@Suite("Initial members check with a quorum before bootstrapping")
struct BootstrapQuorumTests {
    private func quorum(_ count: UInt64) -> BootstrapQuorum {
        let members = (1...count).map {
            BootstrapCluster.Member(id: $0, name: name($0), peerURLs: ["http://127.0.0.1:\($0)"])
        }
        return BootstrapQuorum(
            bootstrap: BootstrapCluster(clusterID: 0xc, localID: 1, members: members), client: client
        ) { _ in }
    }

    @Test(
        "Enough other members must respond to form a majority with this one",
        arguments: [(2, 1), (3, 1), (4, 2), (5, 2), (9, 4)])
    func quorumNeedsMajorityIncludingSelf(count: UInt64, needed: Int) throws {
        #expect(quorum(count).requiredResponses == needed)
        let responses = (0..<needed).map { (url: "\($0)", cluster: running(Int(count))) }
        let isEnough = try quorum(count).hasQuorum(responses, logsStatus: false)
        let isTooFew = try quorum(count).hasQuorum(Array(responses.dropLast()), logsStatus: false)
        #expect(isEnough && !isTooFew)
    }

    @Test("A member that has published client URLs has lost its data and cannot bootstrap again")
    func publishedMemberCannotBootstrapAgain() {
        let text = failure {
            _ = try quorum(3).hasQuorum([("x", running(3)), ("y", running(3, published: [1, 2]))], logsStatus: true)
        }
        #expect(
            text
                == "member 1 has already been bootstrapped. To make room for a new member, run: etclitectl member remove 1"
        )
        // The others have published and this member has not, so it is only late.
        #expect(
            failure { _ = try quorum(3).hasQuorum([("y", running(3, published: [2, 3]))], logsStatus: true) } == nil)
    }

    @Test("A member that the running cluster does not list was removed and cannot bootstrap again")
    func removedMemberCannotBootstrapAgain() {
        let others = RunningCluster(clusterID: 0xc, members: Array(running(3, published: [2, 3]).members.dropFirst()))
        let text = failure { _ = try quorum(3).hasQuorum([("http://x", others)], logsStatus: true) }
        #expect(text?.hasPrefix("member 1 was removed from the cluster according to the member at http://x; ") == true)
        #expect(text?.contains("use --initial-cluster-state existing") == true)
    }

    @Test("A member of another cluster neither counts nor aborts startup", arguments: [[], [2]] as [Set<UInt64>])
    func memberOfAnotherClusterIsIgnored(published: Set<UInt64>) throws {
        let isEnough = try quorum(3).hasQuorum(
            [("http://x", running(3, cluster: 0xd, published: published))], logsStatus: true)
        #expect(!isEnough)
    }

    @Test(
        "A request to another member gets a second and two election timeouts",
        arguments: [(100, 3), (1000, 3), (5000, 11)])
    func timeoutFollowsTheElectionTimeout(milliseconds: Int, seconds: Int) {
        #expect(PeerClient(loop: client.loop, electionMilliseconds: milliseconds).timeoutSeconds == seconds)
    }

    @Test("A shutdown cancels the wait")
    func shutdownCancelsWaiting() {
        let client = PeerClient(loop: client.loop) { true }
        #expect(throws: CancellationError.self) { try client.pause(milliseconds: 60_000) }
    }
}

@Suite("Joining as an added member")
struct JoiningTests {
    private func joining(_ cluster: RunningCluster, _ arguments: [String]) -> String? {
        failure { _ = try bootstrap(cluster, arguments) }
    }

    private func bootstrap(_ cluster: RunningCluster, _ arguments: [String]) throws -> BootstrapCluster {
        let configuration = LaunchResult(["--initial-cluster-state=existing"] + arguments).configuration
        return try configuration.joinExistingCluster(
            cluster, InitialCluster(parsing: configuration.initialCluster), .memory())
    }

    private static let advertise = "--initial-advertise-peer-urls=http://127.0.0.1:3"
    private static let initial = "--initial-cluster=x=http://127.0.0.1:2,y=http://127.0.0.1:1,c=http://127.0.0.1:3"

    @Test("A joining member adopts the cluster's IDs, regardless of order, other names and token")
    func joiningMemberAdoptsClusterIDs() throws {
        let bootstrap = try bootstrap(
            running(3, published: [1, 2], format: 1),
            ["--name=c", Self.advertise, Self.initial, "--initial-cluster-token=other"])
        #expect(bootstrap.localID == 3 && bootstrap.clusterID == 0xc && bootstrap.isJoining)
        #expect(bootstrap.members.map(\.id) == [1, 2, 3])
        // The cluster learned its URLs when it was added, so the advertise flag may be omitted.
        #expect(try self.bootstrap(running(3, published: [1, 2]), ["--name=c", Self.initial]).localID == 3)
    }

    @Test("An invalid join is rejected with etcd's message")
    func invalidJoinIsRejected() {
        let flags = ["--name=c", Self.advertise, Self.initial]
        #expect(
            joining(running(2, published: [1, 2]), flags)?.hasSuffix(" RemovedMemberIDs:[]}: member count is unequal")
                == true)
        let other = [
            "--name=c", "--initial-advertise-peer-urls=http://127.0.0.1:9", Self.initial.replacing(":3", with: ":9"),
        ]
        #expect(
            joining(running(3, published: [1, 2]), other)?.hasSuffix(
                #"PeerURLs: no match found for existing member (3, [http://127.0.0.1:3]), last resolver error (resolved urls: "http://127.0.0.1:3" != "http://127.0.0.1:9")"#
            ) == true)
        #expect(
            joining(running(3, published: [1, 2, 3]), flags)?.hasPrefix(
                "member 3 has already been bootstrapped, and its data")
                == true)
        let tooNew = joining(running(3, published: [1, 2], format: 99), flags)
        #expect(tooNew?.hasPrefix("incompatible with current running cluster, which has format 99") == true)
    }
}

@Suite("Joining through -peers")
struct PeersJoinTests {
    private func join(_ name: String, _ port: Int) -> PeersJoin {
        PeersJoin(name: name, peerURLs: ["http://127.0.0.1:\(port)"], peers: [], client: client) { _ in }
    }

    @Test("This member is found by its URL, and conflicting names are rejected")
    func membershipIsMatchedByURLAndName() throws {
        let cluster = running(3, published: [1, 2])
        let added = try join("machine3", 3).membership(in: cluster)
        #expect(added?.localID == 3 && added?.isJoining == true)
        #expect(added?.members.map(\.name) == ["a", "b", "machine3"])
        let unknown = try join("machine4", 4).membership(in: cluster)
        #expect(unknown == nil)
        #expect(
            failure { _ = try join("b", 2).membership(in: cluster) }?.hasPrefix(
                "member 2 has already been bootstrapped") == true)
        #expect(
            failure { _ = try join("x", 2).membership(in: cluster) }
                == #"http://127.0.0.1:2 belongs to the member named "b""#)
        #expect(
            failure { _ = try join("b", 4).membership(in: cluster) }?.hasPrefix(
                #"the cluster has a member named "b" at http://127.0.0.1:2; choose another -name"#) == true)
    }

    @Test("The peer list takes addresses and URLs from both flags and omits this member")
    func peerListMergesFlagsAndOmitsSelf() {
        let configuration = LaunchResult(
            [
                "-peer-addr=127.0.0.1:7002", "-peers=127.0.0.1:7001, http://127.0.0.1:7002,127.0.0.1:7001",
                "-peers-file=f",
            ],
            hostEnvironment: .memory(files: ["f": "node1:7001\n[::1]:7003\n"])
        ).configuration
        #expect(
            configuration.joinPeers.map(\.text) == ["http://127.0.0.1:7001", "http://node1:7001", "http://[::1]:7003"])
        // A list with only the member itself means bootstrapping.
        #expect(LaunchResult(["-peer-addr=127.0.0.1:7001", "-peers=127.0.0.1:7001"]).configuration.joinPeers.isEmpty)
    }

    @Test("An invalid peer list is rejected")
    func invalidPeerListIsRejected() {
        #expect(
            LaunchResult(["-peers=foo"]).lines.last
                == LaunchResult.verifying(#"-peers has "foo", which does not have the form host:port"#))
        #expect(
            LaunchResult(["-peers-file=f"]).lines.last == LaunchResult.verifying("open f: no such file or directory"))
        #expect(
            LaunchResult(["-peers=127.0.0.1:1", "-initial-cluster=default=http://localhost:2380"]).lines.last
                == LaunchResult.verifying("Set only one of flags -peers and -initial-cluster"))
    }
}
