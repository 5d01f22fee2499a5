import Foundation
import Testing

/// The v3 API on three members whose roles change.
@Suite("Revisions: leaders and learners", .blocking)
struct RevisionMemberTests {
    private func ctl(_ member: LocalCluster.Member, _ words: String...) throws -> Run {
        try Run(Program.client, ["--endpoints=127.0.0.1:\(member.port)", "--command-timeout=20s"] + words, environment: ["ETCDCTL_API": "3"])
    }

    /// Again and again until it is acknowledged: there may be an election. The revision that it made.
    @discardableResult
    private func put(_ key: String, _ value: String = "x", lease: String? = nil, on member: LocalCluster.Member) throws -> Int64 {
        var revision: Int64?
        _ = try eventually(within: 30) {
            revision = try RevisionClient(port: member.port).put(key, value, lease: lease)
            return revision != nil
        }
        guard let revision else { throw Failure("\(member.name) does not put \(key): \(member.log.suffix(1000))") }
        return revision
    }

    private func keys(_ prefix: String, on member: LocalCluster.Member) throws -> [String] {
        try RevisionClient(port: member.port).range(prefix).states.map(\.key)
    }

    @Test("move-leader makes the one that it names the leader, and the one before goes on serving")
    func moveLeader() throws {
        let place = try Workplace()
        let cluster = try LocalCluster(["a", "b", "c"], in: place)
        try cluster.start()
        for next in cluster.followers(of: try cluster.leader()) {
            let old = try cluster.leader()
            let (from, to) = (try old.id(), try next.id())
            let run = try ctl(old, "move-leader", to)
            try #require(run.isClean && run.text.contains("Leadership transferred from \(from) to \(to)"), "\(run.text)")
            #expect(eventually(within: 20) { next.isLeader && !old.isLeader })
            try put("/\(next.name)", on: old)
            #expect(try keys("/\(next.name)", on: next).count == 1)
        }
    }

    @Test("A learner is promoted once it runs; then it takes writes, and its vote counts")
    func promotion() throws {
        let place = try Workplace()
        let cluster = try LocalCluster(["a", "b"], in: place, flags: ["--strict-reconfig-check=false"])
        try cluster.start()
        let leader = try cluster.leader()
        let follower = cluster.followers(of: leader)[0]
        try put("/before", on: leader)
        let learner = try cluster.add("c", by: leader, isLearner: true)
        try learner.start()
        let refused = try learner.client().request("POST", "/v3/kv/put", json: #"{"key":"aw=="}"#)
        #expect(refused.text.contains("etcdserver: rpc not supported for learner"), "\(refused.text)")
        let id = try learner.id()
        var said = ""
        // Refused until the leader has heard that it has caught up.
        let isPromoted = try eventually(within: 30) {
            let run = try ctl(follower, "member", "promote", id)
            said = run.text
            return run.isClean
        }
        try #require(isPromoted, "\(said)")
        try put("/promoted", on: learner)
        follower.kill()
        try put("/voted", on: learner)
        #expect(try keys("/", on: learner) == ["/before", "/promoted", "/voted"])
    }

    @Test("All members have the same hash of their keys: now, of the past, and after a compaction")
    func hashKV() throws {
        let place = try Workplace()
        let cluster = try LocalCluster(["a", "b", "c"], in: place)
        try cluster.start()
        func commonHash(at revision: Int64 = 0) throws -> String {
            var hashes: [String] = []
            for member in cluster.members {
                let client = RevisionClient(port: member.port)
                // A hash is of what the member has applied; a read waits for the rest.
                _ = try client.range("/")
                guard let hash = try client.call("maintenance/hashkv", ["revision": "\(revision)"])?["hash"] else { throw Failure("\(member.name) has no hash") }
                hashes.append("\(hash)")
            }
            #expect(Set(hashes).count == 1, "at \(revision): \(hashes)")
            return hashes[0]
        }
        var revision: Int64 = 0
        for number in 0..<12 { revision = try put("/k\(number % 4)", "\(number)", on: cluster.members[number % 3]) }
        let first = try commonHash()
        #expect(try ctl(cluster.members[1], "del", "/k0").isClean)
        let second = try commonHash()
        #expect(second != first)
        #expect(try commonHash(at: revision) == first)
        #expect(try ctl(cluster.members[2], "compaction", "\(revision)").isClean)
        _ = try commonHash()
    }

    @Test("A leader that has slept beyond the time of a lease, which the others have renewed meanwhile, revokes nothing when it wakes")
    func pausedLeader() throws {
        let place = try Workplace()
        let cluster = try LocalCluster(["a", "b", "c"], in: place)
        try cluster.start()
        let sleeper = try cluster.leader()
        let others = cluster.followers(of: sleeper)
        func grant(_ lease: String, seconds: Int, on member: LocalCluster.Member) throws {
            guard try RevisionClient(port: member.port).call("lease/grant", ["ID": lease, "TTL": seconds]) != nil else { throw Failure("no lease \(lease)") }
        }
        /// Keeps lease 1 alive until another, which nobody renews, is over.
        func outlive(_ lease: String) -> Bool {
            eventually(within: 60) {
                usleep(100_000)
                for other in others { _ = try? RevisionClient(port: other.port, timeoutSeconds: 1).call("lease/keepalive", ["ID": "1"]) }
                let time = try? RevisionClient(port: others[0].port, timeoutSeconds: 1).call("lease/timetolive", ["ID": lease])
                return (time?["TTL"] as? String) == "-1"
            }
        }
        try grant("1", seconds: 5, on: sleeper)
        try put("/leased", lease: "1", on: sleeper)
        // When the younger one is over, the time that the sleeper knows of the first is over too.
        try grant("2", seconds: 5, on: sleeper)
        sleeper.child?.send(SIGSTOP)
        let hasOverslept = outlive("2")
        try #require(hasOverslept, "the others end no lease")
        // This one gives the sleeper the time to do harm.
        try grant("3", seconds: 2, on: others[0])
        sleeper.child?.send(SIGCONT)
        let hasWaited = outlive("3")
        try #require(hasWaited, "no lease ends any more")
        for member in others + [sleeper] { #expect(try keys("/", on: member) == ["/leased"], "\(member.name)") }
    }
}
