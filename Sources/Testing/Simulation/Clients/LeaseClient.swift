import Auth
import MVCC
import ReplicaCore

/// A client that holds one lease at a time. It attaches keys to it, keeps it alive through any member, often at the
/// last moment, and finally revokes or abandons it. It does not wait for one response before it sends the next request.
final class LeaseClient: BackgroundClient {
    private unowned let world: World
    private var random: SimulatedRandom
    private var lease: (id: Int64, seconds: Int64)?
    /// The last lease that the client has revoked or lost. It keeps asking for it, and may grant its ID again.
    private var former: Int64?

    init(_ world: World, _ random: SimulatedRandom) {
        self.world = world
        self.random = random
    }

    var isCurrent: Bool { true }

    func act() -> UInt64 {
        guard !world.isCalm, let member = world.pickServer(&random) else { return 1_000_000 }
        if let former, random.happens(30) { ask(for: former, renews: random.happens(70), on: member) }
        guard let (id, seconds) = lease else {
            grant(on: member)
            return random.within(100_000...1_000_000)
        }
        switch random.below(20) {
        case 0...1:
            lease = nil
            world.count("leases abandoned")
        case 2...3:
            lease = nil
            former = id
            propose(.revoke(leases: [id], isExpiry: false), on: member)
            // A keep-alive races with the revoke.
            return random.below(UInt64(10_000))
        case 4...6:
            var put = PutRequest(key: Array("x\(random.below(8))".utf8), value: [])
            put.lease = id
            propose(.operation(.put(put)), on: member)
        case 7...8: ask(for: id, renews: false, on: member)
        default:
            ask(for: id, renews: true, on: member)
            if random.happens(20) { return UInt64(seconds) * 1_000_000 - 100_000 + random.below(UInt64(400_000)) }
        }
        return random.skewed(1_000...UInt64(seconds) * 700_000)
    }

    private func grant(on member: SimulatedMember) {
        let id = (random.happens(30) ? former : nil) ?? world.newLeaseID()
        let seconds = Int64(1 + random.below(4))
        propose(.grant(lease: id, seconds: seconds), on: member) { [self] in
            if case .done = $0, lease == nil { lease = (id, seconds) }
        }
    }

    private func propose(
        _ command: MVCCCommand, on member: SimulatedMember,
        completion: @escaping (MVCCResult<MVCCOutcome>) -> Void = { _ in }
    ) {
        world.submit(to: member) { _ = $0.replica.writes.propose(command, client: [], completion: completion) }
    }

    /// Sends a keep-alive or a time-to-live request.
    private func ask(for id: Int64, renews: Bool, on member: SimulatedMember) {
        let sent = world.now
        let withKeys = random.happens(50)
        let isForwarded = member.role != .leader
        if renews { world.checks.leases.sentKeepAlive(id, at: sent) }
        let completion = { [self] (result: Result<LeaseTime?, Unavailable>) in
            guard case .success(let time) = result else { return }
            let checks = world.checks
            checks.addToDigest(14, UInt64(id), world.now, time == nil ? 0 : 1)
            guard time != nil else {
                world.count("leases reported as gone")
                if lease?.id == id {
                    lease = nil
                    former = id
                }
                return checks.check { () throws(Violation) in try checks.leases.reportedGone(id, sent: sent) }
            }
            world.count(
                !renews ? "lease TTLs reported" : isForwarded ? "leases renewed through a follower" : "leases renewed")
            checks.check { () throws(Violation) in try checks.leases.reportedAlive(id, isRenewed: renews, sent: sent) }
        }
        world.submit(to: member) { member in
            guard renews else {
                return member.replica.leases.timeToLive(lease: id, keys: withKeys ? .all : nil, completion: completion)
            }
            member.replica.leases.keepAlive(lease: id, completion: completion)
        }
    }
}
