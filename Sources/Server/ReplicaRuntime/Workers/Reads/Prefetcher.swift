import Codec
import StateStore
import StorageFiles
import Synchronization
import V2Store

/// Loads the pages that an entry will need while the log thread syncs it, so that the apply thread and the flush thread
/// do not wait for the disk one page at a time. It is only a hint, and may be skipped.
///
/// It costs a fifth of a put's CPU time, and is therefore active only while its own loads go to the disk. Otherwise it
/// loads a sample, to notice when they do again.
final class Prefetcher: Sendable {
    private let pool: ReadPool
    /// The number of loads since the last one that went to the disk, including the skipped ones.
    private let sinceMiss = Atomic(0)

    /// After this many loads from the kernel's cache, only one in as many is made.
    private static let window = Failpoint.limit("ETCLITE_PREFETCH_WINDOW", otherwise: 64)
    /// Bounds the memory of a queued entry.
    private static let maxEntryBytes = 64 << 10

    init(_ pool: ReadPool) { self.pool = pool }

    func prefetch(_ entries: [LogEntry]) {
        var jobs: [ReadPool.Job] = []
        for index in entries.indices where takeTurn() {
            var payload = entries[index].payload
            payload.value = []
            guard payload.size <= Self.maxEntryBytes else { continue }
            jobs.append(makeJob(load: { [payload] (file) throws(StorageError) in try file.prefetch(for: payload) }))
        }
        if !jobs.isEmpty { pool.submit(Array(jobs.prefix(pool.roomForHints))) }
    }

    /// Loads a v2 node, and then calls `proceed` on any thread.
    func prefetch(_ path: TreePath, then proceed: @escaping @Sendable () -> Void) {
        guard takeTurn(), pool.roomForHints > 0 else { return proceed() }
        pool.submit([makeJob(load: { (file) throws(StorageError) in try file.prefetch(path) }, then: proceed)])
    }

    /// Counts a load, and returns whether it is to be made.
    private func takeTurn() -> Bool {
        let count = sinceMiss.wrappingAdd(1, ordering: .relaxed).oldValue
        return count < Self.window || count % Self.window == 0
    }

    private func makeJob(
        load: @escaping @Sendable (RevisionReader) throws(StorageError) -> Void,
        then proceed: @escaping @Sendable () -> Void = {}
    ) -> ReadPool.Job {
        ReadPool.Job { [self] file in
            let before = ThreadUsage().blocksRead
            // The thread that needs a page gets the same error, and knows what it means. Ending the transaction repeats
            // it.
            do { try load(file) } catch { try? file.endRead() }
            proceed()
            if ThreadUsage().blocksRead > before { sinceMiss.store(0, ordering: .relaxed) }
            return nil
        }
    }
}
