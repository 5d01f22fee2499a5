/// Decides when the write buffer is flushed to the state database, and which work waits for a flush. A pure function of the
/// buffer's size, its age and the pages that it is expected to dirty.
///
/// Adjacent keys share pages, so a larger buffer costs less CPU and I/O per change (5.3 µs instead of 8.2 in one measurement). The
/// costs are memory, disk space and the lag that a plain SQL shell sees.
struct FlushPolicy {
    /// The contents of the active write buffer.
    let changes: Int
    let bytes: Int
    /// The limit that the free space of the disk sets.
    var bytesAllowed = Int.max
    /// The bytes of pages that a change dirties beyond its own size, from `measuredOverhead` of an earlier flush: about nothing if
    /// keys are adjacent, and a page if they are scattered over a large store.
    var overheadPerChange = 0

    /// A small buffer is flushed at this age, and any buffer after this much idle time. Under load a buffer grows up to the
    /// larger limits.
    static let ageMilliseconds = 200
    static let maxAgeMilliseconds = 1500
    private static let smallBufferChanges = 1024
    private static let maxChanges = 49152
    private var maxBytes: Int { min(16 << 20, bytesAllowed) }
    /// Bounds the duration of a flush, its page cache and its part of the WAL. A lower limit shortens the wait for a flush, but fewer
    /// changes share a page.
    private var maxDirtyBytes: Int { min(32 << 20, bytesAllowed) }

    /// In a smaller flush, the pages that every transaction writes would distort the measurement.
    private static let minMeasuredChanges = 128
    /// A leaf in each of two indexes.
    private static let maxOverheadPerChange = 8192

    /// The expected size of the pages that flushing the buffer writes.
    var dirtyBytes: Int { bytes + changes * overheadPerChange }

    /// The `overheadPerChange` for later buffers, after flushing this one wrote pages of this size.
    func measuredOverhead(writtenBytes: Int) -> Int {
        guard changes >= Self.minMeasuredChanges else { return overheadPerChange }
        return min(max(0, writtenBytes - bytes) / changes, Self.maxOverheadPerChange)
    }

    /// - Parameters:
    ///   - age: The age of the oldest change in milliseconds.
    ///   - idle: The age of the newest change in milliseconds.
    func isDue(age: Int64, idle: Int64) -> Bool {
        if idle >= Self.ageMilliseconds { return true }
        return changes >= Self.maxChanges || isFull
            || age >= (changes < Self.smallBufferChanges ? Self.ageMilliseconds : Self.maxAgeMilliseconds)
    }

    var isFull: Bool { bytes >= maxBytes || dirtyBytes >= maxDirtyBytes }

    /// While a flush is in progress: whether expiry, which is not urgent, should wait and leave the buffer to client writes.
    /// While 500,000 keys expired, this lowered the p99 of PUTs from 1.9 s to 34 ms.
    var delaysExpiry: Bool { changes >= Self.maxChanges / 12 || dirtyBytes >= maxDirtyBytes / 2 }

    /// While a flush is in progress: whether applying must wait for it.
    var blocksApply: Bool {
        changes >= Self.maxChanges / 8 * 9 || bytes >= maxBytes / 8 * 9 || dirtyBytes >= maxDirtyBytes / 8 * 9
    }
}
