import Testing

@testable import ReplicaHost

@Suite("Groups that wait for company")
struct GroupPolicyTests {
    /// Of so many proposals that left at 0 and were answered at 1000.
    private func afterRound(of count: Int) -> GroupPolicy {
        var policy = GroupPolicy()
        policy.left(waiting: count, at: 0)
        policy.answered(at: 1000)
        return policy
    }

    private func hold(_ policy: GroupPolicy, _ count: Int, bytes: Int = 0, isAlone: Bool = false, at now: Int64 = 1100) -> Int64? {
        var policy = policy
        return policy.hold(count: count, bytes: bytes, waiting: count, isAlone: isAlone, at: now)
    }

    @Test("They wait for those that were answered with them, as long as that took, unless they are enough")
    func company() {
        let policy = afterRound(of: 64)
        #expect(hold(policy, 1) == 2000 && hold(policy, 63) == 2000)
        #expect(hold(policy, 64) == nil && hold(policy, 1, at: 2000) == nil)
        #expect(hold(policy, 1, bytes: 1 << 20) == nil && hold(policy, 30, isAlone: true) == nil && hold(afterRound(of: 1000), 200) == nil)
    }

    @Test("A few clients never wait", arguments: 0...3)
    func few(count: Int) { #expect(hold(afterRound(of: count), 1) == nil) }

    @Test("Behind a round that is slow, or never ends, the wait is bounded")
    func bounded() {
        var policy = GroupPolicy()
        policy.left(waiting: 10, at: 0)
        let deadlines = [100, 200, 100 + GroupPolicy.nanosecondsMax].map { policy.hold(count: 1, bytes: 0, waiting: 11, isAlone: false, at: $0) }
        #expect(deadlines == [100 + GroupPolicy.nanosecondsMax, 100 + GroupPolicy.nanosecondsMax, nil])
        policy = GroupPolicy()
        policy.left(waiting: 10, at: 0)
        policy.answered(at: 1 << 32)
        #expect(hold(policy, 1, at: 1 << 32) == 1 << 32 + GroupPolicy.nanosecondsMax)
    }

    @Test("Where nobody comes back hardly any group waits; where they do again, all do")
    func inVain() {
        var policy = GroupPolicy()
        func waits(coming: Int) -> Int {
            (0..<2000).count { _ in
                policy.left(waiting: 10, at: 0)
                policy.answered(at: 1000)
                guard let deadline = policy.hold(count: 1, bytes: 0, waiting: 1, isAlone: false, at: 1000) else { return false }
                return policy.hold(count: coming, bytes: 0, waiting: coming, isAlone: false, at: deadline) == nil
            }
        }
        #expect((1..<10).contains(waits(coming: 5)))
        _ = waits(coming: 10)
        #expect(waits(coming: 10) == 2000)
    }
}
