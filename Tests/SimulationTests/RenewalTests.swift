import Auth
import Codec
import MVCC
import Raft
import Testing

@testable import ReplicaCore
@testable import Simulation

@Suite("The confirmation of a lease's renewal, and the check of its permission")
struct RenewalTests {
    @Test(arguments: [true, false])
    func forwardedRenewalConfirmsOnlyTheTermThatItCarries(isCurrent: Bool) throws {
        try SteadyCluster.run { cluster in
            let leader = cluster.leader
            let term = isCurrent ? leader.term : Term(leader.term.value - 1)
            let request = PeerMessage.leaseRequest(
                from: cluster.follower.id, to: leader.id, term: term, number: 1, lease: SteadyCluster.lease,
                renews: true)
            cluster.world.step(leader.process) { $0.replica.peers.receive([request]) }
            let isRenewedAtOnce = leader.replica.metrics.counters.mvcc.leasesRenewed == 1
            #expect(isRenewedAtOnce == isCurrent)
            cluster.world.advance(by: 3 * SteadyCluster.messageDelay)
            #expect(leader.replica.metrics.counters.mvcc.leasesRenewed == 1)
        }
    }

    @Test(arguments: [true, false])
    func onlyRenewalsOfAKnownLeaseGoOnWhileReadsWaitForAnAnnouncedEntry(isAtLeader: Bool) throws {
        try SteadyCluster.run { cluster in
            let world = cluster.world
            let known = SteadyCluster.lease
            let unknown = known + 1
            world.terminate(cluster.otherFollower.id, peersNotice: false)
            cluster.follower.loop.host.hungFiles = [.log]
            cluster.write(.grant(lease: unknown, seconds: 60))

            var found: [String] = []
            func record(_ name: String) -> (Result<LeaseTime?, Unavailable>) -> Void {
                { if case .success(.some) = $0 { found.append(name) } }
            }
            world.step((isAtLeader ? cluster.leader : cluster.follower).process) { member in
                let leases = member.replica.leases
                leases.keepAlive(lease: known, completion: record("renewal"))
                leases.timeToLive(lease: known, keys: .anyDenied(to: nil, .write), completion: record("may renew"))
                leases.timeToLive(lease: known, keys: .anyDenied(to: nil, .read), completion: record("may list"))
                leases.timeToLive(lease: unknown, keys: .anyDenied(to: nil, .write), completion: record("new lease"))
            }
            let electionTimeout = world.settings.core.electionMilliseconds * 1000
            world.advance(by: electionTimeout / 5)
            #expect(found == ["renewal"])
            world.advance(by: electionTimeout / 5)
            #expect(found == ["renewal", "may renew"])
            world.advance(by: electionTimeout)
            #expect(found == ["renewal", "may renew"])
            #expect(world.counts["announcement replies", default: 0] > 0)
            cluster.follower.loop.host.hungFiles = []
            world.advance(by: electionTimeout)
            #expect(found.sorted() == ["may list", "may renew", "new lease", "renewal"])
        }
    }
}
