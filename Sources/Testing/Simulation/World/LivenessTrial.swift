import MVCC
import Raft
import ReplicaCore
import V2Store

/// A fault that stays until the healthy majority has completed every kind of operation.
package enum LastingFault: CaseIterable, Sendable {
    case hungLog
    case hungState
    /// The member's messages are lost, but it receives those of the others.
    case mute
    /// The member's messages arrive, but it receives none.
    case deaf
    case pause
    /// The member is cut off. The others have slow and unequal disks, whose syncs can outlast several election
    /// timeouts.
    case slowMajority
}

/// Gives a minority of a recovered cluster a fault that does not heal, and requires the rest to do everything.
///
/// A fault that heals hides a cluster that only waits for its end. TigerBeetle tests liveness this way
/// (https://tigerbeetle.com/blog/2023-07-06-simulation-testing-for-liveness).
struct LivenessTrial {
    private let world: World
    private let sick: [SimulatedHost]
    private let healthy: [SimulatedHost]

    /// Microseconds for one operation: five election timeouts, and the TTL of a key or a lease.
    private static let bound: UInt64 = 7_000_000
    /// Microseconds for a sync in a slow majority.
    private static let slowSyncs: [UInt64] = [0, 500_000, 2_500_000, 3_000_000]
    /// An election and a write take four syncs one after another, and votes can be split several times.
    private static let slowBound: UInt64 = 90_000_000
    /// Longer than the operations take together.
    private static let pause: UInt64 = 40_000_000

    /// Returns nil if the cluster tolerates no fault, or may still meet an injected corruption.
    init?(_ world: World) {
        guard let leader = world.leader else { return nil }
        var voters = world.random.shuffled(leader.machine.core.configuration.voters)
        if world.random.happens(70) { voters = [leader.id] + voters.filter { $0 != leader.id } }
        let hosts = voters.map { world.hosts[world.hostIndex(of: $0)] }
        guard hosts.count >= 3, !hosts.contains(where: \.isUnreliable) else { return nil }
        self.world = world
        sick = Array(hosts.prefix(1 + world.random.below((hosts.count - 1) / 2)))
        healthy = Array(hosts.dropFirst(sick.count))
    }

    func run(_ fault: LastingFault) {
        // Pauses of the safety phase may still be running.
        world.advance(by: (world.runningMembers.map(\.pausedUntil) + [world.now]).reduce(0, max) - world.now)
        world.traceEvent("lasting fault: \(fault) \(sick.map(\.id))")
        world.count("lasting faults")
        for host in sick { inject(fault, on: host) }
        defer { heal() }
        guard fault != .slowMajority else { return useSlowMajority() }
        useKeys()
        useLease()
        // The second change waits until the leader has applied the first.
        for host in healthy.prefix(2) {
            complete("a membership change") { replica, done in
                replica.memberChanges.change(.update(host.id.value, peerURLs: World.member(host.id).peerURLs)) {
                    if case .done = $0 { done() }
                }
            }
        }
        let requestTimeout = 5_000_000 + 2000 * world.settings.core.electionMilliseconds
        for host in sick where fault != .pause {
            complete("the withdrawal of \(host.id)", within: Self.bound + requestTimeout) { _, done in
                guard let status = host.member?.replica.statistics.status, !status.isLeader else { return }
                if status.fault != nil || status.leader == 0 { done() }
            }
        }
    }

    private func useSlowMajority() {
        for (host, time) in zip(healthy, world.random.shuffled(Self.slowSyncs)) { host.syncDelay = time }
        complete("a put in a slow majority", within: Self.slowBound) { replica, done in
            _ = replica.writes.propose(.operation(.put(PutRequest(key: Array("x0".utf8), value: []))), client: []) {
                if case .unavailable = $0 {} else { done() }
            }
        }
        for host in healthy { host.syncDelay = 0 }
    }

    private func inject(_ fault: LastingFault, on host: SimulatedHost) {
        switch fault {
        case .hungLog: host.hungFiles = [.log]
        case .hungState: host.hungFiles = [.state]
        case .mute: for other in world.hosts { world.network.block(from: host.id, to: other.id) }
        case .deaf: for other in world.hosts { world.network.block(from: other.id, to: host.id) }
        case .slowMajority: world.network.split([host.id], from: world.hosts.map(\.id).filter { $0 != host.id })
        case .pause: host.member?.pausedUntil = world.now + Self.pause
        }
    }

    /// Ends the fault, at times with a power cut that loses what the member has applied ahead of its disk.
    private func heal() {
        world.network.heal()
        for host in sick {
            host.hungFiles = []
            guard world.random.happens(50) else { continue }
            world.disk.crash(host.volume, seed: world.random.next())
            world.terminate(host.id, peersNotice: false)
            world.restart(host.id, after: 100_000)
        }
    }

    private func useKeys() {
        var command = Command(.set, World.path(of: "trial"))
        command.ttl = 500_000_000
        complete("a v2 write") { replica, done in
            _ = replica.writes.propose(command, client: []) { if case .applied = $0 { done() } }
        }
        complete("the expiry of a v2 key") { replica, done in
            _ = replica.reads.read(command.path, recursive: false, quorum: true, encoder: nil) {
                if case .rejected = $0.outcome { done() }
            }
        }
        write("a put", .operation(.put(PutRequest(key: Array("x0".utf8), value: []))))
        write("a compaction", .compact(revision: world.checks.revisions.current))
    }

    private func useLease() {
        var lease: Int64 = 0
        complete("a grant and a keep-alive") { [world] replica, done in
            let id = world.newLeaseID()
            _ = replica.writes.propose(.grant(lease: id, seconds: 1), client: []) { [weak replica] _ in
                replica?.leases.keepAlive(lease: id) {
                    guard case .success(.some) = $0 else { return }
                    lease = id
                    done()
                }
            }
        }
        complete("the expiry of a lease") { replica, done in
            replica.leases.timeToLive(lease: lease, keys: nil) { if case .success(nil) = $0 { done() } }
        }
    }

    /// The store may reject the command, because an earlier attempt can have been applied.
    private func write(_ name: String, _ command: MVCCCommand) {
        complete(name) { replica, done in
            _ = replica.writes.propose(command, client: []) { if case .unavailable = $0 {} else { done() } }
        }
    }

    /// Repeats `attempt` on one healthy member until it calls its second argument.
    private func complete(
        _ name: String, within bound: UInt64 = LivenessTrial.bound, _ attempt: (Replica, @escaping () -> Void) -> Void
    ) {
        let host = world.random.pick(healthy)
        let deadline = world.now + bound
        var isDone = false
        while !isDone, world.checks.isPassing {
            guard world.now < deadline else {
                return world.checks.report("liveness with a sick minority", "\(name) does not complete: \(world.state)")
            }
            if let member = host.member { world.step(member.process) { attempt($0.replica) { isDone = true } } }
            world.advance(by: 250_000)
        }
    }
}
