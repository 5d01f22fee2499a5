import Background
import History
import HistoryStore
import StateStore
import StateTransfer
import StorageFiles
import Synchronization
import Workers

/// Runs the queries of `etclitectl history`, `diff` and `du` in the background. They read only files, so the apply
/// thread passes each one on when the changes before it are flushed.
final class InspectionWorker: Sendable {
    let isRecording: Bool
    let forgetter: Forgetter?
    /// The client API limits the queries in progress.
    private let pool = BackgroundPool(name: "scan", maxThreads: .max, isLowPriority: true)
    private let catalog: Mutex<SegmentCatalog>
    private let statePath: String
    private let fileLock: StateFileLock
    private let fail: @Sendable (StorageError) -> Never

    init(
        _ directory: DataDirectory, isRecording: Bool, fileLock: StateFileLock, forgetter: Forgetter? = nil,
        fail: @escaping @Sendable (StorageError) -> Never
    ) {
        self.forgetter = forgetter
        let path = directory.history
        catalog = Mutex(SegmentCatalog(directory: path))
        self.isRecording = isRecording
        statePath = directory.stateDatabase
        self.fileLock = fileLock
        self.fail = fail
    }

    /// See `InspectionBackend.inspect`. `work` is called once, even after a cancellation, unless the member stops.
    func submit(_ work: @escaping @Sendable (Inspection) -> Void, through applyWorker: ApplyWorker)
        -> @Sendable () -> Void
    {
        let cancellation = CancellationToken()
        let query = StateQuery.awaitFlush(cancellation) { [self] flushed in
            pool.submit(
                run: { work(Inspection(self, flushed: flushed, cancellation: cancellation)) },
                interrupt: cancellation.cancel)
        }
        applyWorker.submit(.query(query))
        return cancellation.cancel
    }

    func stop() { pool.stop() }
    func waitUntilIdle() { pool.waitUntilIdle() }

    /// Nil if the history is turned off.
    func listSegments() -> SegmentCatalog.Listing? { isRecording ? catalog.withLock { $0.list() } : nil }

    func readState<Value>(_ body: (StateReader) throws(StorageError) -> Value) throws(HistoryError) -> Value {
        do throws(StorageError) {
            let reader = try fileLock.beginRead(of: statePath)
            defer { reader.close() }
            return try body(reader)
        } catch {
            if case .corrupted = error { fail(error) }
            throw .unreadable(error.description)
        }
    }
}

extension StateFileLock {
    /// Opens a new reader for one scan, because a snapshot may have replaced the file. An open reader keeps working
    /// after a swap.
    func beginRead(of path: String) throws(StorageError) -> StateReader {
        try withLock { () throws(StorageError) in
            let reader = try StateReader(path: path, as: .reader)
            try reader.beginRead()
            return reader
        }
    }
}
