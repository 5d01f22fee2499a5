import Testing

@testable import ReplicaCore

@Suite("Many waiting requests")
struct WorkSliceTests {
    private let host = FakeHost()

    @Test func timeoutsAreSpreadOverSeveralTicks() {
        let replica = host.makeReplica(voters: 3)
        replica.start {}
        var failed = 0
        for _ in 0..<3000 { replica.reads.waitForReadIndex { _ in failed += 1 } }
        host.monotonic += 60_000_000_000
        let counts = (0..<3).map { _ in
            let timers = host.timers
            host.timers = []
            for timer in timers { timer() }
            return failed
        }
        #expect(counts == [1024, 2048, 3000])
        withExtendedLifetime(replica) {}
    }

    @Test func renewalsThatWaitForALeaderShareOneTimer() {
        let replica = host.makeReplica(voters: 3)
        for lease in Int64(1)...100 { replica.leases.keepAlive(lease: lease) { _ in } }
        #expect(host.timers.count == 1)
    }

    @Test func dueQueueReturnsEachRequestOnceAtItsLatestTime() {
        var queue = DueQueue<Int>()
        for number in UInt64(1)...10 { queue.add(number, at: 5) }
        for number in UInt64(4)...10 { queue.remove(number) }
        queue.add(1, at: 9)
        #expect(queue.take(upTo: 8, maxCount: 1).map(\.0) == [2])
        #expect(queue.take(upTo: 9).map(\.0) == [3, 1])
    }

    @Test func cacheServesOnlyAViewAtItsOwnIndex() {
        var cache = ReadCache(maxBytes: 1 << 20)
        cache.index = 5
        cache.insert(.init(isDirectory: false, value: [1], created: 5, modified: 5), at: "/k")
        let hits = [4, 5].map { cache.serve("/k", recursive: false, at: $0) != nil }
        #expect(hits == [false, true])
    }
}
