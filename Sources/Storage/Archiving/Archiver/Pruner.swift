import StorageFiles

/// Applies `--archive-retention` to the member's timeline in `--archive-dir`, at the start and after each new base
/// snapshot there. A standby leaves that to the member that archives.
struct Pruner {
    private let archive: String
    private let retention: Int64
    private let identity: Identity
    private let host: ArchiverHost
    /// The removal is a job of its own, so that a member that stops or comes under suspicion meanwhile removes nothing.
    private var choosing: ArchiverJob<ArchivePruning>?
    private var removing: ArchiverJob<ArchivePruning>?
    /// The newest archived base snapshot at the last attempt. A failure waits for the next one, because an attempt is
    /// expensive.
    private var base: UInt64 = 0
    private(set) var failures: UInt64 = 0

    init?(archive: String?, retention: Int64, identity: Identity, host: ArchiverHost) {
        guard let archive, retention > 0 else { return nil }
        self.archive = archive
        self.retention = retention
        self.identity = identity
        self.host = host
    }

    mutating func step(_ progress: ArchiveProgress, at time: ArchiverTime) {
        do throws(StorageError) {
            if let result = removing?.result {
                removing = nil
                let pruning = try result.get()
                host.report(.pruned(files: pruning.files.count, before: pruning.kept?.index ?? 0))
            }
            if let result = choosing?.result {
                choosing = nil
                // A base that this member has not reached may belong to a history that it has left.
                let pruning = try result.get()
                if pruning.kept?.index ?? 0 <= max(progress.end, progress.base) { startRemoving(pruning) }
            }
        } catch {
            failures += 1
            host.report(.pruningFailed(error))
        }
        guard choosing == nil, removing == nil, !progress.isStandby, progress.base > 0, progress.base != base else {
            return
        }
        base = progress.base
        let path = "\(archive)/\(Timeline(cluster: identity.cluster, number: progress.baseTimeline))"
        // On the archive's volume, so that the test restore cannot fill the member's.
        let prefix = "\(archive)/.prune-\(identity.member)"
        choosing = ArchiverJob(.prune, on: host) { [retention] (cancellation) throws(StorageError) in
            let source = ArchiveSource(scratchPrefix: prefix, cancellation: cancellation)
            return try ArchivePruning(ArchivedTimeline(path, source: source), retention: retention, now: time.wall)
        }
    }

    private mutating func startRemoving(_ pruning: ArchivePruning) {
        assert(choosing == nil && removing == nil, "archive: only one pruning runs at a time")
        guard !pruning.files.isEmpty else { return }
        removing = ArchiverJob(.prune, on: host) { (cancellation) throws(StorageError) in
            try pruning.removeFiles(from: ArchiveSource(cancellation: cancellation))
            return pruning
        }
    }

    func cancel() { for job in [choosing, removing] { job?.cancellation.cancel() } }
}
