/// Tracks a listener's TLS handshakes in progress and counts rejected ones. Confined to the event loop.
struct TLSHandshakeTracker<Connection: ConnectionListElement> {
    var inProgress = ConnectionList<Connection>()
    /// Connections rejected since the start.
    private(set) var rejectedTotal: UInt64 = 0
    private var suppressedCount = 0
    private var lastReportSecond = -1

    /// Counts a rejection. At most one per second is reported, so that repeated attempts cannot flood the log.
    ///
    /// - Returns: Nil if this rejection is suppressed, otherwise the number suppressed since the last report.
    mutating func recordRejection(second: Int) -> Int? {
        rejectedTotal &+= 1
        guard second != lastReportSecond else {
            suppressedCount += 1
            return nil
        }
        defer {
            lastReportSecond = second
            suppressedCount = 0
        }
        return suppressedCount
    }
}
