import Codec

/// Acts on write stalls: fails the requests that would wait for the disk, and tells the operator, the machine and the peers.
final class DiskMonitor: ReplicaComponent {
    let context: ReplicaContext
    private let pipeline: CommitPipeline
    private let proposals: Proposals
    private let copies: StateCopies
    private let v3Watches: V3Watches

    init(
        _ context: ReplicaContext, _ pipeline: CommitPipeline, _ proposals: Proposals, _ copies: StateCopies,
        _ v3Watches: V3Watches
    ) {
        self.context = context
        self.pipeline = pipeline
        self.proposals = proposals
        self.copies = copies
        self.v3Watches = v3Watches
    }

    /// - Parameter stall: Nil if the stall has ended.
    func handleWriteStall(of file: WrittenFile, reason stall: WriteStall?) {
        let isNew = disk.update(file, stall, at: timers.monotonic)
        reportChange()
        let isFull = stall != nil
        pipeline.updateStateDisk(isFull: disk.isStateDatabaseFull)
        // The flush that a backup needs would never complete.
        if isFull, file == .state { copies.failBackups(disk.stallReason ?? .diskFull) }
        if stall == .diskFull { copies.cancelSnapshot() }
        if isFull, isNew {
            // These writes may still be applied when the stall ends, but their clients should not have to wait for that.
            let failed = proposals.failAll(disk.stallReason ?? .diskFull)
            metrics.counters.proposalsFailed += UInt64(failed.count)
            raft.step(.abandoned(failed))
        }
        raft.step(.disk(disk.space))
    }

    func tick(at now: Int64) {
        if disk.shouldEndWatches(isStalledFollower: isStalledFollower, at: now) { v3Watches.endAll(.servedByOthers) }
        reportChange()
        if disk.shouldCheckBallast(at: now) { files.ensureBallastFile() }
    }

    private func reportChange() {
        switch disk.changeToLog(at: timers.monotonic) {
        case .stalled(.diskFull): logEvent(.diskFull)
        // The log thread or the flush thread reports the process that holds the lock.
        case .stalled(.locked), nil: break
        case .stalled(.removed): logEvent(.filesRemoved(files.memberDirectory))
        case .recovered:
            logEvent(.diskWritable)
            network.broadcastDiskSpaceAvailable()
        }
    }
}
