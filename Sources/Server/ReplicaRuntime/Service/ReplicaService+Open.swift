import Codec
import NIOCore
import Raft
import ReplicaCore
import Storage
import V2Store

/// The stores of a data directory, opened and checked before any worker thread starts.
struct OpenedStores {
    let log: LogStore
    let stateWriter: StateWriter
    let stateReader: StateReader
    let stateMachine: StateMachine
    /// The time of the newest entry, in nanoseconds since 1970 UTC.
    let newestTime: Int64
    /// The log's terms and bounds, for the consensus core.
    let termRuns: TermRuns
    let changes: [(Index, ConfigurationChange)]
    /// The membership changes in the unapplied entries.
    let unappliedMembership: UnappliedMembership
    /// The bytes that the entries use in the log file.
    let logBytes: Int
    /// The membership entries that are not applied.
    let unapplied: [LogEntry]
    /// See `DivergenceMarker`.
    let isDiverged: Bool

    /// Creates the `ReplicaMachine` from the stored state.
    func makeMachine(_ configuration: ReplicaConfiguration, incarnation: UInt64, seed: UInt64) -> ReplicaMachine {
        let core = RaftCore(
            id: log.identity.member,
            settings: CoreSettings(
                heartbeatMilliseconds: configuration.heartbeatMilliseconds,
                electionMilliseconds: configuration.electionMilliseconds),
            hardState: log.hardState, log: termRuns, configuration: MembershipRules.configuration(of: stateMachine.members),
            changes: changes, applied: stateMachine.applied.index, now: WallClock.monotonicMilliseconds, seed: seed)
        let policy = LogCompactionPolicy(
            entriesPerCompaction: configuration.snapshotCount,
            retainedEntries: UInt64(
                clamping: Failpoint.limit("ETCLITE_RETAINED_ENTRIES", otherwise: Int(LogCompactionPolicy.defaultRetainedEntries))),
            compactedIndex: log.compactionPoint.position.index,
            durable: stateWriter.durable.index,
            last: log.tail.position.index, bytes: logBytes)
        var settings = ReplicaSettings()
        settings.supportsClusterVersion = { configuration.rejectionReason(ofClusterVersion: $0) == nil }
        return ReplicaMachine(
            core: core, policy: policy, members: stateMachine.members, applied: stateMachine.applied, incarnation: incarnation,
            unapplied: unapplied,
            isDiverged: isDiverged, settings: settings)
    }
}

/// The membership information in log entries that are not applied yet.
struct UnappliedMembership {
    /// The peer URLs of added members, which already count for the quorum.
    var additions: [MemberID: [String]] = [:]
    /// The new peer URLs of updated members.
    var peerURLUpdates: [MemberID: [String]] = [:]
    /// The client URLs of members that have published them. A member that has lost its data must not be mistaken for one that
    /// never started.
    var clientURLs: [MemberID: [String]] = [:]
    /// The index of the last removal.
    var lastRemoval: Index?
}

extension ReplicaService {
    private static func unappliedMembership(in log: LogStore, after applied: Index) throws(StorageError) -> UnappliedMembership {
        var found = UnappliedMembership()
        for entry in try log.membershipEntries(after: applied) {
            switch MembershipCodec.decode(entry.payload) {
            case .add(let member) where entry.payload.configurationChange != nil: found.additions[member.id] = member.peerURLs
            case .update(let id, let peerURLs) where !MembershipCodec.isVoid(entry.payload): found.peerURLUpdates[id] = peerURLs
            case .publish(let id, _, let clientURLs): found.clientURLs[id] = clientURLs
            case .remove where !MembershipCodec.isVoid(entry.payload): found.lastRemoval = entry.index
            default: break
            }
        }
        return found
    }

    /// Applies the committed log first if it contains a removal, and returns the membership changes that remain unapplied.
    ///
    /// This member must not talk to a removed member even while the log is being applied, because that member may have a term
    /// that this one must not adopt.
    private static func applyCommittedRemovals(
        of log: LogStore, _ stateMachine: StateMachine, _ stateWriter: StateWriter, _ logEvent: (ReplicaLogEvent) -> Void
    ) throws(StorageError) -> UnappliedMembership {
        let unapplied = try unappliedMembership(in: log, after: stateMachine.applied.index)
        guard let last = unapplied.lastRemoval, last <= log.hardState.commit else { return unapplied }
        let before = stateMachine.members
        try log.applyCommitted(to: stateMachine, in: stateWriter)
        for member in stateMachine.members
        where member.isRemoved && !before.contains(where: { $0.id == member.id && $0.isRemoved }) {
            logEvent(.memberRemoved(member.id, cluster: log.identity.cluster))
        }
        return try unappliedMembership(in: log, after: stateMachine.applied.index)
    }

    /// Opens and checks the data directory, bootstrapping it if it is empty, and starts the replica on `loop`.
    ///
    /// - Parameters:
    ///   - logEvent: Receives events for the server log, on any thread.
    ///   - fail: Called on a fatal storage error or corruption. Must end the process.
    ///   - onStart: Called on the loop just before the replica starts, and therefore before `onRemoved` and `onPublished`.
    ///   - onRemoved: Called on the loop when the cluster has removed this member. Must end the process.
    ///   - onPublished: Called on the loop when this member has caught up and its name and URLs are applied, so that it can serve
    ///     clients.
    package static func open(
        _ directory: DataDirectory, _ configuration: ReplicaConfiguration, on loop: any EventLoop,
        logEvent: @escaping @Sendable (ReplicaLogEvent) -> Void, fail: @escaping @Sendable (StorageError) -> Never,
        onStart: @escaping @Sendable (ReplicaService) -> Void = { _ in },
        onRemoved: @escaping @Sendable () -> Void = {}, onPublished: @escaping @Sendable () -> Void
    ) throws(StorageError) -> ReplicaService {
        try FileReplacement.resumeLog(in: directory)
        let isNew = try !LogStore.hasIdentity(directory.log)
        if isNew {
            guard !FileOperations.exists(directory.stateDatabase) else {
                throw .rejected(
                    "\(directory.stateDatabase) exists but \(directory.log) is missing, and the member cannot start without its log; restore a backup with etcliteutl, "
                        + "or move \(directory.member) away to start an empty cluster")
            }
            let origin = configuration.isJoining ? "joined" : "new cluster"
            let identity = Identity(member: configuration.member, cluster: configuration.cluster, origin: origin)
            if configuration.isJoining {
                try LogStore.join(directory.log, identity: identity)
            } else {
                let singleMember = [Member(id: configuration.member, peerURLs: configuration.peerURLs)]
                try LogStore.bootstrap(
                    directory.log, identity: identity,
                    members: configuration.initialMembers.isEmpty ? singleMember : configuration.initialMembers)
            }
            try FileOperations.synchronize(directory.member)
            logEvent(
                configuration.isJoining
                    ? .joining(configuration.member, cluster: configuration.cluster)
                    : .founded(configuration.member, cluster: configuration.cluster))
        }
        let log = try LogStore(directory.log)
        if log.framesDropped > 0 { logEvent(.tornTail(file: directory.log + "-wal", frames: log.framesDropped)) }
        try FileReplacement.resumeState(in: directory, log: log)
        _ = try SnapshotInstall.resume(in: directory, log: log)
        let hadStateDatabase = FileOperations.exists(directory.stateDatabase)
        guard hadStateDatabase || log.compactionPoint == .origin else {
            throw .corrupted(
                file: directory.stateDatabase, location: "the file",
                reason:
                    "it is missing and cannot be rebuilt, because the log no longer reaches back to its first entry; restore a backup"
            )
        }
        // An invalid frame followed by valid ones may be a flipped bit, or the normal result of a power loss, because this WAL is
        // not synced at each commit. Only verifying the contents can tell them apart.
        let wal = try WALFile.inspect(directory.stateDatabase + "-wal", afterPowerLoss: false)
        let hasCommits = if case .intact(frames: 1...) = wal { true } else { false }
        if hadStateDatabase, directory.endedUncleanly, !hasCommits { try StateWriter.requireSealable(directory.stateDatabase) }
        if wal.isCorrupted {
            logEvent(.verifyingStateDatabase(file: directory.stateDatabase))
            try StateWriter.verify(directory.stateDatabase)
        }
        let stateWriter = try StateWriter(directory.stateDatabase, historyEvents: configuration.historyEvents, wal: wal)
        try Verification.quickCheck(log: log, stateWriter: stateWriter)
        if !hadStateDatabase, !isNew, log.tail.position.index > 0 { logEvent(.treeRebuilt(from: 1)) }
        let stateReader = try StateReader(path: directory.stateDatabase, as: .reader)
        let stateMachine = try StateMachine(
            reader: stateReader, historyEvents: configuration.historyEvents,
            historyBytes: HistoryWindow.byteLimit(quota: configuration.quotaBytes),
            maxHashedSubtreeNodes: ApplyWorker.maxInlineHashNodes)
        if let reason = configuration.rejectionReason(ofClusterVersion: stateMachine.clusterVersion) { throw .rejected(reason) }
        if configuration.checksStateAtStart { try Verification.requireStateHash(of: stateReader, at: directory.stateDatabase) }
        if configuration.forcesNewCluster, !isNew {
            let uncommitted = UncommittedTail(committed: log.committed, last: log.tail.position.index)
            let isForced = try log.removeOtherMembers(
                members: stateMachine.members, applied: stateMachine.applied.index, peerURLs: configuration.peerURLs)
            logEvent(
                .forcedNewCluster(
                    log.identity.member, cluster: log.identity.cluster, commit: log.hardState.commit, hadOtherMembers: isForced))
            if isForced, let uncommitted { logEvent(.assumedCommitted(uncommitted)) }
            // The operator has chosen this member's state as the cluster's.
            try DivergenceMarker.remove(in: directory)
        }
        let isDiverged = DivergenceMarker.exists(in: directory)
        if isDiverged { logEvent(.divergedEarlier(marker: DivergenceMarker.path(in: directory))) }
        let unapplied = try applyCommittedRemovals(of: log, stateMachine, stateWriter, logEvent)
        // The log of a restored or compacted directory may have no entries; the state database has the time of the last one.
        let newest =
            log.tail == log.compactionPoint
            ? 0 : try log.entries(after: log.tail.position.index.previous, limit: 1).last?.payload.time ?? 0
        let opened = OpenedStores(
            log: log, stateWriter: stateWriter, stateReader: stateReader, stateMachine: stateMachine,
            newestTime: max(newest, stateWriter.state.time),
            termRuns: try log.termRuns(), changes: try log.configurationChanges(applied: stateMachine.applied.index),
            unappliedMembership: unapplied, logBytes: try log.bytesUsed(),
            unapplied: try log.membershipEntries(after: stateMachine.applied.index),
            isDiverged: isDiverged)
        if !isNew, stateMachine.applied.index > 0 || log.tail.position.index > 0 {
            logEvent(
                .restarting(
                    log.identity.member, cluster: log.identity.cluster, commit: log.tail.position.index,
                    version: stateMachine.clusterVersion))
        }
        BallastFile.create(in: directory)
        let service = ReplicaService(
            loop: loop, configuration: configuration, directory: directory, opened: opened, logEvent: logEvent, fail: fail,
            removed: onRemoved)
        let box = UnsafeTransfer(opened)
        loop.execute {
            onStart(service)
            service.start(box.value, published: onPublished)
        }
        return service
    }
}

/// Moves a non-Sendable value to its new owner.
///
/// `@unchecked Sendable`: the sender does not touch the value again.
private struct UnsafeTransfer<Value>: @unchecked Sendable {
    let value: Value

    init(_ value: Value) { self.value = value }
}
