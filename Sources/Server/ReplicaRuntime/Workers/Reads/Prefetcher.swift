import Codec
import Glibc
import StorageFiles
import V2Store

/// Loads the pages that an entry will need while the log thread syncs it, so that the apply thread and the flush thread do not
/// wait for the disk one page at a time. It is only a hint, and may be skipped.
///
/// It is active only while the process reads from the disk, and so costs nothing while the data is in the kernel's cache.
/// Confined to the replica's event loop.
struct Prefetcher {
    private let pool: ReadPool
    /// The process's disk reads at the last sample, in blocks of 512 bytes.
    private var blocksRead = 0
    /// Monotonic nanoseconds.
    private var nextSample: Int64 = 0
    private var activeUntil: Int64 = 0

    private static let sampleNanoseconds: Int64 = 50_000_000
    private static let activeNanoseconds: Int64 = 5_000_000_000
    /// A file system reads a page of its own now and then.
    private static let minBlocksPerSample = Failpoint.limit("ETCLITE_PREFETCH_BLOCKS", otherwise: 64)
    /// Bounds the memory of a queued entry.
    private static let maxEntryBytes = 64 << 10

    init(_ pool: ReadPool) { self.pool = pool }

    mutating func prefetch(_ entries: [LogEntry]) {
        guard !entries.isEmpty, isReadingFromDisk() else { return }
        var jobs: [ReadPool.Job] = []
        for entry in entries.prefix(pool.roomForHints) {
            var payload = entry.payload
            payload.value = []
            guard payload.size <= Self.maxEntryBytes else { continue }
            let job = ReadPool.Job { [payload] (file) throws(StorageError) in
                try file.prefetch(for: payload)
                return nil
            }
            jobs.append(job)
        }
        pool.submit(jobs)
    }

    /// Loads a v2 node, and then calls `proceed` on any thread.
    mutating func prefetch(_ path: TreePath, then proceed: @escaping @Sendable () -> Void) {
        guard isReadingFromDisk(), pool.roomForHints > 0 else { return proceed() }
        pool.submit([
            ReadPool.Job { (file) throws(StorageError) in
                try file.prefetch(path)
                proceed()
                return nil
            }
        ])
    }

    private mutating func isReadingFromDisk() -> Bool {
        let now = WallClock.monotonic
        if now >= nextSample {
            nextSample = now + Self.sampleNanoseconds
            var usage = rusage()
            getrusage(__rusage_who_t(RUSAGE_SELF.rawValue), &usage)
            if usage.ru_inblock - blocksRead >= Self.minBlocksPerSample { activeUntil = now + Self.activeNanoseconds }
            blocksRead = usage.ru_inblock
        }
        return now < activeUntil
    }
}
