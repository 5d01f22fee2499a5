import Codec
import Members
import Raft
import Testing

@testable import ReplicaCore

@Suite("Quota and the NOSPACE alarm")
struct QuotaAlarmTests {
    @Test("The alarm is raised above the quota, proposed once, and cleared with some space to spare")
    func alarmIsRaisedAboveQuotaAndClearedWithHysteresis() {
        var quota = Quota(maxBytes: 1600, isStrict: false)
        #expect(quota.requiredAlarmState(inUse: 1600, isRaised: false, mayClear: false) == nil)
        #expect(quota.requiredAlarmState(inUse: 1601, isRaised: false, mayClear: false) == true)
        #expect(
            quota.requiredAlarmState(inUse: 1700, isRaised: false, mayClear: false) == nil, "the change is in flight")
        quota.alarmChangeCompleted()
        #expect(
            quota.requiredAlarmState(inUse: 1700, isRaised: false, mayClear: false) == true,
            "the previous proposal had no effect")
        quota.alarmChangeCompleted()
        #expect(quota.requiredAlarmState(inUse: 1501, isRaised: true, mayClear: true) == nil)
        #expect(quota.requiredAlarmState(inUse: 1500, isRaised: true, mayClear: true) == false)
    }

    @Test(
        "A rejected write raises the alarm until it would fit, or most of the quota is free",
        arguments: [(1000, 600), (9000, 400)])
    func rejectedWriteRaisesAlarmUntilItFits(bytes: Int, clearedAt: Int) {
        var quota = Quota(maxBytes: 1600, isStrict: false)
        #expect(quota.mayGrow(by: 100, inUse: 1500) == true)
        #expect(quota.mayGrow(by: bytes, inUse: 1000) == false)
        #expect(quota.requiredAlarmState(inUse: 1000, isRaised: false, mayClear: false) == true)
        quota.alarmChangeCompleted()
        #expect(quota.requiredAlarmState(inUse: UInt64(clearedAt + 1), isRaised: true, mayClear: true) == nil)
        #expect(quota.requiredAlarmState(inUse: UInt64(clearedAt), isRaised: true, mayClear: true) == false)
    }

    @Test func rejectionOfANearlyFullStoreRaisesAlarmEvenIfTheEstimateHasDipped() {
        var quota = Quota(maxBytes: 1600, isStrict: false)
        #expect(quota.mayGrow(by: 100, inUse: 1550) == false)
        #expect(quota.requiredAlarmState(inUse: 900, isRaised: false, mayClear: false) == true)
    }

    @Test("A strict alarm stays until it is disarmed, and returns if the store is still full")
    func strictAlarmStaysUntilDisarmed() {
        var quota = Quota(maxBytes: 1600, isStrict: true)
        #expect(quota.requiredAlarmState(inUse: 0, isRaised: true, mayClear: true) == nil)
        #expect(quota.requiredAlarmState(inUse: 1601, isRaised: false, mayClear: false) == true)
    }

    @Test(
        arguments: [
            ([5], 5), ([5, 90], 5), ([90, 5, 70], 70), ([5, 7, 0], 7), ([5, 0, 0], .max), ([1, 2, 30, 40, 50], 30),
        ] as [([UInt64], UInt64)])
    func derivedQuotaIsWhatAQuorumOfDisksHolds(disks: [UInt64], quota: UInt64) {
        var capacities = DiskCapacities(at: .zero)
        let voters = disks.indices.map { MemberID(UInt64($0 + 1)) }
        for (voter, bytes) in zip(voters, disks) { capacities.record(bytes, of: voter, at: .zero) }
        capacities.record(1, of: MemberID(99), at: .zero)
        #expect(
            capacities.quota(in: Configuration(voters: voters, learners: [MemberID(99)]), heardSince: .zero) == quota)
    }

    @Test func quotaNeverClearsAnAlarmThatAnOperatorHasRaisedOrTakenOver() {
        let id = MemberID(1)
        func alarms(after changes: MembershipChange...) -> [Member.Alarm] {
            changes.reduce([Member(id: id, peerURLs: [])]) { MembershipRules.applying($1, to: $0) }[0].activeAlarms
        }
        let raise = MembershipChange.alarm(id, .noSpace, isRaised: true)
        let clear = MembershipChange.alarm(id, .noSpace, isRaised: false)
        let hold = MembershipChange.operatorAlarm(id, isRaised: true)
        let disarm = MembershipChange.operatorAlarm(id, isRaised: false)
        #expect(alarms(after: raise, clear) == [] && alarms(after: raise, disarm) == [])
        #expect(alarms(after: hold, raise, clear) == [.noSpace] && alarms(after: raise, hold, clear) == [.noSpace])
        #expect(alarms(after: hold, disarm, raise, clear) == [])
        #expect(alarms(after: raise, .remove(id)) == [] && alarms(after: hold, .remove(id)) == [.noSpace])
        #expect(MembershipRules.rejection(of: disarm, in: [Member(id: id, peerURLs: [], isRemoved: true)]) == nil)
    }

    @Test func smallDiskSetsTheQuotaOnceALargeOneIsDown() {
        var capacities = DiskCapacities(at: .zero)
        let configuration = Configuration(voters: [1, 2, 3].map { MemberID($0) })
        capacities.record(90, of: MemberID(1), at: MonotonicTime(10))
        capacities.record(70, of: MemberID(2), at: MonotonicTime(20))
        capacities.record(5, of: MemberID(3), at: MonotonicTime(30))
        #expect(capacities.quota(in: configuration, heardSince: MonotonicTime(10)) == 70)
        #expect(capacities.quota(in: configuration, heardSince: MonotonicTime(20)) == 5)
        #expect(capacities.quota(in: configuration, heardSince: MonotonicTime(30)) == nil)
    }

    @Test(arguments: [1, 0xfff, 1 << 30] as [UInt64])
    func onlyAQuorumWithoutACapCanOutgrowTheOthers(bytes: UInt64) {
        var capacities = DiskCapacities(at: .zero)
        let configuration = Configuration(voters: [1, 2, 3].map { MemberID($0) })
        capacities.record(DiskCapacities.report(bytes: bytes, hasCap: false), of: MemberID(1), at: .zero)
        #expect(!capacities.isQuorumWithoutCap(in: configuration))
        capacities.record(DiskCapacities.report(bytes: bytes, hasCap: true), of: MemberID(2), at: .zero)
        #expect(!capacities.isQuorumWithoutCap(in: configuration))
        capacities.record(DiskCapacities.report(bytes: bytes, hasCap: false), of: MemberID(3), at: .zero)
        #expect(capacities.isQuorumWithoutCap(in: configuration))
    }

    @Test func memberReportsItsCapOnceItHasAStateUnlessTheOthersHaveOutgrownIt() {
        let host = FakeHost()
        let replica = host.makeReplica(voters: 3) { $0.derivesQuota = true }
        host.capacityBytes = 87 << 20
        host.capBytes = 40 << 20
        #expect(replica.alarms.reportedCapacity >> 20 == 87)
        replica.raft.applied = LogPosition(index: 1, term: 1)
        replica.alarms.recordCapacity(87 << 20, of: MemberID(2))
        replica.alarms.updateQuota()
        #expect(replica.alarms.reportedCapacity >> 20 == 40)
        replica.alarms.recordCapacity(87 << 20, of: MemberID(3))
        replica.alarms.updateQuota()
        #expect(replica.alarms.reportedCapacity >> 20 == 87)
    }

    @Test("Without a quota, the alarm is never raised, and one that an earlier quota has left is cleared")
    func zeroQuotaOnlyClearsAlarm() {
        var quota = Quota(maxBytes: 0, isStrict: false)
        #expect(quota.requiredAlarmState(inUse: .max, isRaised: false, mayClear: false) == nil)
        #expect(
            quota.requiredAlarmState(inUse: 5, isRaised: true, mayClear: false) == nil, "the operator raised this alarm"
        )
        #expect(quota.requiredAlarmState(inUse: 5, isRaised: true, mayClear: true) == false)
    }
}
