import Background
import HistoryStore
import ReplicaCore
import StateTransfer
import StorageFiles

/// The settings and state that the workers of a replica share.
struct WorkerEnvironment: Sendable {
    /// The path of the data directory.
    let path: String
    let maxV2Events: Int
    let fileLock: StateFileLock
    let mailbox: LoopMailbox
    let logEvent: @Sendable (ReplicaLogEvent) -> Void
    let fail: @Sendable (StorageError) -> Never

    var directory: DataDirectory { DataDirectory(path: path) }
}

/// The long-lived worker threads of a replica (log, apply, flush, history, scrub and fetch), and its scan workers.
final class ReplicaThreads: Sendable {
    let log: LogWriter
    let applyWorker: ApplyWorker
    let flushWorker: FlushWorker
    let fetcher: LogFetcher
    let inspector: InspectionWorker
    let scrubber: Scrubber
    private let scanWorker: V2ScanWorker
    private let archiveWorker: ArchiveWorker?
    private let logThread: WorkerThread
    private let applyThread: WorkerThread
    private let flushThread: WorkerThread

    init(_ opened: OpenedStores, scrubber: Scrubber, history: HistorySettings, _ environment: WorkerEnvironment) {
        let directory = environment.directory
        self.scrubber = scrubber
        flushWorker = FlushWorker(store: opened.stateWriter, environment)
        scanWorker = V2ScanWorker(environment)
        let logEraser = LogEraser(retention: history.retention, mailbox: environment.mailbox)
        let forgetter = Forgetter(
            directory, history, logEnd: opened.log.tail.position.index, scrubber: scrubber, flushWorker: flushWorker,
            logEraser: logEraser, archiveWorker: opened.archiveWorker, logEvent: environment.logEvent)
        inspector = InspectionWorker(
            directory, isRecording: opened.stateMachine.isRecording, fileLock: environment.fileLock, forgetter: forgetter,
            fail: environment.fail)
        opened.stateMachine.localMember = opened.log.identity.member
        applyWorker = ApplyWorker(opened, flushWorker: flushWorker, v2ScanWorker: scanWorker, environment)
        scanWorker.register = { [weak applyWorker] in applyWorker?.submit(.resumeWatch($0)) }
        scanWorker.readWithoutFile = { [weak applyWorker] in applyWorker?.submit(.read($0)) }
        log = LogWriter(store: opened.log, eraser: logEraser, applyWorker: applyWorker, environment)
        flushThread = WorkerThread(name: "flush") { [flushWorker] in flushWorker.run() }
        applyThread = WorkerThread(name: "apply") { [applyWorker] in applyWorker.run() }
        logThread = WorkerThread(name: "log") { [log] in log.progress.run(log.run) }
        fetcher = LogFetcher(environment)
        WorkerThread(name: "fetch") { [fetcher] in fetcher.run() }.detach()
        archiveWorker = opened.archiveWorker
        archiveWorker?.start(flushWorker: flushWorker)
        scrubber.start(flushWorker, fileLock: environment.fileLock, fail: environment.fail)
    }

    /// Stops the threads in pipeline order, so that everything proposed is written, everything dispatched is applied and
    /// everything applied is flushed and archived.
    func stop() {
        fetcher.stop()
        scrubber.stop()
        archiveWorker?.beginShutdown()
        flushWorker.beginShutdown()
        scanWorker.stop()
        inspector.stop()
        log.stop()
        logThread.join()
        applyWorker.submit(.stop)
        applyThread.join()
        flushWorker.submit(.stop)
        flushThread.join()
        archiveWorker?.stop()
        scanWorker.waitUntilIdle()
        inspector.waitUntilIdle()
    }
}
