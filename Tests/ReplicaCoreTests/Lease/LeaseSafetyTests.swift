import Auth
import Codec
import MVCC
import Raft
import Testing

@testable import ReplicaCore

@Suite("Lease timers with unapplied entries and checkpoints")
struct LeaseSafetyTests {
    private let second: Int64 = 1_000_000_000

    /// The lessor of a member that has been the leader since time 0, with lease 1 and a TTL of 10 seconds.
    private func leader(_ checkpoint: LeaseCheckpoint = LeaseCheckpoint(), grace: Int64 = 0) -> Lessor {
        var lessor = Lessor([(1, 10)], checkpoint: checkpoint)
        lessor.startLeading(at: .zero, grace: grace)
        return lessor
    }

    @Test func pendingRevokeBlocksRenewalUntilItIsRejected() {
        var lessor = leader()
        #expect(lessor.beginRenewal(1, at: .zero) == true)
        lessor.recordAppended(.revoke(leases: [1], isExpiry: false), at: 8)
        lessor.recordApplied(upTo: 7)
        #expect(lessor.finishRenewal(1, at: .zero, committed: 8) == nil && lessor.time(1, at: .zero) == nil)
        lessor.recordApplied(upTo: 8)
        #expect(lessor.renew(1, at: .zero) != nil)
    }

    @Test func expiryIsNotProposedAfterPendingRevoke() {
        var lessor = leader()
        #expect(lessor.takeExpired(at: MonotonicTime(10 * second), maxCount: 9) == [1])
        lessor.recordAppended(.revoke(leases: [1], isExpiry: true), at: 8)
        #expect(
            lessor.takeExpired(at: MonotonicTime(20 * second), maxCount: 9).isEmpty,
            "the id may be granted again by entry 9")
        #expect(lessor.takeCheckpoint(at: MonotonicTime(20 * second))?.deadlines == [:])
    }

    @Test func unconfirmedRenewalDefersExpiryButPromisesNothing() {
        var lessor = leader()
        #expect(lessor.beginRenewal(1, at: MonotonicTime(9 * second)) == true)
        #expect(lessor.takeExpired(at: MonotonicTime(11 * second), maxCount: 9).isEmpty)
        #expect(lessor.finishRenewal(1, at: MonotonicTime(11 * second), committed: nil) == nil)
        #expect(lessor.time(1, at: MonotonicTime(11 * second))?.remainingSeconds == 0)
    }

    @Test func renewalWaitsForCommittedCheckpointReset() throws {
        var lessor = leader(LeaseCheckpoint(clock: 500, deadlines: [1: 4500]))
        #expect(lessor.time(1, at: .zero)?.remainingSeconds == 4)
        #expect(lessor.renew(1, at: .zero, committed: 99) == nil, "the reset is not in the log")
        let reset = try #require(lessor.checkpointReset(of: 1, at: MonotonicTime(second)))
        #expect(reset == LeaseCheckpoint(clock: 1500, deadlines: [1: LeaseCheckpoint.reset]))
        lessor.recordAppended(.checkpoint(reset), at: 8)
        #expect(lessor.checkpointReset(of: 1, at: MonotonicTime(second)) == nil && lessor.resetIndex(of: 1) == 8)
        #expect(lessor.renew(1, at: MonotonicTime(second), committed: 7) == nil)
        #expect(lessor.beginRenewal(1, at: MonotonicTime(second)) == true)
        #expect(lessor.takeCheckpoint(at: MonotonicTime(second))?.deadlines == [:], "a renewal is in progress")
        #expect(lessor.finishRenewal(1, at: MonotonicTime(second), committed: 8)?.remainingSeconds == 10)
        #expect(
            lessor.takeCheckpoint(at: MonotonicTime(2 * second)) == LeaseCheckpoint(clock: 2500, deadlines: [1: 11_501])
        )
    }

    @Test func leaseExpiresDespiteFrequentLeaderChangesAndNeverEarly() throws {
        var lessor = Lessor([(1, 10)])
        var expiry: Int64?
        for term: Int64 in 0..<20 where expiry == nil {
            lessor.startLeading(at: MonotonicTime(term * second), grace: 2 * second)
            let now = term * second + second * 9 / 10
            let due = lessor.takeCheckpoint(at: MonotonicTime(now))
            let change = try #require(due)
            lessor.recordAppended(.checkpoint(change), at: 1)
            lessor.checkpointed(change)
            if !lessor.takeExpired(at: MonotonicTime(now), maxCount: 9).isEmpty { expiry = now }
            lessor.stopLeading()
        }
        #expect(try #require(expiry) >= 12 * second)
    }

    @Test func snapshotBringsCheckpointsAndExtremeValuesDoNotTrap() {
        var lessor = Lessor([])
        lessor.replace(
            LeaseTable([(1, 10), (2, 10)], checkpoint: LeaseCheckpoint(clock: .max - 3000, deadlines: [1: .max])))
        lessor.startLeading(at: .zero, grace: 0)
        #expect(lessor.time(1, at: .zero)?.remainingSeconds == 3)
        #expect(
            lessor.takeCheckpoint(at: MonotonicTime(5 * second)) == LeaseCheckpoint(clock: .max, deadlines: [2: .max]))
        #expect(
            leader(LeaseCheckpoint(deadlines: [1: .max]), grace: second).hasExpired(at: MonotonicTime(.max - 1))
                == false)
    }

    @Test func leaseThatEndsBeforeItsKeysAreReadIsReportedGone() throws {
        var forwarder = LeaseForwarder(lastNumber: 0)
        var responses: [LeaseTime?] = []
        let number = forwarder.add(1, renews: false, keys: .all, deadline: MonotonicTime(1)) {
            if case .success(let time) = $0 { responses.append(time) }
        }
        _ = forwarder.handleResponse(number, LeaseTime(grantedSeconds: 10, remainingSeconds: 5))
        for case .other(let body) in forwarder.keys(LeaseKeyQuery(lease: 1, .all), nil).deliveries { body() }
        #expect(responses == [nil])
    }

    @Test func requestsThatTimeOutDoNotAccumulateBehindALongLookup() throws {
        var forwarder = LeaseForwarder(lastNumber: 0)
        for now in 1...100 as ClosedRange<Int64> {
            _ = forwarder.failTimedOut(at: MonotonicTime(now * 10))
            let number = forwarder.add(1, renews: false, keys: .all, deadline: MonotonicTime(now * 10 + 15)) { _ in }
            _ = forwarder.handleResponse(number, LeaseTime(grantedSeconds: 10, remainingSeconds: 5))
        }
        #expect(forwarder.keyLookups.values.map(\.next) == [[99, 100]])
    }

    @Test(arguments: [(10, [1, 3]), (200_000, [1, 1, 1, 1])])
    func requestsShareALookupOnlyWhileItsKeysAreFew(keyCount: Int, expected: [Int]) throws {
        var forwarder = LeaseForwarder(lastNumber: 0)
        for _ in 0..<4 {
            let number = forwarder.add(1, renews: false, keys: .all, deadline: MonotonicTime(1)) { _ in }
            _ = forwarder.handleResponse(number, LeaseTime(grantedSeconds: 10, remainingSeconds: 5))
        }
        var delivered = [Int]()
        var isWanted = true
        while isWanted {
            let result = forwarder.keys(LeaseKeyQuery(lease: 1, .all), Array(repeating: [1], count: keyCount))
            delivered.append(result.deliveries.count)
            isWanted = result.isWantedAgain
        }
        #expect(delivered == expected)
    }
}
