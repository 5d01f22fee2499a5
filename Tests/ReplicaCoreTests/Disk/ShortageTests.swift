import Codec
import Members
import Raft
import Testing

@testable import ReplicaCore

@Suite("The record of a shortage, which tells the quota's alarm from an operator's")
struct ShortageTests {
    private let host = FakeHost()
    private let replica: Replica

    /// Member 1 follows member 2, and its store is far below the derived quota.
    init() {
        host.capacityBytes = 80 << 20
        replica = host.makeReplica(voters: 2) { $0.derivesQuota = true }
        replica.start {}
        let heartbeat = Message(from: MemberID(2), to: MemberID(1), term: 1, body: .heartbeat(round: 1, commit: 0))
        replica.peers.receive([.raft(heartbeat, payloads: [])])
        replica.alarms.updateQuota()
    }

    private func tick() { replica.work.perform { replica.alarms.updateQuotaAlarm() } }

    private func applyAlarm(isRaised: Bool) {
        var members = replica.membership.state.active
        members[0].alarms = isRaised ? [.noSpace] : []
        replica.membership.update(members)
    }

    /// Rejects a write, and returns the request that is to raise the alarm.
    private func rejectWrite() -> UInt64 {
        let request = replica.proposals.newRequest() + 1
        #expect(!replica.alarms.mayGrow(by: 100 << 20))
        return request
    }

    @Test func shortageEndsIfItsAlarmEndedWhileTheMemberWasDown() {
        host.wasShortOfSpace = true
        tick()
        #expect(!host.wasShortOfSpace)
    }

    @Test func shortageLastsAsLongAsItsAlarm() {
        host.wasShortOfSpace = true
        applyAlarm(isRaised: true)
        tick()
        #expect(host.wasShortOfSpace)
    }

    @Test func shortageEndsIfItsAlarmCameAndWentBetweenTwoTicks() {
        let request = rejectWrite()
        tick()
        #expect(host.wasShortOfSpace, "the alarm is on its way")
        let change = MembershipChange.alarm(MemberID(1), .noSpace, isRaised: true)
        replica.work.perform { replica.proposals.complete(request, .membership(change)) }
        tick()
        #expect(!host.wasShortOfSpace)
    }

    @Test func shortageLastsWhileAProposalThatTimedOutMayStillRaiseTheAlarm() {
        let raise = rejectWrite()
        replica.work.perform { replica.proposals.fail(raise, .timedOut) }
        tick()
        #expect(host.wasShortOfSpace)

        applyAlarm(isRaised: true)
        let clear = replica.proposals.newRequest() + 1
        tick()
        replica.work.perform { replica.proposals.fail(clear, .timedOut) }
        applyAlarm(isRaised: false)
        tick()
        #expect(!host.wasShortOfSpace)
    }
}
