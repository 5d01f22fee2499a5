import Codec
import HistoryStore
import RaftLog
import Repair
import ReplicaCore
import StateStore
import StateTransfer
import StorageFiles
import Workers

/// The `OpenedStores` of a server, with its history attached, and after `--force-new-cluster` has acted.
struct OpenedMember: Sendable {
    let stores: OpenedStores
    let stored: StoredReplica
    /// Nil if the history is off.
    let archiveWorker: ArchiveWorker?

    init(
        _ directory: DataDirectory, _ configuration: ReplicaConfiguration, isNew: Bool, history: HistorySettings,
        fileLock: StateFileLock, logEvent: @escaping @Sendable (ReplicaLogEvent) -> Void
    ) throws(StorageError) {
        let isForcing = directory.isForceDue(configuration.forcesNewCluster)
        if !configuration.forcesNewCluster { try MarkerFile.forced.remove(in: directory) }
        stores = try OpenedStores.open(directory, configuration, isNew: isNew, logEvent: logEvent)
        let log = stores.log
        let stateMachine = stores.stateMachine
        stateMachine.largeDeletionLimit = LargeDeletionLimit(ApplyWorker.largeDeletionLimit) { WallClock.monotonic }

        if isForcing { try MarkerFile.survivor.create(in: directory) }
        archiveWorker =
            history.isRecording
            ? ArchiveWorker(
                directory, history, identity: log.identity, logEnd: log.tail.position.index,
                isReplicated: true, fileLock: fileLock,
                logEvent: logEvent) : nil
        stateMachine.isRecording = history.isRecording
        stores.stateWriter.history = archiveWorker?.writer

        if isForcing {
            try Self.forceNewCluster(stores, peerURLs: configuration.peerURLs, logEvent)
        } else if configuration.forcesNewCluster, !isNew {
            logEvent(.forceIgnored(marker: MarkerFile.forced.path(in: directory)))
        }
        let isDiverged = MarkerFile.diverged.exists(in: directory)
        if isDiverged { logEvent(.divergedEarlier(marker: MarkerFile.diverged.path(in: directory))) }
        var stored: StoredReplica = try stores.prepareReplica(isDiverged: isDiverged, logEvent: logEvent)
        let lastChange: LogEntry? = try log.membershipEntries(after: stateMachine.applied.index).last
        stored.lacksTimeline =
            (lastChange.map { Timeline.number(after: $0, was: stateMachine.timeline) } ?? stateMachine.timeline)
            == Timeline.unassigned
        self.stored = stored
        let member = log.identity.member
        let cluster = log.identity.cluster
        if stateMachine.applied.index == 0, log.tail.position.index == 0 {
            logEvent(.joining(member, cluster: cluster))
        } else if isNew {
            logEvent(.founded(member, cluster: cluster))
        } else {
            logEvent(
                .restarting(
                    member, cluster: cluster, commit: log.tail.position.index, version: stateMachine.clusterVersion))
        }
        BallastFile.create(in: directory)
        if !history.isRecording { ArchiveWorker.removeHistory(at: directory.history, logEvent: logEvent) }
    }

    private static func forceNewCluster(
        _ stores: OpenedStores, peerURLs: [String], _ logEvent: (ReplicaLogEvent) -> Void
    )
        throws(StorageError)
    {
        let log = stores.log
        let uncommitted = UncommittedTail(committed: log.committed, last: log.tail.position.index)
        let isForced = try log.removeOtherMembers(
            members: stores.stateMachine.members, applied: stores.stateMachine.applied.index, peerURLs: peerURLs)
        logEvent(
            .forcedNewCluster(
                log.identity.member, cluster: log.identity.cluster, commit: log.hardState.commit,
                hadOtherMembers: isForced))
        if isForced, let uncommitted { logEvent(.assumedCommitted(uncommitted.description)) }
        // The operator has chosen this member's state as the cluster's.
        try MarkerFile.diverged.remove(in: stores.directory)
        // After a crash before this, forcing again removes no member.
        try MarkerFile.forced.create(in: stores.directory)
    }
}
