import Codec
import Testing

@testable import Workers

@Suite("The pacing of background writes")
struct PacingRuleTests {
    private var rule = PacingRule()
    private var now = MonotonicTime.zero

    /// Returns the pause after the last of some slices, each of which follows a commit of this duration.
    @discardableResult
    private mutating func pause(afterCommitsOf nanoseconds: Int64, count: Int = 1, backlog: Double = 0) -> Int64 {
        (1...count).reduce(0) { _, _ in
            rule.recordCommit(from: now - nanoseconds, to: now)
            let pause = rule.pauseAfterSlice(backlog: backlog, at: now)
            now += pause
            return pause
        }
    }

    @Test(arguments: [100_000, 20_000_000] as [Int64])
    mutating func slowCommitsLowerTheRateOnAnyDisk(usual: Int64) {
        #expect(pause(afterCommitsOf: usual, count: 1000) == PacingRule.intervals.lowerBound)
        #expect((1_900_000...2_000_000).contains(pause(afterCommitsOf: 50 * usual)))
        #expect((39_000_000...40_000_000).contains(pause(afterCommitsOf: 50 * usual, count: 20)))
    }

    @Test mutating func writerWithABacklogDoesNotYield() {
        #expect(pause(afterCommitsOf: 90_000_000, count: 2) > 0)
        #expect(pause(afterCommitsOf: 90_000_000, backlog: 1) == 0)
        let nearlyFull = FlushPolicy(changes: 40_000, bytes: 0)
        #expect(nearlyFull.backlog(age: 0) >= 1 && !nearlyFull.blocksApply)
        #expect(FlushPolicy(changes: 1, bytes: 1).backlog(age: 7500) >= 1)
    }

    @Test mutating func writersShareTheRateUntilTheLogIsIdle() {
        pause(afterCommitsOf: 90_000_000)
        let first = rule.pauseAfterSlice(backlog: 0, at: now)
        let second = rule.pauseAfterSlice(backlog: 0, at: now)
        #expect(second > first * 3 / 2)
        #expect(rule.pauseAfterSlice(backlog: 0, at: now + 100_000_000) == 0)
    }
}
