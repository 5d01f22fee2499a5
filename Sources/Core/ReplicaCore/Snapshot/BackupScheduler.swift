import Primitives
import Raft

/// Schedules copies of the state database: snapshots for members and backups for clients.
///
/// Only one copy is prepared at a time, because one that cannot be streamed reads and writes the whole database.
/// Snapshots have priority, because the log is retained for the members that wait for them. Only one backup is sent at
/// a time:
///
///     requested → queued → (state database is flushed) → prepared → sent to the client → done
struct BackupScheduler {
    enum Purpose {
        case backup(number: UInt64)
        case snapshot(MemberID)
    }

    /// A copy to be made.
    struct Job {
        let purpose: Purpose
        /// Unique within this process.
        let number: Int
        /// Cancelled when the copy is no longer needed.
        let cancellation = Cancellation()
    }

    /// Cancels a copy before or after it has started.
    final class Cancellation {
        private(set) var isCancelled = false
        var running: (any Cancellable)?

        func cancel() {
            isCancelled = true
            running?.cancel()
        }
    }

    private struct Backup {
        let number: UInt64
        let completion: (Result<BackupCopy, Unavailable>) -> Void
    }

    private enum Phase {
        case idle
        /// A backup waits until all acknowledged writes have been flushed to the state database.
        case flushing(Job, Backup)
        case copying(Job, Backup?)
    }

    private var phase = Phase.idle
    private var members: [MemberID] = []
    private var backups = FairQueue<UInt64, Backup>()
    private var tickets: [UInt64: FairQueue<UInt64, Backup>.Ticket] = [:]
    /// A backup is being sent to its client.
    private var isSending = false
    private var lastBackup: UInt64 = 0
    private var jobCount = 0

    private var runningBackup: (Job, Backup)? {
        switch phase {
        case .flushing(let job, let backup), .copying(let job, let backup?): (job, backup)
        case .idle, .copying: nil
        }
    }

    // MARK: Requests

    mutating func requestSnapshot(for member: MemberID) {
        if !members.contains(member) { members.append(member) }
    }

    /// Returns the number of the backup.
    mutating func requestBackup(_ completion: @escaping (Result<BackupCopy, Unavailable>) -> Void) -> UInt64 {
        lastBackup += 1
        tickets[lastBackup] = backups.append(Backup(number: lastBackup, completion: completion), from: lastBackup)
        return lastBackup
    }

    /// Withdraws a backup whose client has disconnected, and cancels its copy if that is in progress.
    mutating func withdraw(_ number: UInt64) {
        if let ticket = tickets.removeValue(forKey: number) { backups.remove(ticket) }
        if let (job, backup) = runningBackup, backup.number == number { job.cancellation.cancel() }
    }

    // MARK: Copying

    enum Next {
        case idle
        /// Flush the state database, then call `flushCompleted`.
        case flush
        case copy(Job)
    }

    /// Returns the step to start now.
    mutating func next() -> Next {
        guard case .idle = phase else { return .idle }
        if !members.isEmpty {
            let job = newJob(.snapshot(members.removeFirst()))
            phase = .copying(job, nil)
            return .copy(job)
        }
        guard !isSending, let backup = backups.popFirst() else { return .idle }
        tickets[backup.number] = nil
        phase = .flushing(newJob(.backup(number: backup.number)), backup)
        return .flush
    }

    private mutating func newJob(_ purpose: Purpose) -> Job {
        jobCount += 1
        return Job(purpose: purpose, number: jobCount)
    }

    /// Records that the state database holds all acknowledged writes. Returns the job to run, or nil if it was
    /// cancelled.
    mutating func flushCompleted() -> Job? {
        guard case .flushing(let job, let backup) = phase else { return nil }
        guard !job.cancellation.isCancelled else {
            phase = .idle
            return nil
        }
        phase = .copying(job, backup)
        return job
    }

    /// - Returns: The callback for the client, or nil if no client is waiting. In that case the caller must close a
    ///   prepared backup.
    mutating func copyCompleted(_ job: Job, _ result: Result<BackupCopy, Unavailable>) -> DeferredCallback? {
        guard case .copying(let current, let backup) = phase, current.number == job.number else { return nil }
        phase = .idle
        guard let backup, !job.cancellation.isCancelled else { return nil }
        if case .success = result { isSending = true }
        return .other { backup.completion(result) }
    }

    /// Whether another backup is waiting for the one that is being sent.
    var hasWaiter: Bool { isSending && !backups.isEmpty }

    /// Records that the client has received its backup or has disconnected.
    mutating func backupSent() { isSending = false }

    // MARK: Cancellation

    /// Fails all queued backups and cancels the one in progress.
    mutating func failBackups(_ reason: Unavailable) -> [DeferredCallback] {
        var failed = backups.removeAll()
        tickets = [:]
        if let (job, backup) = runningBackup, !job.cancellation.isCancelled {
            failed.insert(backup, at: 0)
            job.cancellation.cancel()
        }
        return failed.map { backup in .other { backup.completion(.failure(reason)) } }
    }

    /// Cancels the snapshot that is being made, to free its space. It counts as failed and is requested again.
    func cancelSnapshot() {
        if case .copying(let job, nil) = phase { job.cancellation.cancel() }
    }

    /// Cancels the copy in progress and all queued snapshots, at shutdown.
    mutating func cancelAll() {
        members = []
        if case .copying(let job, _) = phase { job.cancellation.cancel() }
    }
}
