import Testing

@testable import Workers

@Suite("Flush policy")
struct FlushPolicyTests {
    private func dueAt(_ changes: Int, each bytes: Int) -> Int64? {
        (0...2000).first { FlushPolicy(changes: changes, bytes: changes * bytes).isDue(age: $0, idle: 0) }
    }

    @Test("A small buffer is flushed soon, a larger one later, and a full one at once")
    func flushAgeDependsOnBufferSize() {
        #expect(dueAt(1, each: 300) == 200 && dueAt(5000, each: 300) == 1500)
        #expect(dueAt(50_000, each: 300) == 0 && dueAt(16, each: 1 << 20) == 0)
    }

    @Test("A buffer is flushed when writes pause")
    func idleBufferIsFlushed() {
        #expect(FlushPolicy(changes: 5000, bytes: 1 << 20).isDue(age: 300, idle: 200))
    }

    @Test("On a small disk, a buffer is due at the size that the free space allows")
    func bufferIsDueAtTheSizeThatFreeSpaceAllows() {
        #expect(!FlushPolicy(changes: 20, bytes: 2 << 20).isDue(age: 0, idle: 0))
        #expect(FlushPolicy(changes: 20, bytes: 2 << 20, bytesAllowed: 2 << 20).isDue(age: 0, idle: 0))
    }

    /// The policy for a buffer of small changes, after a flush of 5,000 wrote this many pages.
    private func policy(changes: Int, afterPages pages: Int) -> FlushPolicy {
        let overhead = FlushPolicy(changes: 5000, bytes: 5000 * 300).measuredOverhead(writtenBytes: pages * 4096)
        return FlushPolicy(changes: changes, bytes: changes * 300, overheadPerChange: overhead)
    }

    @Test("Changes that dirty a page each fill a buffer long before adjacent ones do")
    func scatteredChangesFillABufferEarly() {
        #expect(!policy(changes: 8000, afterPages: 5000).isFull)
        let full = policy(changes: 8500, afterPages: 5000)
        #expect(full.isDue(age: 0, idle: 0) && !full.blocksApply)
        #expect(policy(changes: 9500, afterPages: 5000).blocksApply)
        #expect(!policy(changes: 49_000, afterPages: 200).isDue(age: 0, idle: 0))
    }

    @Test("A flush that wrote very many pages does not make the next buffers tiny, and expiry leaves room in them")
    func overheadIsLimited() {
        let policy = policy(changes: 3000, afterPages: 1_000_000)
        #expect(!policy.isFull && policy.delaysExpiry)
    }

    @Test("A small or empty flush leaves the estimate as it is", arguments: [0, 1, 100])
    func smallFlushIsNotMeasured(changes: Int) {
        #expect(
            FlushPolicy(changes: changes, bytes: 0, overheadPerChange: 77).measuredOverhead(writtenBytes: 1 << 20) == 77
        )
    }

    @Test("The headroom grows with the deleted keys, and halves with each later flush")
    func headroomFollowsLargeDeletions() {
        #expect([0, 10_000, 30_000, 50_000_000].map { FlushPolicy.headroom(deletedKeys: $0) } == [1, 2, 4, 8])
        #expect([8, 4, 2, 1].map { FlushPolicy.headroom(deletedKeys: 0, after: $0) } == [4, 2, 1, 1])
    }

    @Test("Only behind a large deletion are writes held back, and before applying has to wait")
    func writesAreHeldBeforeApplyWaits() {
        let policies = [127, 128, 144].map { FlushPolicy(changes: 60_000, bytes: $0 << 20, headroom: 8) }
        #expect(policies.map(\.pendingBytesAllowed) == [1 << 20, 0, 0])
        #expect(policies.map(\.blocksApply) == [false, false, true])
        #expect(FlushPolicy(changes: 60_000, bytes: 144 << 20).pendingBytesAllowed == .max)
    }

    @Test func smallDiskOrHistoryLimitsTheHeadroom() {
        let policies = [
            FlushPolicy(changes: 20, bytes: 2 << 20, bytesAllowed: 2 << 20, headroom: 8),
            FlushPolicy(changes: 100_000, bytes: 1 << 20, bytesAllowed: 64 << 20, headroom: 8),
            FlushPolicy(changes: 20, bytes: 32 << 20, historyBytesAllowed: 96 << 20, headroom: 8),
        ]
        for policy in policies { #expect(policy.pendingBytesAllowed == 0 && !policy.blocksApply) }
    }

    @Test("On a small disk, the dirty pages of a buffer are limited too")
    func dirtyPagesAreLimitedByFreeSpace() {
        #expect(FlushPolicy(changes: 600, bytes: 1 << 17, bytesAllowed: 2 << 20, overheadPerChange: 4096).isFull)
    }
}
