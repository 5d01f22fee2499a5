import Foundation
import Testing

@Suite("Lease guarantees", .blocking)
struct LeaseGuaranteeTests {
    private typealias Member = LocalCluster.Member

    private func call(_ member: Member, _ name: String, _ body: [String: Any] = [:]) throws -> [String: Any] {
        var response: [String: Any]?
        _ = try eventually(within: 30) {
            response = try V3JSONClient(port: member.port).call(name, body)
            return response != nil
        }
        guard let response else { throw Failure("\(name) fails on \(member.name): \(member.log.suffix(1000))") }
        return response
    }

    private func number(_ value: Any?) -> Int { (value as? String).flatMap { Int($0) } ?? 0 }

    /// Sends a keep-alive and returns the TTL: 0 if the lease no longer exists, nil if there is no response in time.
    private func keepAlive(_ lease: String, on member: Member, within seconds: Int) -> Int? {
        let response = try? V3JSONClient(port: member.port, timeoutSeconds: seconds).call(
            "lease/keepalive", ["ID": lease])
        return (response?["result"] as? [String: Any]).map { number($0["TTL"]) }
    }

    private func moveLeadership(to member: Member, in cluster: LocalCluster) throws {
        let hexadecimal = try member.id()
        let id = try #require(UInt64(hexadecimal, radix: 16))
        let isMoved = try eventually(within: 30) {
            _ = try V3JSONClient(port: try cluster.leader().port).call(
                "maintenance/transfer-leadership", ["targetID": "\(id)"])
            return member.isLeader
        }
        try #require(isMoved)
    }

    @Test func leaderWithStalledApplyRenewsNoRevokedLease() throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir, flags: ["--election-timeout", "2500"])
        let leader = try cluster["a"]
        let follower = try cluster["b"]
        leader.environment["ETCLITE_FAILPOINT"] = "tree.write.begin:600000ms"
        try cluster.start()
        try moveLeadership(to: leader, in: cluster)
        for lease in ["1", "2"] { _ = try call(leader, "lease/grant", ["ID": lease, "TTL": "1000"]) }
        // Apply stalls once the write buffer is full and its flush is blocked.
        let value = String(repeating: "v", count: 500_000)
        var fillers = 0
        let isStalled = try eventually(within: 120) {
            fillers += 1
            _ = try follower.client().putWithoutEcho("/filler/\(fillers)", value)
            let status = try call(leader, "maintenance/status")
            return number(status["raftIndex"]) > number(status["raftAppliedIndex"]) + 8
        }
        try #require(isStalled)
        _ = try call(follower, "lease/revoke", ["ID": "1"])
        #expect(keepAlive("1", on: follower, within: 1) ?? 0 == 0)
        #expect(keepAlive("2", on: follower, within: 20) == 1000)
        let list = try? V3JSONClient(port: leader.port, timeoutSeconds: 1).call("lease/leases", [:])
        let listed = list?["leases"] as? [[String: String]] ?? []
        #expect(!listed.contains(["ID": "1"]))
    }

    @Test func partitionedLeaderRenewsNoLease() throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir, usesFaultNetwork: true)
        try cluster.start()
        _ = try call(try cluster.leader(), "lease/grant", ["ID": "1", "TTL": "1000"])
        let leader = try cluster.leader()
        cluster.network?.partition([leader.name], from: cluster.followers(of: leader).map(\.name), .stall)
        #expect(keepAlive("1", on: leader, within: 1) == nil)
        cluster.network?.heal()
        #expect(eventually(within: 30) { keepAlive("1", on: leader, within: 10) == 1000 })
    }

    @Test func checkpointSurvivesLeaderChangeAndRestartUntilRenewal() throws {
        let testDir = try TestDirectory()
        let flags = ["--experimental-enable-lease-checkpoint", "--experimental-enable-lease-checkpoint-persist"]
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir, flags: flags)
        try cluster.start()
        let member = try cluster["a"]
        func remainingTTL() throws -> Int { number(try call(member, "lease/timetolive", ["ID": "1"])["TTL"]) }
        func moveLeadership() throws {
            try self.moveLeadership(to: cluster.followers(of: try cluster.leader())[0], in: cluster)
        }
        _ = try call(member, "lease/grant", ["ID": "1", "TTL": "1000"])
        let hasAged = try eventually(within: 60) { try remainingTTL() <= 994 }
        try #require(hasAged)
        try moveLeadership()
        let afterLeaderChange = try remainingTTL()
        #expect((1...998).contains(afterLeaderChange))
        for member in cluster.members { member.kill() }
        try cluster.start()
        let afterRestart = try remainingTTL()
        #expect((1...998).contains(afterRestart))

        let renewed = monotonicSeconds
        #expect(keepAlive("1", on: member, within: 20) == 1000)
        try moveLeadership()
        let seconds = try remainingTTL()
        let now = monotonicSeconds
        #expect(Double(seconds + 1) >= 1000 - (now - renewed), "the old checkpoint would end the lease early")
    }
}
