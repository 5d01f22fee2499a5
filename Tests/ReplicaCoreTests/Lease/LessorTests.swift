import Codec
import MVCC
import Raft
import Testing

@testable import ReplicaCore

extension LeaseTable {
    init(_ leases: [(id: Int64, seconds: Int64)], checkpoint: LeaseCheckpoint) {
        self.init()
        for (id, seconds) in leases { self[id] = Lease(seconds: seconds) }
        apply(checkpoint)
    }
}

extension Lessor {
    init(_ leases: [(id: Int64, seconds: Int64)], checkpoint: LeaseCheckpoint = LeaseCheckpoint()) {
        self.init(LeaseTable(leases, checkpoint: checkpoint))
    }

    /// A renewal that is confirmed at once.
    mutating func renew(_ lease: Int64, at now: MonotonicTime, committed: Index = 0) -> LeaseTime? {
        beginRenewal(lease, at: now) ? finishRenewal(lease, at: now, committed: committed) : nil
    }
}

@Suite("Lessor")
struct LessorTests {
    private static let second: Int64 = 1_000_000_000

    @Test("Leases expire only on the leader, which starts each with its full TTL plus a grace period")
    func newLeaderGrantsFullTTLPlusGrace() {
        var lessor = Lessor([(1, 10), (2, 20)])
        #expect(!lessor.hasExpired(at: .max) && lessor.renew(1, at: .zero) == nil && lessor.time(1, at: .zero) == nil)
        lessor.startLeading(at: MonotonicTime(100 * Self.second), grace: Self.second)
        #expect(!lessor.hasExpired(at: MonotonicTime(110 * Self.second)))
        #expect(lessor.time(1, at: MonotonicTime(100 * Self.second))?.remainingSeconds == 11)
        #expect(lessor.takeExpired(at: MonotonicTime(111 * Self.second), maxCount: 10) == [1])
        lessor.stopLeading()
        #expect(lessor.takeExpired(at: .max, maxCount: 10).isEmpty && lessor.list() == [1, 2])
    }

    @Test func newLeaderStartsTimersInSlicesAndServesEveryLeaseMeanwhile() {
        var lessor = Lessor((1...3000).map { ($0, 10) }, checkpoint: LeaseCheckpoint(clock: 0, deadlines: [2997: 4000]))
        lessor.startLeading(at: .zero, grace: 0)
        #expect(lessor.heapCount < 2000)
        #expect(lessor.time(2997, at: MonotonicTime(Self.second))?.remainingSeconds == 3 && lessor.list().first == 2997)
        #expect(lessor.renew(3000, at: MonotonicTime(Self.second)) != nil)
        lessor.revoked([2998, 2999])
        lessor.granted(2998, seconds: 9, at: MonotonicTime(Self.second))
        while lessor.fillHeap() {}
        var expired: [Int64] = []
        while lessor.hasExpired(at: MonotonicTime(10 * Self.second)) {
            expired += lessor.takeExpired(at: MonotonicTime(10 * Self.second), maxCount: 250)
        }
        let expected: [Int64] = [2997] + Array(1...2996) + [2998]
        #expect(expired == expected)
    }

    @Test func renewedLeasesAreRequeuedInSlices() {
        var lessor = Lessor((1...1500).map { ($0, 10) })
        lessor.startLeading(at: .zero, grace: 0)
        while lessor.fillHeap() {}
        for lease in Int64(1)..<1500 { _ = lessor.renew(lease, at: MonotonicTime(Self.second)) }
        #expect(lessor.takeExpired(at: MonotonicTime(10 * Self.second), maxCount: 10).isEmpty)
        #expect(lessor.takeExpired(at: MonotonicTime(10 * Self.second), maxCount: 10) == [1500])
    }

    @Test func leaseThatRanOutWhileRenewalsWereRejectedGetsItsFullTimeAgain() {
        var lessor = Lessor([(1, 10)])
        lessor.startLeading(at: .zero, grace: 0)
        lessor.extendAll(from: MonotonicTime(60 * Self.second))
        #expect(lessor.takeExpired(at: MonotonicTime(69 * Self.second), maxCount: 10).isEmpty)
        #expect(lessor.takeExpired(at: MonotonicTime(70 * Self.second), maxCount: 10) == [1])
    }

    @Test("A renewal defers the expiry, and an expiry is proposed again only after an interval")
    func renewalDefersExpiryAndExpiryIsRetriedAfterInterval() {
        var lessor = Lessor([])
        lessor.startLeading(at: .zero, grace: 0)
        lessor.granted(7, seconds: 5, at: .zero)
        lessor.granted(8, seconds: 5, at: .zero)
        #expect(
            lessor.renew(7, at: MonotonicTime(4 * Self.second)) == LeaseTime(grantedSeconds: 5, remainingSeconds: 5))
        #expect(lessor.takeExpired(at: MonotonicTime(5 * Self.second), maxCount: 10) == [8])
        // The expiry is in flight, so the lease cannot be renewed.
        #expect(lessor.renew(8, at: MonotonicTime(5 * Self.second)) == nil)
        #expect(lessor.takeExpired(at: MonotonicTime(6 * Self.second), maxCount: 10).isEmpty)
        #expect(lessor.takeExpired(at: MonotonicTime(8 * Self.second), maxCount: 10) == [8])
        lessor.revoked([8])
        #expect(lessor.takeExpired(at: MonotonicTime(9 * Self.second), maxCount: 10) == [7])
        #expect(lessor.list() == [7])
    }

    @Test("Revoked leases do not stay in the heap, and an ID that was granted again expires once")
    func revokedLeasesLeaveHeapAndRegrantedIDExpiresOnce() {
        var lessor = Lessor([(1, 5)])
        lessor.startLeading(at: .zero, grace: 0)
        for lease in Int64(100)..<10_000 {
            lessor.granted(lease, seconds: 1_000_000, at: .zero)
            lessor.revoked([lease])
        }
        #expect(lessor.heapCount < 2000)
        for seconds: Int64 in [5, 9, 6, 6] {
            lessor.revoked([7])
            lessor.granted(7, seconds: seconds, at: .zero)
        }
        #expect(lessor.takeExpired(at: MonotonicTime(5 * Self.second), maxCount: 10) == [1])
        #expect(lessor.takeExpired(at: MonotonicTime(10 * Self.second), maxCount: 10) == [7, 1])
    }

    @Test("Expiries come in bounded batches, oldest first, and extreme TTLs do not trap")
    func expiriesAreBatchedOldestFirstAndExtremeTTLsDoNotTrap() {
        var lessor = Lessor([])
        lessor.startLeading(at: .zero, grace: .max / 2)
        for lease in 1...10 { lessor.granted(Int64(lease), seconds: Int64(lease), at: .zero) }
        lessor.granted(99, seconds: .max, at: MonotonicTime(5))
        #expect(lessor.takeExpired(at: MonotonicTime(100 * Self.second), maxCount: 3) == [1, 2, 3])
        #expect(lessor.takeExpired(at: MonotonicTime(100 * Self.second), maxCount: 100) == [4, 5, 6, 7, 8, 9, 10])
        #expect(lessor.time(99, at: .zero)?.grantedSeconds == .max)
        lessor.granted(50, seconds: 1, at: .zero)
        #expect(lessor.list() == [1, 50, 2, 3, 4, 5, 6, 7, 8, 9, 10, 99], "ordered by expiry time")
    }
}
