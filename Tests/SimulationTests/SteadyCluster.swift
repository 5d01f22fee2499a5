import Codec
import MVCC
import ReplicaCore
import Testing

@testable import Simulation

/// A simulated cluster with one lease, and without clients or faults. Every message takes the same virtual time, and
/// everything else far less.
struct SteadyCluster {
    /// In microseconds.
    static let messageDelay: UInt64 = 40_000
    static let lease: Int64 = 7

    let world: World
    let leader: SimulatedMember
    let follower: SimulatedMember
    let otherFollower: SimulatedHost

    static func run(voters: Int = 3, _ body: (SteadyCluster) -> Void) throws {
        var settings = SimulationSettings()
        settings.members = voters
        settings.networkDelay = messageDelay...messageDelay
        let world = World(seed: 1, settings: settings)
        world.quietUntil = .max
        try world.withCluster {
            world.advance(by: 5_000_000)
            let leader = try #require(world.leader)
            let others = world.hosts.filter { $0.id != leader.id }
            let follower = try #require(others[0].member)
            let cluster = SteadyCluster(world: world, leader: leader, follower: follower, otherFollower: others[1])
            cluster.write(.grant(lease: lease, seconds: 60))
            body(cluster)
        }
        #expect(world.checks.violation == nil)
    }

    /// Proposes the command at the leader, and leaves all members the time to apply it.
    func write(_ command: MVCCCommand) {
        world.step(leader.process) { _ = $0.replica.writes.propose(command, client: []) { _ in } }
        world.advance(by: 4 * Self.messageDelay)
    }
}
