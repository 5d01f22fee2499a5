import Codec
import MVCC
import Raft

/// The clients that watch and hold leases, and the liveness checks for them.
extension World {
    func startBackgroundClients() {
        for _ in 0..<settings.v3Watchers { background.append(V3WatchClient(self, random.fork())) }
        for _ in 0..<settings.v2Watchers { background.append(V2WatchClient(self, random.fork())) }
        for _ in 0..<settings.leaseHolders { background.append(LeaseClient(self, random.fork())) }
        for number in 0..<settings.ttlWriters { background.append(TTLClient(self, number, random.fork())) }
        for _ in 0..<settings.indexReaders { background.append(ReadIndexClient(self, random.fork())) }
        for client in background { schedule(after: random.below(2_000_000), .background(client)) }
    }

    func act(_ client: any BackgroundClient) {
        let pause = client.act()
        // Wake up by the start of the calm phase.
        let rest =
            isQuiet && !isCalm
            ? min(random.within(World.quietPauses), settings.safetyPhase - min(now, settings.safetyPhase)) : 0
        schedule(after: pause + rest, .background(client))
    }

    func newLeaseID() -> Int64 {
        lastLeaseID += 1
        return lastLeaseID
    }

    /// Passes the effects of an entry to the checkers when the first member applies it.
    func observe(_ entry: LogEntry, _ outcome: AppliedOutcome, hasLargeDeletions: Bool) {
        guard entry.index > lastObserved else { return }
        lastObserved = entry.index
        switch outcome {
        case .event(let event): checks.v2Events.applied(event)
        case .expired(let events):
            for event in events {
                count("v2 keys expired")
                checks.v2Events.applied(event)
                checks.check { () throws(Violation) in try checks.ttls.expired(event.path, at: now) }
            }
        case .mvcc(.success(.granted(let lease, let seconds)), _, _):
            count("leases granted")
            traceEvent("lease \(lease) is granted for \(seconds) s at index \(entry.index)")
            checks.leases.granted(lease, seconds: seconds, at: now)
        case .mvcc(.success(.revoked(let leases)), let events, _):
            guard case .revoke(_, let isExpiry) = MVCCCodec.decode(entry.payload) else { return }
            if !events.isEmpty || hasLargeDeletions { count("leases ended with keys") }
            for lease in leases {
                count(isExpiry ? "leases expired" : "leases revoked")
                traceEvent("lease \(lease) \(isExpiry ? "expires" : "is revoked") at index \(entry.index)")
                checks.check { () throws(Violation) in try checks.leases.ended(lease, isExpiry: isExpiry, at: now) }
            }
        case .mvcc(.success(.checkpointed), _, _): count("lease checkpoints")
        default: break
        }
    }

    // MARK: Liveness

    /// Whether all leases have ended, because none is renewed in the calm phase, and all watchers have received all
    /// events.
    var areBackgroundClientsDone: Bool {
        checks.leases.abandoned(since: now).isEmpty && background.allSatisfy(\.isCurrent)
    }

    func reportUnfinishedBackgroundWork() {
        checkAbandonedLeases(since: now)
        if !background.allSatisfy(\.isCurrent) {
            checks.report("watches catch up", "a watcher still lacks events: \(state)")
        }
    }

    func checkAbandonedLeases(since time: UInt64) {
        let leases = checks.leases.abandoned(since: time)
        if !leases.isEmpty { checks.report("abandoned leases end", "the leases \(leases) still exist: \(state)") }
    }
}
