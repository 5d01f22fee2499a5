import History
import Storage
import Synchronization

/// Runs the queries of `etclitectl history`, `diff` and `du` on a `ScanPool`. They read only files, so the apply thread passes
/// each one on when the changes before it are flushed.
final class InspectionWorker: Sendable {
    struct Job: Sendable {
        let cancellation: CancellationToken
        /// Called once, even after a cancellation, unless the member stops.
        let run: @Sendable (Inspection) -> Void
    }

    /// The limit for jobs that wait for a flush, wait for a thread or run. It is well below `ScanPool.maxQueued`, so that they
    /// leave room for large listings among the apply thread's flush waiters.
    static let maxJobs = 16

    let isRecording: Bool
    private let pool = ScanPool(threadName: "inspect", maxThreads: 2)
    private let jobs = Atomic(0)
    private let catalog: Mutex<SegmentCatalog>
    private let statePath: String
    private let fileLock: StateFileLock
    private let fail: @Sendable (StorageError) -> Never

    init(
        _ directory: DataDirectory, isRecording: Bool, fileLock: StateFileLock, fail: @escaping @Sendable (StorageError) -> Never
    ) {
        let path = directory.history
        catalog = Mutex(SegmentCatalog(directory: path))
        (self.isRecording, statePath, self.fileLock, self.fail) = (isRecording, directory.stateDatabase, fileLock, fail)
    }

    /// Returns false if there are too many jobs.
    func submit(_ job: Job, through applyWorker: ApplyWorker) -> Bool {
        guard jobs.add(1, ordering: .relaxed).newValue <= Self.maxJobs else {
            jobs.subtract(1, ordering: .relaxed)
            return false
        }
        applyWorker.submit(
            .awaitFlush(job.cancellation) { [self] flushed in
                _ = pool.submit(cancellation: job.cancellation) { [self] in
                    job.run(Inspection(self, flushed: flushed, cancellation: job.cancellation))
                    jobs.subtract(1, ordering: .relaxed)
                }
            })
        return true
    }

    func stop() { pool.stop() }
    func waitUntilIdle() { pool.waitUntilIdle() }

    /// Nil if the history is turned off.
    func listSegments() -> SegmentCatalog.Listing? { isRecording ? catalog.withLock { $0.list() } : nil }

    /// Opens a new reader for each short read, because a snapshot may have replaced the file.
    func readState<Value>(_ body: (StateReader) throws(StorageError) -> Value) throws(HistoryError) -> Value {
        do throws(StorageError) {
            let reader = try fileLock.withLock { () throws(StorageError) in
                let reader = try StateReader(path: statePath, as: .reader)
                try reader.beginRead()
                return reader
            }
            defer { reader.close() }
            return try body(reader)
        } catch {
            if case .corrupted = error { fail(error) }
            throw .unreadable(error.description)
        }
    }
}
