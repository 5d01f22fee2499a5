/// Enforces the quota and decides when to raise and clear this member's NOSPACE alarm.
struct Quota {
    /// 0 disables the quota.
    var maxBytes: UInt64
    /// Whether the alarm stays until an operator disarms it, as in etcd (`--strict-alarms`).
    let isStrict: Bool
    /// Whether an alarm change has been proposed and has not completed.
    private var isChangeInFlight = false
    /// Whether a write was rejected since the last call of `requiredAlarmState`. The store's size is an estimate that
    /// dips during a flush, so it is not measured again.
    private var hasRejected = false
    /// The size of the largest write that was rejected for the current alarm.
    private var rejectedBytes: UInt64 = 0
    /// The free space at which the alarm is cleared: enough for the rejected write, so that the alarm does not flap.
    /// The upper bound lets it clear after a write that could never fit.
    private var requiredFreeBytes: UInt64 { min(max(rejectedBytes, maxBytes / 16), maxBytes - maxBytes / 4) }

    init(maxBytes: UInt64, isStrict: Bool) {
        self.maxBytes = maxBytes
        self.isStrict = isStrict
    }

    /// Whether `bytes` more fit in the quota. As in etcd, every rejection raises the alarm.
    mutating func mayGrow(by bytes: Int, inUse: UInt64) -> Bool {
        let fits = inUse + UInt64(max(0, bytes)) <= maxBytes
        if !fits { recordRejection(bytes: bytes) }
        return fits
    }

    mutating func recordRejection(bytes: Int) {
        hasRejected = true
        rejectedBytes = max(rejectedBytes, UInt64(max(0, bytes)))
    }

    /// The bytes by which the store may still grow.
    func roomBytes(inUse: UInt64) -> Int { maxBytes == 0 ? .max : Int(clamping: maxBytes - min(inUse, maxBytes)) }

    func isFull(inUse: UInt64) -> Bool { maxBytes > 0 && inUse > maxBytes || hasRejected }

    /// Returns the new state of the alarm, or nil if it need not change. The caller proposes the change and then calls
    /// `alarmChangeCompleted`.
    ///
    /// - Parameter mayClear: Whether an alarm is raised that is this member's to clear.
    mutating func requiredAlarmState(inUse: UInt64, isRaised: Bool, mayClear: Bool) -> Bool? {
        guard !isChangeInFlight else { return nil }
        let isFull = isFull(inUse: inUse)
        hasRejected = false
        if !isFull, !isRaised { rejectedBytes = 0 }
        let hasRoom: Bool = maxBytes == 0 || inUse <= maxBytes - requiredFreeBytes
        guard isFull ? !isRaised : mayClear && hasRoom && !isStrict else { return nil }
        isChangeInFlight = true
        return isFull
    }

    mutating func alarmChangeCompleted() { isChangeInFlight = false }
}
