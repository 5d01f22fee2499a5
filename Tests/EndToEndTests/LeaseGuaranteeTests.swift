import Foundation
import Testing

@Suite("Answers about leases stay true", .blocking)
struct LeaseGuaranteeTests {
    private typealias Member = LocalCluster.Member

    private func call(_ member: Member, _ name: String, _ body: [String: Any] = [:]) throws -> [String: Any] {
        var answer: [String: Any]?
        _ = try eventually(within: 30) {
            answer = try RevisionClient(port: member.port).call(name, body)
            return answer != nil
        }
        guard let answer else { throw Failure("\(name) fails on \(member.name): \(member.log.suffix(1000))") }
        return answer
    }

    private func number(_ value: Any?) -> Int { (value as? String).flatMap { Int($0) } ?? 0 }

    /// The time to live in the answer to a keep-alive, 0 for a lease that is gone; nil if there is no answer in time.
    private func keepAlive(_ lease: String, on member: Member, within seconds: Int) -> Int? {
        let answer = try? RevisionClient(port: member.port, timeoutSeconds: seconds).call("lease/keepalive", ["ID": lease])
        return (answer?["result"] as? [String: Any]).map { number($0["TTL"]) }
    }

    private func moveLeadership(to member: Member, in cluster: LocalCluster) throws {
        let hexadecimal = try member.id()
        let id = try #require(UInt64(hexadecimal, radix: 16))
        let isMoved = try eventually(within: 30) {
            _ = try RevisionClient(port: try cluster.leader().port).call("maintenance/transfer-leadership", ["targetID": "\(id)"])
            return member.isLeader
        }
        try #require(isMoved)
    }

    @Test func leaderWithStalledApplyRenewsNoRevokedLease() throws {
        let place = try Workplace()
        let cluster = try LocalCluster(["a", "b", "c"], in: place, flags: ["--election-timeout", "2500"])
        let (leader, follower) = (try cluster["a"], try cluster["b"])
        leader.environment["ETCLITE_FAILPOINT"] = "tree.write.begin:600000ms"
        try cluster.start()
        try moveLeadership(to: leader, in: cluster)
        for lease in ["1", "2"] { _ = try call(leader, "lease/grant", ["ID": lease, "TTL": "1000"]) }
        // Apply stops when too much waits behind a layer that is never written.
        let value = String(repeating: "v", count: 500_000)
        let isStalled = try eventually(within: 120) {
            _ = try RevisionClient(port: follower.port).put("/filler", value)
            let status = try call(leader, "maintenance/status")
            return number(status["raftIndex"]) > number(status["raftAppliedIndex"]) + 8
        }
        try #require(isStalled)
        _ = try call(follower, "lease/revoke", ["ID": "1"])
        #expect(keepAlive("1", on: follower, within: 1) ?? 0 == 0)
        #expect(keepAlive("2", on: follower, within: 20) == 1000)
        let list = try? RevisionClient(port: leader.port, timeoutSeconds: 1).call("lease/leases", [:])
        let listed = list?["leases"] as? [[String: String]] ?? []
        #expect(!listed.contains(["ID": "1"]))
    }

    @Test func partitionedLeaderRenewsNoLease() throws {
        let place = try Workplace()
        let cluster = try LocalCluster(["a", "b", "c"], in: place, isFaulty: true)
        try cluster.start()
        _ = try call(try cluster.leader(), "lease/grant", ["ID": "1", "TTL": "1000"])
        let leader = try cluster.leader()
        cluster.network?.separate([leader.name], from: cluster.followers(of: leader).map(\.name), .stall)
        #expect(keepAlive("1", on: leader, within: 1) == nil)
        cluster.network?.heal()
        #expect(eventually(within: 30) { keepAlive("1", on: leader, within: 10) == 1000 })
    }

    @Test func checkpointSurvivesLeaderChangeAndRestartUntilRenewal() throws {
        let place = try Workplace()
        let flags = ["--experimental-enable-lease-checkpoint", "--experimental-enable-lease-checkpoint-persist"]
        let cluster = try LocalCluster(["a", "b", "c"], in: place, flags: flags)
        try cluster.start()
        let member = try cluster["a"]
        func left() throws -> Int { number(try call(member, "lease/timetolive", ["ID": "1"])["TTL"]) }
        func moveLeadership() throws { try self.moveLeadership(to: cluster.followers(of: try cluster.leader())[0], in: cluster) }
        _ = try call(member, "lease/grant", ["ID": "1", "TTL": "1000"])
        let hasAged = try eventually(within: 60) { try left() <= 994 }
        try #require(hasAged)
        try moveLeadership()
        let afterLeaderChange = try left()
        #expect((1...998).contains(afterLeaderChange))
        for member in cluster.members { member.kill() }
        try cluster.start()
        let afterRestart = try left()
        #expect((1...998).contains(afterRestart))

        let renewed = steadySeconds
        #expect(keepAlive("1", on: member, within: 20) == 1000)
        try moveLeadership()
        let (seconds, now) = (try left(), steadySeconds)
        #expect(Double(seconds + 1) >= 1000 - (now - renewed), "the old checkpoint would end the lease early")
    }
}
