import Codec
import RaftLog
import Repair
import ReplicaCore
import StateStore
import StateTransfer
import StorageFiles

/// The stores of a data directory, opened and checked before any worker starts. The server and the simulator share this.
///
/// `@unchecked Sendable`: the thread that opens the stores hands them to the workers and does not touch them again.
package struct OpenedStores: @unchecked Sendable {
    package let directory: DataDirectory
    package let log: LogStore
    package let stateWriter: StateWriter
    package let stateReader: StateReader
    package let stateMachine: StateMachine
    /// `WorkerSettings.capBytes`.
    package let capBytes: Int?
    /// The condition in which the WAL of the state database was found.
    package let stateWAL: WALFile.Verdict

    /// Opens and checks a directory that has a Raft log.
    ///
    /// - Parameter isNew: Whether this process has created the log, so that no state database is missed.
    package static func open(
        _ directory: DataDirectory, _ configuration: ReplicaConfiguration, isNew: Bool = false,
        logEvent: (ReplicaLogEvent) -> Void
    ) throws(StorageError) -> OpenedStores {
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
        try Schema.requireMigratable(stateWriter.connection, Schema.state)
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
        stateMachine.responseSlackBytes = configuration.maxResponseBytes
        if configuration.checksStateAtStart { try StateCheck.run(in: directory) }
        return OpenedStores(
            directory: directory, log: log, stateWriter: stateWriter, stateReader: stateReader,
            stateMachine: stateMachine, capBytes: capBytes, stateWAL: wal)
    }

    /// Returns the state with which the replica starts. It may apply entries, so the history must be recording by now.
    package func prepareReplica(isDiverged: Bool, logEvent: (ReplicaLogEvent) -> Void) throws(StorageError)
        -> StoredReplica
    {
        try applyCommittedRemovals(logEvent)
        try log.migrate(to: stateMachine.state.format)
        // The quota needs the size before the first flush, which a full disk may prevent.
        try stateWriter.measureSize()
        let applied = stateMachine.applied.index
        let contents = StoredReplica.Log(
            hardState: log.hardState, terms: try log.termRuns(),
            changes: try log.configurationChanges(applied: applied),
            unapplied: try log.membershipEntries(after: applied), bytes: try log.bytesUsed())
        return StoredReplica(
            member: log.identity.member, cluster: log.identity.cluster, log: contents,
            state: AppliedState(stateMachine),
            durable: stateWriter.durable.index,
            isDiverged: isDiverged)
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
    private func applyCommittedRemovals(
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
