import Background
import HistoryStore
import Platform
import ReplicaCore
import StateTransfer
import StorageFiles
import Workers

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
    var settings: WorkerSettings { WorkerSettings(directory, maxV2Events: maxV2Events, fileLock: fileLock) }
}

/// The long-lived worker threads of a replica (log, apply, flush, history, scrub and fetch), and its scan workers.
final class ReplicaThreads: Sendable {
    let host: ThreadHost
    let readPools: ReadPools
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
        _ member: OpenedMember, scrubber: Scrubber, history: HistorySettings, quotaBytes: Int?,
        _ environment: WorkerEnvironment
    ) {
        let opened = member.stores
        let directory = environment.directory
        self.scrubber = scrubber
        var settings = environment.settings
        settings.flushDelay = history.flushDelay
        settings.capBytes = opened.capBytes
        // Buffered changes count towards the quota, even if they replace each other.
        if let quotaBytes { settings.maxDelayedBytes = quotaBytes / 64 }
        host = ThreadHost(environment)
        flushWorker = FlushWorker(store: opened.stateWriter, settings, host: host)
        scanWorker = V2ScanWorker(environment)
        let logEraser = LogEraser(retention: history.retention, host: host)
        let forgetter = Forgetter(
            directory, history, logEnd: opened.log.tail.position.index, scrubber: scrubber, flushWorker: flushWorker,
            logEraser: logEraser, archiveWorker: member.archiveWorker, logEvent: environment.logEvent)
        inspector = InspectionWorker(
            directory, isRecording: opened.stateMachine.isRecording, fileLock: environment.fileLock,
            forgetter: forgetter,
            fail: environment.fail)
        opened.stateMachine.localMember = opened.log.identity.member
        let pools = ReadPool.Environment(
            path: directory.stateDatabase, pins: flushWorker.revisionPins, mailbox: environment.mailbox,
            fail: environment.fail)
        readPools = ReadPools(pools) { [host] in host.wake(.apply) }
        opened.stateWriter.onCheckpoint = { [parked = readPools.points.parked] in parked.setRecalled($0) }
        let detached = CatchUpReads(readPools, v2Scans: scanWorker) { [host] in host.wake(.apply) }
        applyWorker = ApplyWorker(
            opened.stateMachine, opened.stateReader, flushWorker: flushWorker, detached: detached, settings, host: host)
        scanWorker.register = { [host] in host.submit(toApply: .query(.resumeWatch($0))) }
        scanWorker.readWithoutFile = { [host] in host.submit(toApply: .query(.read($0))) }
        opened.log.startPrefetching()
        log = LogWriter(store: opened.log, eraser: logEraser, flushWorker: flushWorker, settings, host: host)
        flushThread = host.start(flushWorker)
        applyThread = host.start(applyWorker)
        logThread = host.start(log)
        fetcher = LogFetcher(environment)
        WorkerThread(name: "fetch") { [fetcher] in fetcher.run() }.detach()
        archiveWorker = member.archiveWorker
        archiveWorker?.start(flushWorker: flushWorker)
        scrubber.start(flushWorker, fileLock: environment.fileLock, fail: environment.fail)
    }

    /// Stops the threads in pipeline order, so that everything proposed is written, everything dispatched is applied
    /// and everything applied is flushed and archived.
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
