import Codec
import MVCC
import ReplicaCore
import Testing
import V2Store

@testable import Simulation

@Suite("The message delays of requests that overlap, in virtual time")
struct RoundTripTests {
    private enum Request: CaseIterable {
        case v2Write, v3Write, v2QuorumRead, v3Read, renewal

        /// Calls `done` if the request succeeds.
        func send(to member: SimulatedMember, done: @escaping () -> Void) {
            let replica = member.replica
            switch self {
            case .v2Write:
                let command = Command(.set, World.path(of: "k"))
                _ = replica.writes.propose(command, client: []) { if case .applied = $0 { done() } }
            case .v3Write:
                let command = MVCCCommand.operation(.put(PutRequest(key: [1], value: [])))
                _ = replica.writes.propose(command, client: []) { if case .done = $0 { done() } }
            case .v2QuorumRead:
                _ = replica.reads.read(World.path(of: "k"), recursive: false, quorum: true, encoder: nil) {
                    if case .unavailable = $0.outcome {} else { done() }
                }
            case .v3Read:
                let cursor = ReadCursor(.range(RangeRequest(KeyRange([1]))))
                _ = member.reads.pending.read(cursor, isSerializable: false) { if case .done = $0 { done() } }
            case .renewal:
                replica.leases.keepAlive(lease: SteadyCluster.lease) { if case .success(.some) = $0 { done() } }
            }
        }
    }

    /// Sends each kind of request to the leader and to a follower, several times in each round trip. Every one at the
    /// leader must take two message delays.
    private func expectDelays(in cluster: SteadyCluster, followerWrites: UInt64, followerReads: UInt64) {
        let world = cluster.world
        let repetitions = 12
        var delays: [[Request: [UInt64]]] = [[:], [:]]
        var offset: UInt64 = 0
        for request in repeatElement(Request.allCases, count: repetitions).joined() {
            for (slot, member) in [cluster.leader, cluster.follower].enumerated() {
                offset += 2_300
                let start = world.now + offset
                let record = {
                    delays[slot][request, default: []].append((world.now - start) / SteadyCluster.messageDelay)
                }
                member.loop.run(after: offset) { request.send(to: $0, done: record) }
            }
        }
        world.advance(by: offset + 10 * SteadyCluster.messageDelay)
        for request in Request.allCases {
            let isWrite = request == .v2Write || request == .v3Write
            let atLeader = [UInt64](repeating: 2, count: repetitions)
            let atFollower = [UInt64](repeating: isWrite ? followerWrites : followerReads, count: repetitions)
            #expect(delays[0][request] == atLeader, "\(request)")
            #expect(delays[1][request] == atFollower, "\(request)")
        }
    }

    @Test func everyRequestToThreeVotersTakesOneRoundTrip() throws {
        try SteadyCluster.run { expectDelays(in: $0, followerWrites: 2, followerReads: 2) }
    }

    @Test func requestsToAFollowerOfFiveVotersTakeTwoRoundTrips() throws {
        try SteadyCluster.run(voters: 5) { expectDelays(in: $0, followerWrites: 4, followerReads: 4) }
    }
}
