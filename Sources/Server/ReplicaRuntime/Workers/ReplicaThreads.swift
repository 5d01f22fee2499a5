import Background
import HistoryStore
import Raft
import ReplicaCore
import StateTransfer
import StorageFiles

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

    init(
        _ opened: OpenedStores, in directory: DataDirectory, maxV2Events: Int, fileLock: StateFileLock, scrubber: Scrubber,
        history: HistorySettings, mailbox: LoopMailbox,
        logEvent: @escaping @Sendable (ReplicaLogEvent) -> Void, fail: @escaping @Sendable (StorageError) -> Never
    ) {
        let flushWorker = FlushWorker(
            store: opened.stateWriter, directory: directory.path, maxV2Events: maxV2Events, fileLock: fileLock,
            mailbox: mailbox, logEvent: logEvent,
            fail: fail)
        self.scrubber = scrubber
        let scanWorker = V2ScanWorker(
            statePath: directory.stateDatabase, transfer: directory.transfer, fileLock: fileLock, mailbox: mailbox,
            logEvent: logEvent, fail: fail)
        let logEraser = LogEraser(retention: history.retention, mailbox: mailbox)
        let forgetter = Forgetter(
            directory, history, logEnd: opened.log.tail.position.index, scrubber: scrubber, flushWorker: flushWorker,
            logEraser: logEraser, archiveWorker: opened.archiveWorker, logEvent: logEvent)
        inspector = InspectionWorker(
            directory, isRecording: opened.stateMachine.isRecording, fileLock: fileLock, forgetter: forgetter, fail: fail)
        opened.stateMachine.localMember = opened.log.identity.member
        let applyWorker = ApplyWorker(
            stateMachine: opened.stateMachine, reader: opened.stateReader, statePath: directory.stateDatabase,
            maxV2Events: maxV2Events, flushWorker: flushWorker, v2ScanWorker: scanWorker, mailbox: mailbox, fail: fail)
        scanWorker.register = { [weak applyWorker] in applyWorker?.submit(.resumeWatch($0)) }
        scanWorker.readWithoutFile = { [weak applyWorker] in applyWorker?.submit(.read($0)) }
        let log = LogWriter(
            store: opened.log, directory: directory.path, eraser: logEraser, applyWorker: applyWorker, mailbox: mailbox,
            logEvent: logEvent, fail: fail)
        flushThread = WorkerThread(name: "flush") { flushWorker.run() }
        applyThread = WorkerThread(name: "apply") { applyWorker.run() }
        logThread = WorkerThread(name: "log") { log.progress.run(log.run) }
        let fetcher = LogFetcher(log: directory.log, mailbox: mailbox, fail: fail)
        WorkerThread(name: "fetch") { fetcher.run() }.detach()
        archiveWorker = opened.archiveWorker
        archiveWorker?.start(flushWorker: flushWorker)
        scrubber.start(flushWorker, fileLock: fileLock, fail: fail)
        self.fetcher = fetcher
        self.log = log
        self.applyWorker = applyWorker
        self.flushWorker = flushWorker
        self.scanWorker = scanWorker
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
