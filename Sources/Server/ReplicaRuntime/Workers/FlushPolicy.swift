/// Decides when the write buffer is flushed to the state database, and which work waits for a flush. A pure function of the
/// buffer's size and age.
///
/// Adjacent keys share pages, so a larger buffer costs less CPU and I/O per change (5.3 µs instead of 8.2 in one measurement). The
/// costs are memory, disk space and the lag that a plain SQL shell sees.
struct FlushPolicy {
    /// The contents of the active write buffer.
    let changes: Int
    let bytes: Int
    /// The limit that the free space of the disk sets.
    var bytesAllowed = Int.max

    /// A small buffer is flushed at this age, and any buffer after this much idle time. Under load a buffer grows up to the
    /// larger limits.
    static let ageMilliseconds = 200
    static let maxAgeMilliseconds = 1500
    private static let smallBufferChanges = 1024
    private static let maxChanges = 49152
    private var maxBytes: Int { min(16 << 20, bytesAllowed) }

    /// - Parameters:
    ///   - age: The age of the oldest change in milliseconds.
    ///   - idle: The age of the newest change in milliseconds.
    func isDue(age: Int64, idle: Int64) -> Bool {
        if idle >= Self.ageMilliseconds { return true }
        return changes >= Self.maxChanges || isFull
            || age >= (changes < Self.smallBufferChanges ? Self.ageMilliseconds : Self.maxAgeMilliseconds)
    }

    var isFull: Bool { bytes >= maxBytes }

    /// While a flush is in progress: whether expiry, which is not urgent, should wait and leave the buffer to client writes.
    /// While 500,000 keys expired, this lowered the p99 of PUTs from 1.9 s to 34 ms.
    var delaysExpiry: Bool { changes >= Self.maxChanges / 12 }

    /// While a flush is in progress: whether applying must wait for it.
    var blocksApply: Bool { changes >= Self.maxChanges / 8 * 9 || bytes >= maxBytes / 8 * 9 }
}
