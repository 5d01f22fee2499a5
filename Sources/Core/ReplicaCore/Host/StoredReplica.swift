import Codec
import Members
import Raft
import Replication

/// The contents of a data directory from which a `Replica` starts.
package struct StoredReplica {
    /// The contents of the log.
    package struct Log {
        let hardState: HardState
        let terms: TermRuns
        let changes: [(Index, ConfigurationChange)]
        let unapplied: [LogEntry]
        let bytes: Int

        /// - Parameters:
        ///   - changes: The configuration changes, as `RaftCore` takes them.
        ///   - unapplied: The membership entries that are not applied.
        ///   - bytes: The size of the entries in the file.
        package init(
            hardState: HardState, terms: TermRuns, changes: [(Index, ConfigurationChange)], unapplied: [LogEntry],
            bytes: Int
        ) {
            self.hardState = hardState
            self.terms = terms
            self.changes = changes
            self.unapplied = unapplied
            self.bytes = bytes
        }
    }

    let member: MemberID
    let cluster: ClusterID
    let log: Log
    let state: AppliedState
    let durable: Index
    let isDiverged: Bool
    /// Whether the log may end before the entry that gives its timeline a number, as after `--force-new-cluster`.
    package var lacksTimeline: Bool = false

    /// - Parameters:
    ///   - durable: The index up to which the state database survives a power failure.
    ///   - isDiverged: Whether an earlier run has called `ReplicaFiles.recordDivergence`.
    package init(member: MemberID, cluster: ClusterID, log: Log, state: AppliedState, durable: Index, isDiverged: Bool)
    {
        self.member = member
        self.cluster = cluster
        self.log = log
        self.state = state
        self.durable = durable
        self.isDiverged = isDiverged
    }

    /// - Parameter now: Monotonic milliseconds.
    func makeMachine(_ configuration: ReplicaConfiguration, now: UInt64, incarnation: UInt64, seed: UInt64)
        -> ReplicaMachine
    {
        var coreSettings =
            configuration.coreSettings
            ?? CoreSettings(
                heartbeatMilliseconds: configuration.heartbeatMilliseconds,
                electionMilliseconds: configuration.electionMilliseconds)
        coreSettings.campaignsEarlyAtStart = configuration.campaignsEarlyAtStart
        let core = RaftCore(
            id: member, settings: coreSettings,
            hardState: log.hardState, log: log.terms, configuration: MembershipRules.configuration(of: state.members),
            changes: log.changes, applied: state.position.index, now: now, seed: seed)
        // More retained entries need more bytes too.
        let scale = Int(min(max(1, configuration.retainedEntries / LogCompactionPolicy.defaultRetainedEntries), 1024))
        let policy = LogCompactionPolicy(
            entriesPerCompaction: configuration.snapshotCount,
            bytesPerCompaction: scale * LogCompactionPolicy.defaultBytesPerCompaction,
            retainedEntries: configuration.retainedEntries,
            retainedBytes: scale * LogCompactionPolicy.defaultRetainedBytes,
            compactedIndex: log.terms.compacted.index, durable: durable,
            last: log.terms.last.index, bytes: log.bytes)
        return ReplicaMachine(
            core: core, policy: policy, members: state.members, applied: state.position, incarnation: incarnation,
            unapplied: log.unapplied, isDiverged: isDiverged, settings: configuration.machineSettings)
    }
}

/// The membership information in log entries that are not applied yet.
package struct UnappliedMembership {
    /// The peer URLs of added members, which already count for the quorum.
    var additions: [MemberID: [String]] = [:]
    /// The new peer URLs of updated members.
    var peerURLUpdates: [MemberID: [String]] = [:]
    /// The client URLs of members that have published them. A member that has lost its data must not be mistaken for
    /// one that never started.
    var clientURLs: [MemberID: [String]] = [:]
    /// The index of the last removal.
    package var lastRemoval: Index?
}

extension UnappliedMembership {
    package init(entries: [LogEntry]) {
        self.init()
        for entry in entries {
            switch MembershipCodec.decode(entry.payload) {
            case .add(let member) where entry.payload.configurationChange != nil: additions[member.id] = member.peerURLs
            case .update(let id, let peerURLs) where !MembershipCodec.isVoid(entry.payload):
                peerURLUpdates[id] = peerURLs
            case .publish(let id, _, let urls): clientURLs[id] = urls
            case .remove where !MembershipCodec.isVoid(entry.payload): lastRemoval = entry.index
            default: break
            }
        }
    }
}
