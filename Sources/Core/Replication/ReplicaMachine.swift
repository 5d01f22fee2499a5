import Codec
import Members
import Raft

/// The state machine around `RaftCore`. It attaches payloads to log entries, tracks proposals and reads across leader
/// changes, and decides when to compact the log. It is synchronous and deterministic: it requests writes, messages and
/// snapshots, but performs no I/O.
///
/// `+Proposals` has the path of proposals into the log, and `+Output` turns the core's output into effects.
package struct ReplicaMachine: Sendable {
    package private(set) var core: RaftCore
    package internal(set) var policy: LogCompactionPolicy
    /// The applied member list, including removed members.
    package private(set) var members: [Member]
    package private(set) var applied: LogPosition
    /// The index of the no-op entry that starts this member's term as leader, or nil if it is not the leader. Once that
    /// entry is applied, so is every write acknowledged in an earlier term.
    package internal(set) var noOpIndex: Index?
    package internal(set) var comparison: StateComparison

    // These properties are read for every request and are therefore stored. Computing them for an outside caller would
    // first copy the whole machine.

    /// The time by which the caller must deliver `tick`, or nil if no timer is running.
    package private(set) var wakeUp: UInt64?
    /// This member is the only voter.
    package private(set) var isSingleVoter = false
    /// The latest configuration in the log.
    package private(set) var configuration: Configuration
    /// Whether `comparison` may know of a quarantined member.
    package private(set) var hasQuarantine: Bool = false
    /// Whether `applied` events must include request numbers.
    package private(set) var wantsAppliedRequests = false

    let settings: ReplicaSettings
    /// The number of learners that this member allows while it leads.
    package var maxLearners = 1
    /// The clocks at which the TTLs of new entries start, in nanoseconds. The caller sets them before each event.
    /// While they are nil, proposals with a TTL wait.
    package var clock: (time: Int64, ttlClockOffset: Int64)? = (0, 0)
    var now: UInt64 = 0
    var cache: EntryCache
    var inflights: Inflights
    /// Members for which payloads are being read from the log.
    var fetching: Set<MemberID> = []
    /// For each member, the first index that was not sent and must still be reported to the core as held.
    var held: [MemberID: Index] = [:]
    var forwards: ForwardedProposals
    var inbox = ForwardInbox()
    var changes: ConfChangeQueue
    var reads = ReadIndexQueue()
    var leadershipChecks = LeadershipChecks()
    var alarms: LogAlarms
    var quota = LogQuota()
    private var diskSpace = DiskSpace.free

    /// - Parameters:
    ///   - members: The applied member list.
    ///   - applied: The last position that the state machine has applied.
    ///   - incarnation: Higher than in all earlier runs of this member, for example the start time in milliseconds. The
    ///     low 40 bits are used. A run counts up from it at each installed snapshot and each exhausted forward counter.
    ///   - unapplied: The membership entries that follow `applied` in the log.
    ///   - isDiverged: Whether an earlier run found that the state differs from the majority's.
    package init(
        core: RaftCore, policy: LogCompactionPolicy, members: [Member], applied: LogPosition, incarnation: UInt64,
        unapplied: [LogEntry] = [], isDiverged: Bool = false, settings: ReplicaSettings = ReplicaSettings()
    ) {
        self.core = core
        configuration = core.configuration
        self.policy = policy
        self.members = members
        self.applied = applied
        self.settings = settings
        cache = EntryCache(next: core.last.index.next, maxBytes: settings.maxCacheBytes)
        inflights = Inflights(maxBytes: settings.maxInflightBytes)
        forwards = ForwardedProposals(incarnation: incarnation, settings: settings)
        // Conservatively assume that any unapplied entry may be a membership change.
        changes = ConfChangeQueue(lastInLog: core.last.index, maxWaiting: settings.maxWaitingChanges)
        alarms = LogAlarms(members: members, unapplied: unapplied)
        comparison = StateComparison(id: core.id, isDiverged: isDiverged, incarnation: incarnation)
        updateCachedProperties()
    }

    package mutating func handle(_ event: ReplicaEvent, at time: UInt64, into effects: inout ReplicaEffects) {
        now = max(now, time)
        switch event {
        case .started:
            if comparison.status == .diverged { updateEligibility(into: &effects) }
            if core.isSingleVoter { step(.campaign, into: &effects) } else { step(.tick, into: &effects) }
        case .tick: step(.tick, into: &effects)
        case .proposed(let payloads): propose(payloads, into: &effects)
        case .leaderProposed(let payloads): proposeAsLeader(payloads, into: &effects)
        case .received(let message): receive(message, into: &effects)
        case .persisted(let ticket): step(.persisted(ticket), into: &effects)
        case .applied(let position, let requests, let members):
            handleApplied(position, requests, members, into: &effects)
        case .abandoned(let requests): forwards.abandon(requests)
        case .readRequested(let number):
            reads.add(number)
            step(.readRequested(context: number), into: &effects)
        case .leadershipCheckRequested(let number, let index, let member):
            leadershipChecks.add(number, committed: index)
            step(.leadershipCheckRequested(context: number, confirmedBy: member), into: &effects)
        case .readsAbandoned(let numbers):
            reads.abandon(numbers)
            leadershipChecks.abandon(numbers)
        case .fetched(let message, let payloads): handleFetched(message, payloads, into: &effects)
        case .linkLost(let member): handlePeerLoss(member, .linkLost(member), into: &effects)
        case .memberDown(let member): handlePeerLoss(member, .memberDown(member), into: &effects)
        case .disk(let space):
            diskSpace = space
            updateEligibility(into: &effects)
        case .digests(let digests, let archives): compare(digests, archives, into: &effects)
        case .stateSound: comparison.recordSoundState()
        case .transferLeadership(let member): step(.transferLeadership(to: member), into: &effects)
        case .stateDurable(let index, let isAtRest): policy.recordStateDurable(upTo: index, isIdle: isAtRest)
        case .logBytesAllowed(let bytes): policy.bytesAllowed = bytes
        case .logExpired(let index): policy.expired = max(policy.expired, index)
        case .stateBytes(let bytes): policy.stateBytes = bytes
        case .logCompacted(let position): step(.logCompacted(position), into: &effects)
        case .snapshotSent(let member, let position, let succeeded):
            policy.snapshotFinished(to: member, succeeded: succeeded, at: now)
            step(.snapshotSent(member, position, succeeded: succeeded), into: &effects)
        case .snapshotReceived(let from, let term, let position, let configuration):
            step(.snapshotReceived(from: from, term: term, position, configuration), into: &effects)
        case .snapshotInstalled(let position, let members): handleSnapshotInstalled(position, members, into: &effects)
        }
        advancePendingWork(into: &effects)
        updateCachedProperties()
    }

    /// Sets the bytes by which the applied state may grow. Call it before each `applied` event, and when the quota
    /// changes.
    package mutating func setQuotaRoom(bytes: Int) { quota.roomBytes = bytes }

    /// Counts the entries of the last `persisted` event towards a compaction, which a later event starts.
    package mutating func recordLogGrowth(bytes: Int) { policy.recordAppend(bytes: bytes, upTo: core.durable) }

    private mutating func updateCachedProperties() {
        isSingleVoter = core.isSingleVoter
        configuration = core.configuration
        hasQuarantine = comparison.hasQuarantine
        wantsAppliedRequests = forwards.sent.count > 0
        wakeUp = core.wakeUp
        guard core.role != .leader, core.leader != .none, let retryAt = forwards.sent.retryAt(in: core.term) else {
            return
        }
        wakeUp = min(retryAt, wakeUp ?? retryAt)
    }

    /// Advances the reads, proposals and compaction that the last event may have unblocked.
    private mutating func advancePendingWork(into effects: inout ReplicaEffects) {
        if core.role != .leader { stopLeading() }
        reads.repeatReads(beyond: core.committed, at: now, interval: core.settings.heartbeatMilliseconds)
        for number in reads.drainFailed() { step(.readRequested(context: number), into: &effects) }
        proposePending(into: &effects)
        reads.release(applied: applied.index, into: &effects.readsReleased)
        leadershipChecks.settle(committed: core.committed, isLeading: core.role == .leader, into: &effects)
        let pinned = policy.pinnedFor
        let matched = pinned.isEmpty ? [:] : core.matched(of: pinned)
        if let target = policy.nextCompaction(committed: core.durablyCommitted, at: now, matched: matched) {
            effects.compactLog = target
        }
        if policy.wantsDurableState(committed: core.durablyCommitted) { effects.makeStateDurable = true }
    }

    /// An outvoted member behaves like one that cannot persist applied state. It votes and acknowledges entries, so the
    /// quorum is preserved, but it transfers leadership and does not campaign.
    private mutating func updateEligibility(into effects: inout ReplicaEffects) {
        step(.disk(comparison.isInMinority && diskSpace == .free ? .logOnly : diskSpace), into: &effects)
    }

    private mutating func compare(
        _ digests: [StateDigest], _ archives: [ArchiveReport], into effects: inout ReplicaEffects
    ) {
        let configuration = core.configuration
        if let finding = comparison.compare(digests, in: configuration, at: now) {
            effects.findings.append(finding)
            updateEligibility(into: &effects)
        }
        if comparison.beginCheckIfDue(at: now) { effects.checkState = true }
        let report = comparison.report(digests, archives: archives)
        for peer in configuration.voters + configuration.learners where peer != core.id {
            effects.send.append(.stateReport(from: core.id, to: peer, report))
        }
    }

    private mutating func handlePeerLoss(_ member: MemberID, _ input: CoreInput, into effects: inout ReplicaEffects) {
        if member == core.leader { forwards.sent.handleLinkLost(at: now) }
        inflights.reset(member)
        step(input, into: &effects)
    }

    private mutating func handleApplied(
        _ position: LogPosition, _ requests: [UInt64], _ members: [Member]?, into effects: inout ReplicaEffects
    ) {
        if let members { self.members = members }
        alarms.recordApplied(upTo: position.index, members: members)
        quota.recordApplied(upTo: position.index)
        forwards.sent.markApplied(requests)
        guard position.index > applied.index else { return }
        applied = position
        step(.applied(position.index), into: &effects)
        cache.release(upTo: min(position.index, core.replicated))
        let log = core.log
        forwards.handleApplied(position) { log.term(at: $0) }
    }

    private mutating func handleSnapshotInstalled(
        _ position: LogPosition, _ members: [Member]?, into effects: inout ReplicaEffects
    ) {
        if let members { self.members = members }
        if position.index > applied.index { applied = position }
        step(.snapshotInstalled(position), into: &effects)
        cache.reset(next: core.last.index.next)
        changes.recordSnapshot(position.index)
        alarms = LogAlarms(members: self.members, unapplied: [])
        quota.recordTruncation(from: 0)
        comparison.forgetOwnDigests()
        forwards.forgetInFlight()
        policy.snapshotInstalled(position.index)
    }

    /// Runs one step of the core. `source` supplies the payloads of new entries.
    ///
    /// - Returns: The index of the step's first proposal, or nil if the proposals were rejected.
    @discardableResult
    mutating func step(_ input: CoreInput, _ source: PayloadSource = .none, into effects: inout ReplicaEffects)
        -> Index?
    {
        var output = CoreOutput()
        core.step(input, at: now, into: &output)
        if output.appended != nil, case .proposals(let payloads) = source, !payloads.allSatisfy(\.mayCommitEarly) {
            core.forbidEarlyCommitOfLog()
        }
        processOutput(output, source, into: &effects)
        while let (member, index) = held.min(by: { $0.key < $1.key }) {
            held[member] = nil
            step(.held(member, from: index), into: &effects)
        }
        return output.appended?.lowerBound
    }
}

extension EntryPayload {
    /// Whether a follower may apply the entry before the leader knows that it is committed. The leader checks requests
    /// against its applied users, members and alarms, so only changes of keys and leases may.
    fileprivate var mayCommitEarly: Bool {
        // Reads wait for an announced entry, and a large one can spend seconds on a slow link.
        let maxBytes = 64 << 10
        return (kind == EntryKind.keys.rawValue || kind == EntryKind.mvcc.rawValue) && size <= maxBytes
    }
}
