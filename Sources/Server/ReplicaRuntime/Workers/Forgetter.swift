import Background
import HistoryStore
import Raft
import ReplicaCore
import StateStore
import StorageFiles
import Synchronization
import Workers

/// Carries out `etclitectl forget` on this member. See "Forgetting" in docs/architecture/history.md.
///
/// Each step runs on the thread that owns its files, and starts the next. Only the last one is recorded, so a restart
/// repeats all.
final class Forgetter: Sendable {
    private struct Progress {
        var finished: UInt64
        var latest = Forgetting()
        var isRunning = false
        var activity = "waiting for the log entry"
    }

    let directory: String
    let settings: HistorySettings
    private let scrubber: Scrubber
    private let flushWorker: FlushWorker
    private let logEraser: LogEraser
    private let archiveWorker: ArchiveWorker?
    private let logEvent: @Sendable (ReplicaLogEvent) -> Void
    private let progress: Mutex<Progress>

    /// - Parameter logEnd: The last index of the log. A record beyond it is from databases that have been replaced.
    init(
        _ directory: DataDirectory, _ settings: HistorySettings, logEnd: Index, scrubber: Scrubber,
        flushWorker: FlushWorker,
        logEraser: LogEraser, archiveWorker: ArchiveWorker?, logEvent: @escaping @Sendable (ReplicaLogEvent) -> Void
    ) {
        self.directory = directory.path
        self.settings = settings
        self.scrubber = scrubber
        self.flushWorker = flushWorker
        self.logEraser = logEraser
        self.archiveWorker = archiveWorker
        self.logEvent = logEvent
        let recorded = directory.forgottenEntry
        progress = Mutex(Progress(finished: min(recorded, logEnd.value)))
        if recorded > logEnd.value {
            let problem = "\(directory.member)/forgotten is unreadable or ahead of the Raft log"
            logEvent(
                .history("\(problem), so this member may have old values; run etclitectl forget again", isWarning: true)
            )
        }
        do { try directory.limitForgottenEntry(to: logEnd.value) } catch {
            logEvent(
                .history("\(error); remove the cause and restart before you run etclitectl forget", isWarning: true))
        }
        flushWorker.eraser.onForgetting.set { [weak self] forgetting in
            self?.progress.withLock { $0.latest = forgetting }
            self?.startLatest(after: 0)
        }
    }

    /// The last `Forgetting.entry` that is carried out, and what a later one waits for.
    var status: (finished: UInt64, activity: String) {
        let obstacle = archiveWorker?.status.forgettingObstacle
        return progress.withLock { ($0.finished, obstacle ?? $0.activity) }
    }

    private func startLatest(after entry: UInt64) {
        let forgetting: Forgetting? = progress.withLock {
            guard !$0.isRunning, $0.latest.entry > max($0.finished, entry) else { return nil }
            $0.isRunning = true
            return $0.latest
        }
        guard let forgetting else { return }
        logEvent(.history("forgetting the history up to index \(forgetting.upTo)", isWarning: false))
        // The state is about to become the only copy of the keys on this member.
        report("checking tree.db")
        scrubber.requestCheck { self.eraseState(forgetting) }
    }

    private func eraseState(_ forgetting: Forgetting) {
        // No erasure reaches those, and they may hold old values.
        if let leftovers = scrubber.metrics.leftovers { return end(forgetting, .failed(leftovers)) }
        report("erasing tree.db, which waits for long reads, backups and disk space")
        flushWorker.erase(isClient: false) { [self] reason in
            if case .failed(let text) = reason { end(forgetting, .failed(text)) } else { eraseLog(forgetting) }
        }
    }

    private func eraseLog(_ forgetting: Forgetting) {
        report("erasing log.db, which waits for long reads, snapshots and disk space")
        logEraser.erase(upTo: Index(forgetting.upTo)) { self.removeHistory(forgetting) }
    }

    private func removeHistory(_ forgetting: Forgetting) {
        guard let archiveWorker else { return removeSetAsideFiles(forgetting) }
        report("removing the history")
        archiveWorker.forget(forgetting) { [self] error in
            if let error { end(forgetting, error) } else { removeSetAsideFiles(forgetting) }
        }
    }

    private func removeSetAsideFiles(_ forgetting: Forgetting) {
        BackgroundPool.member.submit { [self] in
            do throws(StorageError) {
                let paths = DataDirectory(path: directory)
                // Its removal at the start may have failed.
                if archiveWorker == nil {
                    for name in try FileOperations.list(paths.history) {
                        try FileOperations.remove(paths.history + "/" + name)
                    }
                }
                try paths.finishForgetting(entry: forgetting.entry)
                end(forgetting, nil)
            } catch { end(forgetting, error) }
        }
    }

    private func report(_ activity: String) { progress.withLock { $0.activity = activity } }

    private func end(_ forgetting: Forgetting, _ error: StorageError?) {
        let failure = error.map {
            "cannot forget: \($0); remove the cause, then restart the member or run etclitectl forget again"
        }
        logEvent(.history(failure ?? "forgot the history up to index \(forgetting.upTo)", isWarning: failure != nil))
        progress.withLock {
            $0 = Progress(finished: failure == nil ? forgetting.entry : $0.finished, latest: $0.latest)
            if let failure { $0.activity = failure }
        }
        startLatest(after: forgetting.entry)
    }
}
