import ReplicaCore
import V2Store

/// A client that writes new v2 keys with a TTL through any member, including one that is paused.
final class TTLClient: BackgroundClient {
    private unowned let world: World
    private let number: Int
    private var random: SimulatedRandom

    init(_ world: World, _ number: Int, _ random: SimulatedRandom) {
        self.world = world
        self.number = number
        self.random = random
    }

    var isCurrent: Bool { true }

    func act() -> UInt64 {
        guard !world.isCalm, let member = world.pickServer(&random, leaderPercent: 10) else { return 1_000_000 }
        let ttl = random.within(1_000_000...20_000_000)
        var command = Command(.set, World.path(of: "ttl-\(number)-\(world.now)"))
        command.ttl = Int64(ttl) * 1000
        world.checks.ttls.sent(command.path, ttl: ttl, at: world.now)
        world.submit(to: member) { [bug = world.settings.plantedBug] member in
            if bug == .ttlFromReceiver { command.startTTL(at: member.replica.statistics.status.ttlNow) }
            _ = member.replica.writes.propose(command, client: []) { _ in }
        }
        return random.skewed(10_000...6_000_000)
    }
}
