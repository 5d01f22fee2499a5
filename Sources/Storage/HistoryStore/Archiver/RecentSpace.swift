import StorageFiles

/// The largest recent value of the space that other programs leave to this member. Does no I/O.
///
/// Removed history does not come back when a temporary file goes, and a program that is filling the disk would only take its space
/// too. The history therefore gives way to other programs after a delay.
struct RecentSpace {
    static let delay = Int64(Failpoint.limit("ETCLITE_LOW_DISK_SECONDS", otherwise: 30)) * HistorySettings.second

    /// A sliding-window maximum: ascending in time, descending in size.
    private var peaks: [(time: Int64, bytes: Int)] = []

    /// Records the space at a monotonic time, and returns by how much it has recently fallen.
    ///
    /// - Parameter historyBytes: The size of the history. Nothing is known about the time before the first call, except that there
    ///   was enough space for that much.
    mutating func record(freeBytes: Int, historyBytes: Int, otherOwnBytes: Int, at now: Int64) -> Int {
        let bytes = freeBytes + historyBytes + otherOwnBytes
        if peaks.isEmpty { peaks = [(now, 4 * historyBytes + 2 * HistoryBudget.minFreeBytes + otherOwnBytes)] }
        peaks.removeAll { $0.bytes <= bytes || now - $0.time >= Self.delay }
        peaks.append((now, bytes))
        return peaks[0].bytes - bytes
    }
}
