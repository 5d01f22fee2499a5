import Codec
import Testing

@testable import ReplicaCore

@Suite("Group commit policy")
struct GroupCommitPolicyTests {
    /// A policy after a batch of `count` proposals that was proposed at time 0 and completed at 1000.
    private func afterRound(of count: Int) -> GroupCommitPolicy {
        var policy = GroupCommitPolicy()
        policy.recordProposal(waiting: count, at: .zero)
        policy.recordCompletion(at: MonotonicTime(1000))
        return policy
    }

    private func delayDeadline(
        _ policy: GroupCommitPolicy, _ count: Int, bytes: Int = 0, isSingleVoter: Bool = false, at now: Int64 = 1100
    ) -> Int64? {
        var policy = policy
        return policy.delayDeadline(
            count: count, bytes: bytes, waiting: count, isSingleVoter: isSingleVoter, at: MonotonicTime(now))?
            .nanoseconds
    }

    @Test("A batch waits for the size of the previous one, for at most one round, unless it is already large")
    func batchWaitsForPreviousBatchSizeUpToOneRound() {
        let policy = afterRound(of: 64)
        #expect(delayDeadline(policy, 1) == 2000 && delayDeadline(policy, 63) == 2000)
        #expect(delayDeadline(policy, 64) == nil && delayDeadline(policy, 1, at: 2000) == nil)
        #expect(
            delayDeadline(policy, 1, bytes: 1 << 20) == nil && delayDeadline(policy, 30, isSingleVoter: true) == nil
                && delayDeadline(afterRound(of: 1000), 200) == nil)
    }

    @Test("A batch is never delayed when there are few clients", arguments: 0...3)
    func batchIsNotDelayedWithFewClients(count: Int) { #expect(delayDeadline(afterRound(of: count), 1) == nil) }

    @Test("The delay is bounded when the previous round is slow or never completes")
    func delayIsBoundedAfterSlowRound() {
        var policy = GroupCommitPolicy()
        policy.recordProposal(waiting: 10, at: .zero)
        let deadlines = [100, 200, 100 + GroupCommitPolicy.maxDelayNanoseconds].map {
            policy.delayDeadline(count: 1, bytes: 0, waiting: 11, isSingleVoter: false, at: MonotonicTime($0))?
                .nanoseconds
        }
        #expect(
            deadlines == [
                100 + GroupCommitPolicy.maxDelayNanoseconds, 100 + GroupCommitPolicy.maxDelayNanoseconds, nil,
            ])
        policy = GroupCommitPolicy()
        policy.recordProposal(waiting: 10, at: .zero)
        policy.recordCompletion(at: MonotonicTime(1 << 32))
        #expect(delayDeadline(policy, 1, at: 1 << 32) == 1 << 32 + GroupCommitPolicy.maxDelayNanoseconds)
    }

    @Test("The policy backs off when waiting gains nothing, and recovers when it helps again")
    func policyBacksOffWhenWaitingGainsNothing() {
        var policy = GroupCommitPolicy()
        func delayedBatches(arriving: Int) -> Int {
            (0..<2000).count { _ in
                policy.recordProposal(waiting: 10, at: .zero)
                policy.recordCompletion(at: MonotonicTime(1000))
                guard
                    let deadline = policy.delayDeadline(
                        count: 1, bytes: 0, waiting: 1, isSingleVoter: false, at: MonotonicTime(1000))
                else {
                    return false
                }
                return policy.delayDeadline(
                    count: arriving, bytes: 0, waiting: arriving, isSingleVoter: false, at: deadline)
                    == nil
            }
        }
        #expect((1..<10).contains(delayedBatches(arriving: 5)))
        _ = delayedBatches(arriving: 10)
        #expect(delayedBatches(arriving: 10) == 2000)
    }
}
