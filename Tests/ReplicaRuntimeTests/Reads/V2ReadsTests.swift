import NIOCore
import Storage
import Testing
import V2Store

@testable import ReplicaRuntime

@Suite("Pending v2 reads")
struct V2ReadsTests {
    private var reads = V2Reads(maxPending: 2, maxCacheBytes: 1 << 20)
    private let completed = Shared<[String]>([])
    private let node = TreeNode(isDirectory: false, value: [1], created: 4, modified: 4)

    private func unwrap<Value>(_ value: Value?, at location: SourceLocation = #_sourceLocation) throws -> Value {
        try #require(value, sourceLocation: location)
    }

    private func completion(_ name: String) -> (ReadResult) -> Void { { [completed] _ in completed.change { $0.append(name) } } }

    private func perform(_ callback: DeferredCallback?) {
        if case .read(let reply) = callback { reply.complete() }
    }

    @Test("A member catches up once, which clears its startup barrier")
    mutating func memberCatchesUpOnceAndBarrierIsCleared() {
        #expect(!reads.hasCaughtUp)
        let barrier = reads.beginBarrier()
        #expect(reads.isBarrier(barrier) && !reads.isBarrier(barrier + 1))
        let isFirst = reads.markCaughtUp()
        #expect(isFirst && reads.hasCaughtUp && !reads.isBarrier(barrier))
        let isFirstAgain = reads.markCaughtUp()
        #expect(!isFirstAgain)
        _ = reads.beginBarrier()
        #expect(reads.hasCaughtUp)
    }

    @Test("A file that was read at a different index than the cache's is returned but not cached")
    mutating func fileOfOtherIndexIsNotCached() throws {
        let request = try unwrap(reads.dispatch("/k", recursive: false, completion("late")))
        perform(reads.complete(request.number, ReadResult(.found(.file(node)), index: 4), keysIndex: 5))
        let isCached = reads.cachedFile("/k", recursive: false) != nil
        #expect(completed.value == ["late"] && !isCached)
    }

    @Test("A released quorum read is served from the cache if possible, and otherwise dispatched with its number")
    mutating func releasedReadUsesCacheOrApplyThread() throws {
        let first = try unwrap(reads.awaitReadIndex("/k", recursive: false, start: 0, timeout: 10, completion("first")))
        guard case .dispatch(let request) = reads.release(first, keysIndex: 4) else { return #expect(Bool(false)) }
        #expect(request.number == first && request.path == "/k")
        perform(reads.complete(first, ReadResult(.found(.file(node)), index: 4), keysIndex: 4))
        let second = try unwrap(reads.awaitReadIndex("/k", recursive: false, start: 0, timeout: 10, completion("second")))
        guard case .completed(let callback) = reads.release(second, keysIndex: 4) else { return #expect(Bool(false)) }
        #expect(completed.value == ["first"])
        perform(callback)
        #expect(completed.value == ["first", "second"])
        guard case .notPending = reads.release(second, keysIndex: 4) else { return #expect(Bool(false)) }
    }

    @Test("Pending reads are bounded; timed-out reads fail and withdrawn reads do not complete")
    mutating func pendingReadsAreBoundedAndWithdrawnReadsDoNotComplete() throws {
        let plain = try (0..<2).map { _ in try unwrap(reads.dispatch("/k", recursive: false, completion("plain"))) }
        #expect(reads.dispatch("/k", recursive: false, completion("plain")) == nil)
        let quorumReads = try (0..<2).map { _ in
            try unwrap(reads.awaitReadIndex("/k", recursive: false, start: 0, timeout: 10, completion("asked")))
        }
        #expect(reads.awaitReadIndex("/k", recursive: false, start: 0, timeout: 10, completion("asked")) == nil)
        #expect(reads.withdraw(quorumReads[0]) && !reads.withdraw(plain[0].number))
        #expect(plain[0].cancellation.isCancelled && !plain[1].cancellation.isCancelled)
        for late in reads.takeTimedOut(at: 10) { perform(V2Reads.failure(of: late, .timedOut)) }
        #expect(completed.value == ["asked"])
        perform(reads.complete(plain[0].number, ReadResult(.refused(.keyNotFound("/k")), index: 4), keysIndex: 4))
        #expect(completed.value == ["asked"])
        for callback in reads.failAll(.stopped) { perform(callback) }
        #expect(completed.value == ["asked", "plain"])
    }
}
