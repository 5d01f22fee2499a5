import Codec
import HistoryStore
import Members
import RaftLog
import Repair
import ReplicaCore
import StateStore
import StateTransfer
import StorageFiles
import Workers

/// The stores of a data directory, opened and checked before any worker thread starts.
///
/// `@unchecked Sendable`: the thread that opens the stores hands them to `ReplicaThreads` and does not touch them
/// again.
struct OpenedStores: @unchecked Sendable {
    let log: LogStore
    let stateWriter: StateWriter
    let stateReader: StateReader
    let stateMachine: StateMachine
    let stored: StoredReplica
    /// Nil if the history is off.
    let archiveWorker: ArchiveWorker?
    /// `WorkerSettings.capBytes`.
    let capBytes: Int?

    /// Opens and checks the data directory, bootstrapping it if it is empty.
    static func open(
        _ directory: DataDirectory, _ configuration: ReplicaConfiguration, history: HistorySettings,
        fileLock: StateFileLock,
        logEvent: @escaping @Sendable (ReplicaLogEvent) -> Void
    ) throws(StorageError) -> OpenedStores {
        let isNew = try !LogStore.hasIdentity(directory.log)
        let isForcing = configuration.forcesNewCluster && !isNew && !MarkerFile.forced.exists(in: directory)
        if !configuration.forcesNewCluster { try MarkerFile.forced.remove(in: directory) }
        if isNew {
            try directory.requireNoRemains()
            // The flag has nothing to act on now, and must not split the cluster at the next start.
            if configuration.forcesNewCluster { try MarkerFile.forced.create(in: directory) }
            try directory.prepareNewLog()
            let origin = configuration.isJoining ? Identity.joinedOrigin : Identity.bootstrapOrigin
            let identity = Identity(member: configuration.member, cluster: configuration.cluster, origin: origin)
            if configuration.isJoining {
                try LogStore.join(directory.log, identity: identity)
            } else {
                let singleMember = [Member(id: configuration.member, peerURLs: configuration.peerURLs)]
                try LogStore.bootstrap(
                    directory.log, identity: identity,
                    members: configuration.initialMembers.isEmpty ? singleMember : configuration.initialMembers)
            }
            try FileOperations.synchronize(directory.logDirectory)
            logEvent(
                configuration.isJoining
                    ? .joining(configuration.member, cluster: configuration.cluster)
                    : .founded(configuration.member, cluster: configuration.cluster))
        }
        directory.linkLog()
        let log = try LogStore(directory.log)
        if log.framesDropped > 0 { logEvent(.tornTail(file: directory.log + "-wal", frames: log.framesDropped)) }
        _ = try SnapshotInstall.resume(in: directory, log: log)
        let hadStateDatabase = FileOperations.exists(directory.stateDatabase)
        guard hadStateDatabase || log.compactionPoint == .origin else {
            throw .corrupted(
                file: directory.stateDatabase, location: "the file",
                reason:
                    "it is missing, and the log no longer reaches back to its first entry"
            )
        }
        let wal = try WALFile.inspect(ofState: directory.stateDatabase)
        let stateWriter = try StateWriter(directory.stateDatabase, maxV2Events: configuration.maxV2Events, wal: wal) {
            _ in
            logEvent(.verifyingStateDatabase(file: directory.stateDatabase))
        }
        try Verification.quickCheck(log: log, stateWriter: stateWriter)
        if !hadStateDatabase, !isNew, log.tail.position.index > 0 { logEvent(.treeRebuilt(from: 1)) }
        if configuration.startupVacuumBytes > 0 {
            try stateWriter.vacuum(ifFreeBytesReach: configuration.startupVacuumBytes)
        }
        let capBytes =
            configuration.derivesQuota ? FileOperations.volumeBytes(directory.member).map(SpaceBudget.capBytes) : nil
        try stateWriter.assessQuota(capBytes: capBytes)
        let stateReader = try StateReader(path: directory.stateDatabase, as: .reader)
        if configuration.forbidsV2Keys { try requireNoV2Keys(in: stateReader) }
        let stateMachine = try StateMachine(
            reader: stateReader, maxV2Events: configuration.maxV2Events,
            maxV2EventBytes: EventWindow.byteLimit(quota: capBytes.map { UInt64($0) } ?? configuration.quotaBytes),
            maxHashedSubtreeNodes: ApplyWorker.maxInlineHashNodes, leases: stateWriter.takeLeases())
        stateMachine.maxResponseBytes = configuration.maxResponseBytes
        stateMachine.largeDeletionLimit = LargeDeletionLimit(ApplyWorker.largeDeletionLimit) { WallClock.monotonic }
        // Only a restore skips revisions, and a member that joins gets that range with its snapshot.
        let beganWithData = isForcing || !stateMachine.skippedRevisions.isEmpty
        let archiveWorker =
            history.isRecording
            ? ArchiveWorker(
                directory, history, identity: log.identity, logEnd: log.tail.position.index,
                beganWithData: beganWithData, fileLock: fileLock,
                logEvent: logEvent) : nil
        stateMachine.isRecording = history.isRecording
        stateWriter.history = archiveWorker?.writer
        try log.migrate(to: stateWriter.state.format)
        if configuration.checksStateAtStart { try StateCheck.run(in: directory) }
        if isForcing {
            let uncommitted = UncommittedTail(committed: log.committed, last: log.tail.position.index)
            let isForced = try log.removeOtherMembers(
                members: stateMachine.members, applied: stateMachine.applied.index, peerURLs: configuration.peerURLs)
            logEvent(
                .forcedNewCluster(
                    log.identity.member, cluster: log.identity.cluster, commit: log.hardState.commit,
                    hadOtherMembers: isForced))
            if isForced, let uncommitted { logEvent(.assumedCommitted(uncommitted.description)) }
            // The operator has chosen this member's state as the cluster's.
            try MarkerFile.diverged.remove(in: directory)
            // After a crash before this, forcing again removes no member.
            try MarkerFile.forced.create(in: directory)
        } else if configuration.forcesNewCluster, !isNew {
            logEvent(.forceIgnored(marker: MarkerFile.forced.path(in: directory)))
        }
        let isDiverged = MarkerFile.diverged.exists(in: directory)
        if isDiverged { logEvent(.divergedEarlier(marker: MarkerFile.diverged.path(in: directory))) }
        try applyCommittedRemovals(of: log, stateMachine, stateWriter, logEvent)
        let applied = stateMachine.applied.index
        let contents = StoredReplica.Log(
            hardState: log.hardState, terms: try log.termRuns(),
            changes: try log.configurationChanges(applied: applied),
            unapplied: try log.membershipEntries(after: applied), bytes: try log.bytesUsed())
        let stored = StoredReplica(
            member: log.identity.member, cluster: log.identity.cluster, log: contents,
            state: AppliedState(stateMachine),
            durable: stateWriter.durable.index,
            isDiverged: isDiverged)
        if !isNew, stateMachine.applied.index > 0 || log.tail.position.index > 0 {
            logEvent(
                .restarting(
                    log.identity.member, cluster: log.identity.cluster, commit: log.tail.position.index,
                    version: stateMachine.clusterVersion))
        } else if !isNew {
            logEvent(.joining(log.identity.member, cluster: log.identity.cluster))
        }
        // The quota needs the size before the first flush, which a full disk may prevent.
        try stateWriter.measureSize()
        BallastFile.create(in: directory)
        if !history.isRecording { ArchiveWorker.removeHistory(at: directory.history, logEvent: logEvent) }
        return OpenedStores(
            log: log, stateWriter: stateWriter, stateReader: stateReader, stateMachine: stateMachine, stored: stored,
            archiveWorker: archiveWorker, capBytes: capBytes)
    }

    private static func requireNoV2Keys(in reader: StateReader) throws(StorageError) {
        try reader.visitAllNodes { path, _ throws(StorageError) in
            if path.isRoot { return true }
            throw .rejected(
                "detected disallowed custom content in v2store for this stage of --v2-deprecation; "
                    + "start without that flag and delete the v2 keys, or use --v2-deprecation=write-only-drop-data")
        }
    }

    /// Applies the committed log first if it contains a removal.
    ///
    /// This member must not talk to a removed member even while the log is being applied, because that member may have
    /// a term that this one must not adopt.
    private static func applyCommittedRemovals(
        of log: LogStore, _ stateMachine: StateMachine, _ stateWriter: StateWriter,
        _ logEvent: (ReplicaLogEvent) -> Void
    ) throws(StorageError) {
        let unapplied = UnappliedMembership(entries: try log.membershipEntries(after: stateMachine.applied.index))
        guard let last = unapplied.lastRemoval, last <= log.hardState.commit else { return }
        let before = stateMachine.members
        try log.applyCommitted(to: stateMachine, in: stateWriter)
        for member in stateMachine.members
        where member.isRemoved && member.id != .none && !before.contains(where: { $0.id == member.id && $0.isRemoved })
        {
            logEvent(.memberRemoved(member.id, cluster: log.identity.cluster))
        }
    }
}
