import Codec
import MVCC
import Raft
import Testing

@testable import ReplicaCore
@testable import Replication

@Suite("Many waiting requests")
struct WorkSliceTests {
    private let host = FakeHost()

    private func fireTimers() { for timer in exchange(&host.timers, with: []) { timer() } }

    /// Fires the timers until `count` reaches `total`, and returns its largest step, starting from 0.
    private func largestStep(of count: () -> Int, upTo total: Int) -> Int {
        var largest = count()
        for _ in 0..<200 where count() < total {
            let before = count()
            fireTimers()
            largest = max(largest, count() - before)
        }
        #expect(count() == total)
        return largest
    }

    @Test func anyNumberOfReadsWaitAndAreReleasedInSlices() {
        let replica = host.makeReplica(voters: 3)
        func receive(_ body: Message.Body) {
            replica.peers.receive([
                .raft(Message(from: MemberID(2), to: MemberID(1), term: 1, body: body), payloads: [])
            ])
        }
        var served = 0
        for _ in 0..<70_000 { replica.reads.waitForReadIndex { if $0 == nil { served += 1 } } }
        fireTimers()
        receive(.heartbeat(round: 1, commit: 0))
        // It arrives after the request was sent, so the response does not cover it.
        replica.reads.waitForReadIndex { _ in Issue.record("a read was released by an earlier round") }
        for case .raft(let message, _) in host.sent {
            if case .readIndex(let context) = message.body { receive(.readIndexReply(context: context, index: 0)) }
        }
        #expect(largestStep(of: { served }, upTo: 70_000) <= WorkSlice.count)
        withExtendedLifetime(replica) {}
    }

    @Test func fullDiskFailsWritesInSlices() {
        let replica = host.makeReplica(voters: 3) {
            $0.maxPendingProposals = 4
            $0.maxPendingProposalBytes = 4096
        }
        var failed = 0
        for _ in 0..<3000 { _ = replica.writes.propose(.compact(revision: 1), client: []) { _ in failed += 1 } }
        #expect(failed == 0)
        replica.receive([.writeStalled(.log, .diskFull)])
        #expect(largestStep(of: { failed }, upTo: 3000) <= WorkSlice.count)
        withExtendedLifetime(replica) {}
    }

    @Test func queuedWriteWaitsOnlyOneTimeoutWithoutALeader() {
        let replica = host.makeReplica(voters: 3) { $0.maxPendingProposals = 1 }
        var failed = 0
        for _ in 0..<2 {
            host.monotonic += 1
            _ = replica.writes.propose(.compact(revision: 1), client: []) { _ in failed += 1 }
        }
        for step in [replica.context.requestTimeout - 1, 1] {
            host.monotonic += step
            replica.work.perform { replica.proposals.failTimedOut(at: host.monotonic) }
        }
        #expect(failed == 2)
    }

    @Test func deletionPassesOnlyTheHeldPutsOfOtherKeys() {
        let replica = host.makeReplica(voters: 3)
        host.pendingBytesAllowed = 0
        _ = replica.writes.propose(.operation(.put(PutRequest(key: [1], value: []))), client: []) { _ in }
        _ = replica.writes.propose(.operation(.delete(DeleteRequest(KeyRange([1])))), client: []) { _ in }
        #expect(replica.proposals.count == 0)
        _ = replica.writes.propose(.operation(.delete(DeleteRequest(KeyRange([2])))), client: []) { _ in }
        #expect(replica.proposals.count == 1)
        host.pendingBytesAllowed = .max
        replica.work.perform { replica.proposals.failTimedOut(at: host.monotonic) }
        #expect(replica.proposals.count == 3)
    }

    @Test func timeoutsAreSpreadOverSeveralTicks() {
        let replica = host.makeReplica(voters: 3)
        replica.start {}
        var failed = 0
        for _ in 0..<3000 { replica.reads.waitForReadIndex { _ in failed += 1 } }
        host.monotonic += 60_000_000_000
        let counts = (0..<3).map { _ in
            fireTimers()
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
