import Raft
import ReplicaCore
import Replication

/// A client that waits for a read index on any member, including learners and replaced leaders. The member must then
/// have applied all that any member had applied at the start.
///
/// The history of a key shows a stale read only if that key has just changed; this check needs no such luck. Requests
/// come in bursts, so that their rounds overlap.
final class ReadIndexClient: BackgroundClient {
    private unowned let world: World
    private var random: SimulatedRandom

    init(_ world: World, _ random: SimulatedRandom) {
        self.world = world
        self.random = random
    }

    var isCurrent: Bool { true }

    func act() -> UInt64 {
        let members = world.runningMembers
        guard !world.isCalm, !members.isEmpty else { return 1_000_000 }
        world.submit(to: random.pick(members)) { [self] in read(on: $0) }
        return random.happens(50) ? random.below(UInt64(3_000)) : random.skewed(world.settings.thinkTime)
    }

    private func read(on member: SimulatedMember) {
        // A member without peers asks for no index.
        guard member.replica.node.hasPeers else { return }
        let required = world.highestApplied
        member.replica.reads.waitForReadIndex { [self, weak member] failure in
            guard failure == nil, let member else { return }
            world.count("read indexes checked")
            let applied = member.machine.applied.index
            guard applied < required else { return }
            world.checks.report(
                "no stale read", "\(member.id) reads at entry \(applied), but \(required) was applied before it began")
        }
    }
}
