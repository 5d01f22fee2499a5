import Codec
import Testing

@testable import Workers

@Suite("Telling a trickle from a person")
struct TrickleRuleTests {
    /// The seconds, of those at which a write is made, at which it is flushed at once.
    private func promptWrites(at seconds: [Int64]) -> [Int64] {
        var rule = TrickleRule()
        return seconds.filter { second in
            rule.recordWrite(at: MonotonicTime(second * 1_000_000_000))
            defer { rule.recordSmallFlush() }
            return !rule.isTrickling
        }
    }

    @Test func onlyTheFirstWritesOfATrickleAreFlushedAtOnce() {
        #expect(promptWrites(at: Array(1...100)) == Array(1...10))
    }

    @Test func writesAfterAPauseAreFlushedAtOnceAgain() {
        #expect(promptWrites(at: Array(1...100) + [110, 111, 113]).suffix(3) == [110, 111, 113])
    }

    @Test func bufferDoesNotWaitIfItIsLargeOrSpaceIsShort() {
        #expect(FlushPolicy(changes: 100, bytes: 200_000).mayWait)
        #expect(!FlushPolicy(changes: 5000, bytes: 200_000).mayWait)
        #expect(!FlushPolicy(changes: 100, bytes: 200_000, historyBytesAllowed: 1 << 20).mayWait)
        #expect(!FlushPolicy(changes: 100, bytes: 30_000, historyBytesAllowed: 48 << 20, deletions: 100).mayWait)
        #expect(!FlushPolicy(changes: 1, bytes: 100, bytesAllowed: 512 << 10).mayWait)
    }
}
