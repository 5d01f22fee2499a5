import Testing

@testable import ReplicaCore

@Suite("Quota and the NOSPACE alarm")
struct QuotaAlarmTests {
    @Test("The alarm is raised above the quota, proposed once, and cleared with some space to spare")
    func alarmIsRaisedAboveQuotaAndClearedWithHysteresis() {
        var quota = Quota(maxBytes: 1600, isStrict: false)
        #expect(quota.requiredAlarmState(inUse: 1600, isRaised: false) == nil)
        #expect(quota.requiredAlarmState(inUse: 1601, isRaised: false) == true)
        #expect(quota.requiredAlarmState(inUse: 1700, isRaised: false) == nil, "the change is in flight")
        quota.alarmChangeCompleted()
        #expect(quota.requiredAlarmState(inUse: 1700, isRaised: false) == true, "the previous proposal had no effect")
        quota.alarmChangeCompleted()
        #expect(quota.requiredAlarmState(inUse: 1501, isRaised: true) == nil)
        #expect(quota.requiredAlarmState(inUse: 1500, isRaised: true) == false)
    }

    @Test("A write that does not fit is rejected, but raises the alarm only if the store is nearly full")
    func rejectedWriteRaisesAlarmOnlyWhenNearlyFull() {
        var quota = Quota(maxBytes: 1600, isStrict: false)
        #expect(quota.mayGrow(by: 100, inUse: 1500) == true)
        #expect(quota.mayGrow(by: 1000, inUse: 1000) == false)
        #expect(quota.requiredAlarmState(inUse: 1000, isRaised: false) == nil)
        #expect(quota.requiredAlarmState(inUse: 1550, isRaised: false) == nil, "no write was rejected since the last check")
        #expect(quota.mayGrow(by: 100, inUse: 1550) == false)
        #expect(quota.requiredAlarmState(inUse: 1550, isRaised: false) == true)
        quota.alarmChangeCompleted()
        #expect(quota.requiredAlarmState(inUse: 1550, isRaised: true) == nil)
    }

    @Test func rejectionOfANearlyFullStoreRaisesAlarmEvenIfTheEstimateHasDipped() {
        var quota = Quota(maxBytes: 1600, isStrict: false)
        #expect(quota.mayGrow(by: 100, inUse: 1550) == false)
        #expect(quota.requiredAlarmState(inUse: 900, isRaised: false) == true)
    }

    @Test("A strict alarm stays until it is disarmed, and returns if the store is still full")
    func strictAlarmStaysUntilDisarmed() {
        var quota = Quota(maxBytes: 1600, isStrict: true)
        #expect(quota.requiredAlarmState(inUse: 0, isRaised: true) == nil)
        #expect(quota.requiredAlarmState(inUse: 1601, isRaised: false) == true)
    }

    @Test("Without a quota, the alarm is never changed")
    func zeroQuotaNeverChangesAlarm() {
        var quota = Quota(maxBytes: 0, isStrict: false)
        #expect(quota.requiredAlarmState(inUse: .max, isRaised: false) == nil)
        #expect(quota.requiredAlarmState(inUse: 5, isRaised: true) == nil, "the operator raised this alarm")
    }
}
