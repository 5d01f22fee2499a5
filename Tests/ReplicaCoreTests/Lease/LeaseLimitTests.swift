import Auth
import Codec
import MVCC
import Raft
import Testing

@testable import ReplicaCore

@Suite("The limit on the number of leases")
struct LeaseLimitTests {
    @Test func longLeasesLeaveRoomForShortOnesAndGrantsResume() {
        let host = FakeHost()
        let replica = host.makeReplica(voters: 3) { $0.maxLeases = 4 }
        func isProposed(_ command: MVCCCommand, among count: Int64) -> Bool {
            var leases = LeaseTable()
            for id in 1...count { leases[id] = LeaseTable.Lease(seconds: 5) }
            replica.leases.handleInstalled(
                AppliedState(
                    position: .origin, newestTime: 0, keysIndex: 4, earliestExpiration: nil, members: [],
                    clusterVersion: "",
                    authStores: AuthStores(), revisions: (1, 0), leases: leases))
            return replica.writes.propose(command, client: []) { _ in } != .completed
        }
        let short = MVCCCommand.grant(lease: 9, seconds: 3660)
        let long = MVCCCommand.grant(lease: 9, seconds: 1 << 30)
        #expect(!isProposed(short, among: 6))
        #expect(isProposed(.revoke(leases: [1], isExpiry: false), among: 6))
        #expect(isProposed(short, among: 5))
        #expect(!isProposed(long, among: 4))
        #expect(isProposed(long, among: 3))
    }
}
