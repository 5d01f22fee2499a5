/// Enforces `--quota-backend-bytes` and decides when to raise and clear this member's NOSPACE alarm.
struct Quota {
    /// 0 disables the quota.
    let maxBytes: UInt64
    /// Whether the alarm stays until an operator disarms it, as in etcd (`--strict-alarms`).
    let isStrict: Bool
    /// Whether an alarm change has been proposed and has not completed.
    private var isChangeInFlight = false
    /// The largest size of the store at which a write was rejected since the last call of `requiredAlarmState`. The size is an
    /// estimate that dips during a flush, so it is not measured again.
    private var rejectedAt: UInt64 = 0
    /// The hysteresis threshold: above it a rejected write raises the alarm, and a raised alarm is not cleared.
    private var nearlyFull: UInt64 { maxBytes - maxBytes / 16 }

    init(maxBytes: UInt64, isStrict: Bool) {
        self.maxBytes = maxBytes
        self.isStrict = isStrict
    }

    /// Whether `bytes` more fit in the quota. Rejecting one large write does not raise the alarm while much space remains.
    mutating func mayGrow(by bytes: Int, inUse: UInt64) -> Bool {
        let fits = inUse + UInt64(max(0, bytes)) <= maxBytes
        if !fits { rejectedAt = max(rejectedAt, inUse) }
        return fits
    }

    /// Returns the new state of this member's alarm, or nil if it need not change. The caller proposes the change and then calls
    /// `alarmChangeCompleted`. The alarm is cleared only with some space to spare, so that it does not flap.
    mutating func requiredAlarmState(inUse: UInt64, isRaised: Bool) -> Bool? {
        guard maxBytes > 0, !isChangeInFlight else { return nil }
        let isFull = inUse > maxBytes || rejectedAt > nearlyFull
        rejectedAt = 0
        guard isFull != isRaised, isFull || !isStrict && inUse <= nearlyFull else { return nil }
        isChangeInFlight = true
        return isFull
    }

    mutating func alarmChangeCompleted() { isChangeInFlight = false }
}
