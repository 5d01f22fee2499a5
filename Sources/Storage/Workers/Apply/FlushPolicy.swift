import StateStore
import StorageFiles

/// Decides when the write buffer is flushed to the state database, and which work waits for a flush. A pure function of
/// the buffer's size, its age and the pages that it is expected to dirty.
///
/// Adjacent keys share pages, so a larger buffer costs less CPU and I/O per change (5.3 µs instead of 8.2 in one
/// measurement). The costs are memory, disk space and the lag that a plain SQL shell sees.
struct FlushPolicy {
    /// The contents of the active write buffer.
    let changes: Int
    let bytes: Int
    /// The limit that the free space of the disk sets.
    var bytesAllowed = Int.max
    /// The bytes of pages that a change dirties beyond its own size, from `measuredOverhead` of an earlier flush: about
    /// nothing if keys are adjacent, and a page if they are scattered over a large store.
    var overheadPerChange = 0
    /// The size of the largest flush that the history records.
    var historyBytesAllowed = Int.max
    /// The multiple of its limits to which the buffer may grow during the flush in progress, if the disk and the
    /// history have space.
    var headroom = 1
    /// The v3 keys that the buffer deletes. The history records their values, whose sizes only the flush finds out.
    var deletions = 0

    /// A small buffer is due at this age, and any buffer after this much idle time. Under load a buffer grows up to the
    /// larger limits.
    static let ageMilliseconds = 200
    static let maxAgeMilliseconds = 1500
    private static let smallBufferChanges = 64
    private static let maxChanges = 49152
    private static let maxBytes = Failpoint.limit("ETCLITE_WRITE_BUFFER_BYTES", otherwise: CacheScale.scale(16 << 20))
    /// Bounds the duration of a flush, its page cache and its part of the WAL. A lower limit shortens the wait for a
    /// flush, but fewer changes share a page.
    private static let maxDirtyBytes = CacheScale.scale(32 << 20)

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

    /// Whether a flush that is due may still wait for more changes, because its fixed cost would be a large part of it.
    ///
    /// Not on a disk that is nearly full, because only a flush shows whether it still takes writes. The history also
    /// records the previous values, and has a gap if one flush exceeds its space.
    var mayWait: Bool {
        changes < Self.worthwhileChanges && bytes < min(Self.maxBytes / 2, historyBytesAllowed / 8) && !isFull
            && bytesAllowed > SpaceBudget.minWALBytes && deletions <= historyBytesAllowed / Self.largeValueBytes
    }

    /// More than the default limit of a request.
    private static let largeValueBytes = 2 << 20
    /// It also bounds what a restart, or a command that reads the files, has to apply from the log.
    static let worthwhileChanges = 4096

    var isFull: Bool { bytes >= allowed(Self.maxBytes) || dirtyBytes >= allowed(Self.maxDirtyBytes) }

    /// The backlog for `PacingRule`. It reaches 1 while the buffer still has room, and bounds the lag that a shell
    /// sees.
    func backlog(age: Int64) -> Double {
        let parts = [
            (changes, Self.maxChanges), (bytes, allowed(Self.maxBytes)), (dirtyBytes, allowed(Self.maxDirtyBytes)),
        ]
        return parts.reduce(Double(age) / Double(5 * Self.maxAgeMilliseconds)) {
            max($0, 1.25 * Double($1.0) / Double($1.1))
        }
    }

    private func allowed(_ limit: Int) -> Int { min(limit, bytesAllowed) }

    /// While a flush is in progress: whether expiry, which is not urgent, should wait and leave the buffer to client
    /// writes. While 500,000 keys expired, this lowered the p99 of PUTs from 1.9 s to 34 ms.
    var delaysExpiry: Bool { changes >= Self.maxChanges / 12 || dirtyBytes >= allowed(Self.maxDirtyBytes) / 2 }

    /// While a flush is in progress: whether applying must wait for it.
    var blocksApply: Bool { reaches(eighths: 9) }

    /// While a flush is in progress: `StateQueue.pendingBytesAllowed`. It is small enough that the pending writes still
    /// fit before `blocksApply`.
    var pendingBytesAllowed: Int {
        guard headroom > 1 else { return .max }
        return reaches(eighths: 8) ? 0 : max(1, allowed(Self.maxBytes) * usableHeadroom / 128)
    }

    static let maxHeadroom = 8

    /// No limit can shorten the flush of a large deletion, so more writes are buffered meanwhile. Their own flush is
    /// longer too, which is why the headroom shrinks gradually.
    static func headroom(deletedKeys: Int, after previous: Int = 1) -> Int {
        max(previous / 2, min(1 + deletedKeys / ApplyWorker.largeDeletionLimit.keys, maxHeadroom))
    }

    /// A full buffer can dirty far more pages than are expected, and the history also records the previous values.
    private var usableHeadroom: Int {
        max(1, min(headroom, bytesAllowed / Self.maxBytes / 2, historyBytesAllowed / Self.maxBytes / 3))
    }

    private func reaches(eighths: Int) -> Bool {
        func reaches(_ size: Int, _ limit: Int) -> Bool { size >= limit * usableHeadroom / 8 * eighths }
        return reaches(changes, Self.maxChanges) || reaches(bytes, allowed(Self.maxBytes))
            || reaches(dirtyBytes, allowed(Self.maxDirtyBytes))
    }
}
