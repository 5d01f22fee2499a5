import Codec
import Members
import Raft
import Testing

@testable import ReplicaCore

@Suite("The record of a shortage, which tells the quota's alarm from an operator's")
struct ShortageTests {
    private let host = FakeHost()
    private let replica: Replica

    /// Member 1 follows member 2, and has restarted after a shortage, with enough space.
    init() {
        host.capacityBytes = 80 << 20
        host.wasShortOfSpace = true
        replica = host.makeReplica(voters: 2, entries: 1) { $0.derivesQuota = true }
        replica.start {}
        receive(.heartbeat(round: 1, commit: 0))
        replica.alarms.updateQuota()
    }

    private func receive(_ body: Message.Body) {
        let message = Message(from: MemberID(2), to: MemberID(1), term: 1, body: body)
        replica.peers.receive([.raft(message, payloads: [])])
    }

    /// Lets a request timeout pass between two ticks.
    private func waitForTimeout() {
        tick()
        host.monotonic = MonotonicTime(host.monotonic.nanoseconds + replica.context.requestTimeout)
        tick()
    }

    private func tick() { replica.work.perform { replica.alarms.updateQuotaAlarm() } }

    private func applyAlarm(isRaised: Bool) {
        var members = replica.membership.state.active
        members[0].alarms = isRaised ? [.noSpace] : []
        replica.membership.update(members)
    }

    @Test func shortageEndsWithItsAlarm() {
        applyAlarm(isRaised: true)
        waitForTimeout()
        #expect(host.wasShortOfSpace)
        applyAlarm(isRaised: false)
        tick()
        #expect(!host.wasShortOfSpace)
    }

    @Test func shortageEndsIfItsAlarmEndedWhileTheMemberWasDown() {
        tick()
        #expect(host.wasShortOfSpace, "the alarm may be on its way")
        waitForTimeout()
        #expect(!host.wasShortOfSpace)
    }

    @Test func shortageOutlastsAFullDiskThatHoldsUpItsAlarm() {
        replica.receive([.writeStalled(.log, .diskFull)])
        waitForTimeout()
        replica.receive([.writeStalled(.log, nil)])
        tick()
        #expect(host.wasShortOfSpace)
    }

    @Test func shortageLastsWhileItsAlarmMayBeAmongTheEntriesToApply() {
        receive(.append(previous: LogPosition(index: 1, term: 1), entries: [], commit: 1))
        waitForTimeout()
        #expect(host.wasShortOfSpace)
        replica.raft.applied = LogPosition(index: 1, term: 1)
        tick()
        #expect(!host.wasShortOfSpace)
    }
}
