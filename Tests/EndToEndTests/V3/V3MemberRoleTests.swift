import Foundation
import Testing

/// The v3 API while members change roles.
@Suite("v3: leaders and learners", .blocking)
struct V3MemberRoleTests {
    private func ctl(_ member: LocalCluster.Member, _ words: String...) throws -> Run {
        try Run(
            Program.client, ["--endpoints=127.0.0.1:\(member.port)", "--command-timeout=20s"] + words,
            environment: ["ETCDCTL_API": "3"])
    }

    /// Retries a put until it is acknowledged, because there may be an election. Returns its revision.
    @discardableResult
    private func put(_ key: String, _ value: String = "x", lease: String? = nil, on member: LocalCluster.Member) throws
        -> Int64
    {
        var revision: Int64?
        _ = try eventually(within: 30) {
            revision = try V3JSONClient(port: member.port).put(key, value, lease: lease)
            return revision != nil
        }
        guard let revision else { throw Failure("\(member.name) failed to put \(key): \(member.log.suffix(1000))") }
        return revision
    }

    private func keys(_ prefix: String, on member: LocalCluster.Member) throws -> [String] {
        try V3JSONClient(port: member.port).range(prefix).states.map(\.key)
    }

    @Test("move-leader transfers leadership to the given member, and the old leader keeps serving")
    func moveLeaderTransfersLeadership() throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir)
        try cluster.start()
        for next in cluster.followers(of: try cluster.leader()) {
            let old = try cluster.leader()
            let from = try old.id()
            let to = try next.id()
            let run = try ctl(old, "move-leader", to)
            try #require(
                run.succeeded && run.text.contains("Leadership transferred from \(from) to \(to)"), "\(run.text)")
            #expect(eventually(within: 20) { next.isLeader && !old.isLeader })
            try put("/\(next.name)", on: old)
            #expect(try keys("/\(next.name)", on: next).count == 1)
        }
    }

    @Test("A running learner can be promoted, after which it accepts writes and counts toward the quorum")
    func promotedLearnerAcceptsWritesAndVotes() throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(["a", "b"], in: testDir, flags: ["--strict-reconfig-check=false"])
        try cluster.start()
        let leader = try cluster.leader()
        let follower = cluster.followers(of: leader)[0]
        try put("/before", on: leader)
        let learner = try cluster.add("c", by: leader, isLearner: true)
        try learner.start()
        let rejected = try learner.client().request("POST", "/v3/kv/put", json: #"{"key":"aw=="}"#)
        #expect(rejected.text.contains("etcdserver: rpc not supported for learner"), "\(rejected.text)")
        let readiness = try learner.client().request("GET", "/readyz")
        #expect(readiness.status == 503 && readiness.text.contains("[-]non_learner failed"), "\(readiness.text)")
        let id = try learner.id()
        var output = ""
        // The promotion is rejected until the leader knows that the learner has caught up.
        let isPromoted = try eventually(within: 30) {
            let run = try ctl(follower, "member", "promote", id)
            output = run.text
            return run.succeeded
        }
        try #require(isPromoted, "\(output)")
        try put("/promoted", on: learner)
        follower.kill()
        try put("/voted", on: learner)
        #expect(try keys("/", on: learner) == ["/before", "/promoted", "/voted"])
    }

    @Test("All members have the same KV hash at the current revision, at a past revision, and after a compaction")
    func allMembersHaveSameKVHash() throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir)
        try cluster.start()
        func commonHash(at revision: Int64 = 0) throws -> String {
            var hashes: [String] = []
            for member in cluster.members {
                let client = V3JSONClient(port: member.port)
                // The hash covers only applied entries, so wait for the rest with a linearizable read.
                _ = try client.range("/")
                guard let hash = try client.call("maintenance/hashkv", ["revision": "\(revision)"])?["hash"] else {
                    throw Failure("\(member.name) has no hash")
                }
                hashes.append("\(hash)")
            }
            #expect(Set(hashes).count == 1, "at \(revision): \(hashes)")
            return hashes[0]
        }
        var revision: Int64 = 0
        for number in 0..<12 { revision = try put("/k\(number % 4)", "\(number)", on: cluster.members[number % 3]) }
        let first = try commonHash()
        #expect(try ctl(cluster.members[1], "del", "/k0").succeeded)
        let second = try commonHash()
        #expect(second != first)
        #expect(try commonHash(at: revision) == first)
        #expect(try ctl(cluster.members[2], "compaction", "\(revision)").succeeded)
        _ = try commonHash()
    }

    @Test(
        "A leader that was paused beyond a lease's TTL does not revoke the lease on resuming if the others have renewed it"
    )
    func resumedLeaderDoesNotRevokeRenewedLease() throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir)
        try cluster.start()
        let pausedLeader = try cluster.leader()
        let others = cluster.followers(of: pausedLeader)
        func grant(_ lease: String, seconds: Int, on member: LocalCluster.Member) throws {
            guard try V3JSONClient(port: member.port).call("lease/grant", ["ID": lease, "TTL": seconds]) != nil else {
                throw Failure("no lease \(lease)")
            }
        }
        /// Keeps lease 1 alive until `lease`, which is never renewed, has expired.
        func renewUntilExpiry(_ lease: String) -> Bool {
            eventually(within: 60) {
                usleep(100_000)
                for other in others {
                    _ = try? V3JSONClient(port: other.port, timeoutSeconds: 1).call("lease/keepalive", ["ID": "1"])
                }
                let time = try? V3JSONClient(port: others[0].port, timeoutSeconds: 1).call(
                    "lease/timetolive", ["ID": lease])
                return (time?["TTL"] as? String) == "-1"
            }
        }
        try grant("1", seconds: 5, on: pausedLeader)
        try put("/leased", lease: "1", on: pausedLeader)
        // Once lease 2 has expired, the paused leader's deadline for lease 1 has passed too.
        try grant("2", seconds: 5, on: pausedLeader)
        pausedLeader.child?.send(SIGSTOP)
        let hasSecondExpired = renewUntilExpiry("2")
        try #require(hasSecondExpired, "the new leader did not expire lease 2")
        // Waiting for lease 3 to expire gives the resumed member time to revoke lease 1 wrongly.
        try grant("3", seconds: 2, on: others[0])
        pausedLeader.child?.send(SIGCONT)
        let hasThirdExpired = renewUntilExpiry("3")
        try #require(hasThirdExpired, "lease 3 did not expire")
        for member in others + [pausedLeader] { #expect(try keys("/", on: member) == ["/leased"], "\(member.name)") }
    }
}
