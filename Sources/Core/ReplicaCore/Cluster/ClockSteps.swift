import Codec
import Raft

/// Keeps the time of day right, on the leader, and records each step in the log.
///
/// The entry lets the TTL clock continue after a restart, and tells readers of the history which times are in doubt.
final class ClockSteps: ReplicaComponent {
    let context: ReplicaContext
    private let proposals: Proposals
    private var appliedOffset: Int64
    /// The monotonic time at which the step in flight counts as lost.
    /// A step is relative to the applied one, so there is only one at a time.
    private var pendingUntil = MonotonicTime.min
    /// The last term in which this member has announced its clocks as the leader's.
    private var announcedTerm: Term?

    init(_ context: ReplicaContext, _ proposals: Proposals, ttlClockOffset: Int64) {
        self.context = context
        self.proposals = proposals
        appliedOffset = ttlClockOffset
    }

    func handleApplied(time: Int64, ttlClockOffset: Int64) {
        if ttlClockOffset != appliedOffset {
            appliedOffset = ttlClockOffset
            pendingUntil = .min
        }
        if clock.isEstimated {
            clock.estimate(lastTime: time, ttlClockOffset: ttlClockOffset, voters: raft.configuration.voters)
        }
        if announcedTerm != raft.term { stepIfDue() }
    }

    /// Sends a new leader's clocks ahead of its entries, so that any successor that has an entry also has the clock of
    /// its TTL. An estimate is not final before the log is applied; no TTL starts until then.
    func handleElection() {
        guard !clock.isEstimated else { return }
        clock.lead(in: raft.term)
        network.broadcastTime()
    }

    /// A new leader first applies its opening entry, and with that all earlier steps.
    func stepIfDue() {
        guard raft.isEstablishedLeader, timers.monotonic >= pendingUntil, !disk.isStalled, !disk.isStopping else {
            return
        }
        clock.lead(in: raft.term)
        clock.correct(voters: raft.configuration.voters)
        let step = Int64(clamping: Int128(appliedOffset) - Int128(clock.ttlClockOffset))
        guard step != 0 || announcedTerm != raft.term else { return }
        announcedTerm = raft.term
        network.broadcastTime()
        guard step != 0 else { return }
        pendingUntil = timers.monotonic + context.requestTimeout
        proposals.addToBatch(
            ClockCodec.encode(
                step: step, ttlClockOffset: clock.ttlClockOffset, time: clock.now, request: proposals.newRequest()))
    }
}
