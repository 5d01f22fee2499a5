import Raft
import Revisions
import Testing

@testable import ReplicaHost

@Suite("Lease timers beside entries that are not yet applied, and checkpoints")
struct LeaseSafetyTests {
    private let second: Int64 = 1_000_000_000

    /// A leader since time 0 with lease 1 of 10 seconds.
    private func leader(_ checkpoint: LeaseCheckpoint = LeaseCheckpoint(), grace: Int64 = 0) -> LeaseDesk {
        var desk = LeaseDesk([(1, 10)], checkpoint: checkpoint)
        desk.lead(at: 0, grace: grace)
        return desk
    }

    @Test func pendingRevokeBlocksRenewalUntilItIsRefused() {
        var desk = leader()
        #expect(desk.beginRenewal(1, at: 0) == true)
        desk.noteAppended(.revoke(leases: [1], isExpiry: false), at: 8)
        desk.noteApplied(upTo: 7)
        #expect(desk.finishRenewal(1, at: 0, committed: 8) == nil && desk.time(1, at: 0) == nil)
        desk.noteApplied(upTo: 8)
        #expect(desk.renew(1, at: 0) != nil)
    }

    @Test func expiryIsNotProposedBehindPendingRevoke() {
        var desk = leader()
        #expect(desk.takeDue(at: 10 * second, countMax: 9) == [1])
        desk.noteAppended(.revoke(leases: [1], isExpiry: true), at: 8)
        #expect(desk.takeDue(at: 20 * second, countMax: 9).isEmpty, "the id may be granted again by entry 9")
        #expect(desk.takeCheckpoint(at: 20 * second)?.deadlines == [:])
    }

    @Test func unconfirmedRenewalDefersExpiryButPromisesNothing() {
        var desk = leader()
        #expect(desk.beginRenewal(1, at: 9 * second) == true)
        #expect(desk.takeDue(at: 11 * second, countMax: 9).isEmpty)
        #expect(desk.finishRenewal(1, at: 11 * second, committed: nil) == nil)
        #expect(desk.time(1, at: 11 * second)?.leftSeconds == 0)
    }

    @Test func renewalWaitsForCommittedCheckpointReset() throws {
        var desk = leader(LeaseCheckpoint(clock: 500, deadlines: [1: 4500]))
        #expect(desk.time(1, at: 0)?.leftSeconds == 4)
        #expect(desk.renew(1, at: 0, committed: 99) == nil, "the reset is not in the log")
        let reset = try #require(desk.checkpointReset(of: 1, at: second))
        #expect(reset == LeaseCheckpoint(clock: 1500, deadlines: [1: LeaseCheckpoint.reset]))
        desk.noteAppended(.checkpoint(reset), at: 8)
        #expect(desk.checkpointReset(of: 1, at: second) == nil && desk.resetIndex(of: 1) == 8)
        #expect(desk.renew(1, at: second, committed: 7) == nil)
        #expect(desk.beginRenewal(1, at: second) == true)
        #expect(desk.takeCheckpoint(at: second)?.deadlines == [:], "a renewal is under way")
        #expect(desk.finishRenewal(1, at: second, committed: 8)?.leftSeconds == 10)
        #expect(desk.takeCheckpoint(at: 2 * second) == LeaseCheckpoint(clock: 2500, deadlines: [1: 11_501]))
    }

    @Test func leaseExpiresDespiteFrequentLeaderChangesAndNeverEarly() throws {
        var desk = LeaseDesk([(1, 10)])
        var expiry: Int64?
        for term: Int64 in 0..<20 where expiry == nil {
            desk.lead(at: term * second, grace: 2 * second)
            let now = term * second + second * 9 / 10
            let due = desk.takeCheckpoint(at: now)
            let change = try #require(due)
            desk.noteAppended(.checkpoint(change), at: 1)
            desk.checkpointed(change)
            if !desk.takeDue(at: now, countMax: 9).isEmpty { expiry = now }
            desk.stopLeading()
        }
        #expect(try #require(expiry) >= 12 * second)
    }

    @Test func snapshotBringsCheckpointsAndExtremeValuesDoNotTrap() {
        var desk = LeaseDesk([])
        desk.replace([(1, 10), (2, 10)], checkpoint: LeaseCheckpoint(clock: .max - 3000, deadlines: [1: .max]))
        desk.lead(at: 0, grace: 0)
        #expect(desk.time(1, at: 0)?.leftSeconds == 3)
        #expect(desk.takeCheckpoint(at: 5 * second) == LeaseCheckpoint(clock: .max, deadlines: [2: .max]))
        #expect(leader(LeaseCheckpoint(deadlines: [1: .max]), grace: second).hasDue(at: .max - 1) == false)
    }

    @Test func leaseThatEndsBeforeItsKeysAreReadIsReportedGone() throws {
        var questions = LeaseQuestionDesk(lastNumber: 0)
        var answers: [LeaseTime?] = []
        let asked = questions.ask(1, renews: false, withKeys: true, deadline: 1) {
            if case .success(let time) = $0 { answers.append(time) }
        }
        _ = questions.answered(try #require(asked), LeaseTime(grantedSeconds: 10, leftSeconds: 5))
        for case .other(let body) in questions.keys(1, nil).deliveries { body() }
        #expect(answers == [nil])
    }
}
