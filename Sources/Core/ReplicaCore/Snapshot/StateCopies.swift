import Codec
import Raft

/// Makes copies of the state database in the order that `BackupScheduler` sets: backups for clients and snapshots for
/// members.
package final class StateCopies: ReplicaComponent {
    let context: ReplicaContext
    /// Receives the finished snapshots.
    weak var snapshots: Snapshots?
    private var scheduler = BackupScheduler()
    private let reads: Reads
    /// Whether the backup that is being prepared has no read index.
    private var mayBeStale = false

    static var suspectFailure: Unavailable {
        .failed(
            "this member is checking its state after a sign of corruption; back up another member, or try again later")
    }

    init(_ context: ReplicaContext, reads: Reads) {
        self.context = context
        self.reads = reads
    }

    package func backup(completion: @escaping (Result<BackupCopy, Unavailable>) -> Void) -> RequestToken {
        // The flush that a backup needs would never complete.
        if let reason = disk.flushStall ?? disk.stateRejection ?? (disk.isSuspect ? Self.suspectFailure : nil) {
            completion(.failure(reason))
            return .completed
        }
        let number = scheduler.requestBackup(completion)
        work.perform { startNext() }
        return .backup(number)
    }

    func requestSnapshot(for member: MemberID) {
        scheduler.requestSnapshot(for: member)
        startNext()
    }

    /// Withdraws a backup whose client has disconnected. Needs no update.
    func withdraw(_ number: UInt64) { scheduler.withdraw(number) }
    func failBackups(_ reason: Unavailable) { work.add(contentsOf: scheduler.failBackups(reason)) }
    func cancelSnapshot() { scheduler.cancelSnapshot() }

    func stop() {
        failBackups(.stopped)
        scheduler.cancelAll()
    }

    func handleStateFlushed() { if let job = scheduler.flushCompleted() { start(job) } else { startNext() } }

    private func startNext() {
        guard !disk.isStopping else { return }
        switch scheduler.next() {
        case .idle: break
        case .flush: catchUpAndFlush()
        case .copy(let job): start(job)
        }
    }

    /// Tries ReadIndex first, and goes on without it: a backup matters most when the quorum is lost.
    private func catchUpAndFlush() {
        var isWaiting = true
        let flush = { [weak self] (isCurrent: Bool) in
            guard exchange(&isWaiting, with: false), let self, !disk.isStopping else { return }
            mayBeStale = !isCurrent
            work.perform { self.stateQueue.flushState() }
        }
        reads.waitForReadIndex { flush($0 == nil) }
        // Long enough for an election. By the request timeout, a client's own deadline may have passed.
        let maxWait = 2 * Int64(clamping: context.configuration.electionMilliseconds) * 1_000_000
        if isWaiting { timers.schedule(after: maxWait) { flush(false) } }
    }

    private func start(_ job: BackupScheduler.Job) {
        let start = timers.monotonic
        switch job.purpose {
        case .backup:
            job.cancellation.running = files.makeBackup(number: job.number, mayBeStale: mayBeStale) { [self] result in
                finish(since: start) { finishBackup(job, result) }
            }
        case .snapshot(let member):
            job.cancellation.running = files.makeSnapshot(number: job.number) { [self] result in
                finish(since: start) {
                    _ = scheduler.copyCompleted(job, .failure(.stopped))
                    snapshots?.handleCopy(result, for: member)
                }
            }
        }
    }

    private func finish(since start: MonotonicTime, _ body: () -> Void) {
        let nanoseconds = UInt64(max(0, timers.monotonic - start))
        metrics.counters.copies.record(nanoseconds: nanoseconds)
        work.perform {
            body()
            startNext()
        }
    }

    private func finishBackup(_ job: BackupScheduler.Job, _ copy: Result<FinishedBackup, CopyFailure>) {
        let result: Result<BackupCopy, Unavailable>
        switch copy {
        case .success(let file):
            let done = { [self] in
                file.source.close()
                scheduler.backupSent()
                work.perform { startNext() }
            }
            let hasWaiter = { [self] in scheduler.hasWaiter }
            if mayBeStale { logEvent(.backupMayBeStale) }
            result = .success(
                BackupCopy(
                    source: file.source, stateHash: file.stateHash, mayBeStale: mayBeStale, hasWaiter: hasWaiter,
                    done: done))
        case .failure(let failure):
            if !job.cancellation.isCancelled { logEvent(.backupFailed(failure.reason)) }
            let advice = failure.isDiskFull ? "; run etcliteutl backup to copy the data directory to another disk" : ""
            result = .failure(.failed("backup failed: \(failure.reason)" + advice))
        }
        if let callback = scheduler.copyCompleted(job, result) {
            work.add(callback)
        } else if case .success(let file) = copy {
            file.source.close()
        }
    }
}
