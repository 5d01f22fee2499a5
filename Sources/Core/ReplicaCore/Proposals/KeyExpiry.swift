import Codec
import V2Store

/// Removes expired v2 keys, on the leader.
///
/// Keys expire in slices of one entry each, because many keys with the same expiration would otherwise block other
/// requests for seconds. The apply thread computes where a slice ends, and the entry expires everything up to there.
final class KeyExpiry: ReplicaComponent {
    let context: ReplicaContext
    private let proposals: Proposals
    /// The next expiration in nanoseconds on the TTL clock.
    var earliest: Int64?
    /// Whether a slice is in flight. It stays in flight until its entry is applied or the leader changes.
    private var isExpiring = false

    init(_ context: ReplicaContext, _ proposals: Proposals, earliest: Int64?) {
        self.context = context
        self.proposals = proposals
        self.earliest = earliest
    }

    /// Starts a slice if a key has expired. A new leader first applies its opening entry, and thereby learns how far
    /// the previous leader's clock had advanced.
    func expire() {
        guard raft.isEstablishedLeader, disk.canExpire else { return }
        let now = clock.ttlNow
        guard !isExpiring, let earliest, earliest <= now else { return }
        isExpiring = true
        stateQueue.findExpirySlice(upTo: now)
    }

    func proposeSlice(upTo time: Int64) {
        guard raft.isEstablishedLeader, disk.canExpire, !disk.isStopping, time <= clock.ttlNow else {
            return endSlice()
        }
        var command = Command(.expire, .root)
        command.ttlClockOffset = clock.ttlClockOffset
        command.expiration = time
        let payload = CommandCodec.encode(command, time: clock.now, client: [], request: proposals.newRequest())
        // Never forwarded, because the next leader's clock may be behind this one.
        let last = raft.machine.core.last
        raft.step(.leaderProposed([payload]))
        if raft.machine.core.last == last { endSlice() }
    }

    func endSlice() { isExpiring = false }

    /// Returns true if the batch has expired a slice.
    func handleApplied(_ batch: AppliedBatch) -> Bool {
        earliest = batch.earliestExpiration
        for index in batch.results.indices {
            guard case .expired = batch.results[index].outcome else { continue }
            endSlice()
            return true
        }
        return false
    }
}
