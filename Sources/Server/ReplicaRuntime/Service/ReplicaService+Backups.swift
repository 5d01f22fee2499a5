import Codec
import NIOCore
import Raft
import ReplicaCore
import Storage

/// Copies of the state database: backups for clients and snapshots for members. They run one at a time, each on its own thread.
extension ReplicaService {
    func startNextCopy() {
        guard !diskState.isStopping else { return }
        switch backupScheduler.next() {
        case .idle: break
        case .flush: threads?.applyWorker.submit(.flush)
        case .copy(let job): startCopy(job)
        }
    }

    func handleStateFlushed() { if let job = backupScheduler.flushCompleted() { startCopy(job) } else { startNextCopy() } }

    private func startCopy(_ job: BackupScheduler.Job) {
        switch job.purpose {
        case .backup: makeBackup(job)
        case .snapshot(let member): makeSnapshot(job, for: member)
        }
    }

    private func makeBackup(_ job: BackupScheduler.Job) {
        let path = "\(directory.transfer)/backup-\(job.number)"
        let (statePath, identity, loop, fileLock) = (directory.stateDatabase, identity, loop, fileLock)
        let bound = NIOLoopBound((service: self, job: job), eventLoop: loop)
        let cancellation = job.cancellation
        // Throttle the copy, most of whose work is verification. A lower priority alone still delays clients by whole time
        // slices.
        if let applyWorker = threads?.applyWorker, !backupScheduler.isMemberWaiting {
            cancellation.throttle { if applyWorker.isUnderLoad { WorkerThread.yieldCPU() } }
        }
        let start = WallClock.monotonic
        WorkerThread(name: "backup") {
            WorkerThread.lowerPriority()
            let copyResult = Result { () throws(StorageError) in
                try BackupFile.make(
                    stateDatabase: statePath, identity: identity, to: path, lock: fileLock, isDurable: false,
                    cancellation: cancellation)
            }
            let size = UInt64(FileOperations.size(path) ?? 0)
            loop.execute {
                let (service, job) = bound.value
                service.metrics.counters.copies.record(nanoseconds: UInt64(max(0, WallClock.monotonic - start)))
                service.performUpdate { service.finishBackup(job, copyResult, path, size) }
            }
        }.detach()
    }

    private func finishBackup(
        _ job: BackupScheduler.Job, _ copyResult: Result<BackupManifest, StorageError>, _ path: String, _ size: UInt64
    ) {
        var result: Result<BackupCopy, Unavailable>
        switch copyResult {
        case .success(let manifest):
            result = .success(
                BackupCopy(
                    path: path, size: size, stateHash: manifest.stateHash, hasWaiter: { [self] in backupScheduler.hasWaiter }
                ) { [self] in
                    removeTransfer(path)
                    backupScheduler.backupSent()
                    performUpdate { startNextCopy() }
                })
        case .failure(let error):
            if !job.cancellation.isCancelled { logEvent(.backupFailed(error.description)) }
            let isFull = if case .diskFull = error { true } else { false }
            result = .failure(
                .failed(
                    "backup failed: \(error.description)"
                        + (isFull ? "; run etcliteutl backup to copy the data directory to another disk" : "")))
        }
        if let callback = backupScheduler.copyCompleted(job, result) {
            deferCallback(callback)
        } else if case .success = copyResult {
            removeTransfer(path)
        }
        startNextCopy()
    }

    private func makeSnapshot(_ job: BackupScheduler.Job, for member: MemberID) {
        let path = "\(directory.transfer)/outgoing-\(job.number)"
        let (statePath, log, cluster, fileLock, loop) = (directory.stateDatabase, directory.log, identity.cluster, fileLock, loop)
        let bound = NIOLoopBound((service: self, job: job), eventLoop: loop)
        let cancellation = job.cancellation
        let start = WallClock.monotonic
        WorkerThread(name: "snapshot") {
            let copyResult = Result { () throws(StorageError) in
                try SnapshotFile.make(
                    stateDatabase: statePath, log: log, cluster: cluster, to: path, lock: fileLock, cancellation: cancellation)
            }
            loop.execute {
                let (service, job) = bound.value
                service.metrics.counters.copies.record(nanoseconds: UInt64(max(0, WallClock.monotonic - start)))
                service.performUpdate {
                    _ = service.backupScheduler.copyCompleted(job, .failure(.stopped))
                    switch copyResult {
                    case .success(let manifest): service.send(manifest, path, to: member)
                    case .failure(let error):
                        if !service.diskState.isStopping { service.handleSnapshotCopyError(error, for: member) }
                    }
                    service.startNextCopy()
                }
            }
        }.detach()
    }
}
