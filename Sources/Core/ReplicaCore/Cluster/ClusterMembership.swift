import Codec
import Members
import Raft

/// The cluster's members with their URLs and versions.
///
/// This is the applied membership plus the changes that are only in the log so far, because a member counts for the
/// quorum, and must be reachable, as soon as its addition is appended. `+Version` decides the cluster version, and
/// `+Changes` rejects risky changes.
struct ClusterMembership {
    let localID: MemberID
    let configuration: ReplicaConfiguration
    /// The applied members, including removed ones.
    private(set) var all: [Member] {
        didSet {
            alarms = Self.alarms(of: all)
            isLearner = Self.isLearner(localID, all)
            appliedRecords = Self.records(of: all, pendingClientURLs)
        }
    }
    /// Ordered by ID. Cached because every view for the connection loops has them.
    private(set) var appliedRecords: [MemberRecord]
    /// The alarms of all members. Cached because every v3 write checks them.
    private(set) var alarms: [MemberAlarm]
    /// Whether this member is a learner. Cached because every v3 call checks it.
    private(set) var isLearner: Bool
    /// The peer URLs of members whose addition is appended but not applied, or that this member learned when it joined.
    private(set) var pendingAdditions: [MemberID: [String]]
    /// The peer URLs of updates that were in the log but not applied at startup. They may be correct, so both old and
    /// new URLs are tried.
    private var pendingPeerURLs: [MemberID: [String]]
    /// The client URLs that were in the log but not applied at startup.
    private let pendingClientURLs: [MemberID: [String]]
    /// Whether this member was removed from the cluster.
    var isRemoved = false
    /// The time at which this member last proposed its name and client URLs; nil if no such proposal is outstanding.
    private var publishProposedAt: MonotonicTime?
    /// Whether to publish although nothing has changed. A timeline gets its number from an entry with a time, and nothing
    /// of it is archived before that.
    var mustPublish: Bool = false

    /// For example `3.4.0`; empty until the cluster has agreed on a version.
    var clusterVersion: String
    /// The applied `FormatVersion`.
    var format = FormatVersion.initial
    /// The program that each peer announced in its last accepted handshake.
    private(set) var programs: [MemberID: MemberProgram] = [:]
    /// The version proposal in flight, with its monotonic time.
    var proposedVersion: (version: ClusterVersion, at: MonotonicTime)?

    init(
        localID: MemberID, _ configuration: ReplicaConfiguration, _ all: [Member], clusterVersion: String,
        unapplied: UnappliedMembership
    ) {
        self.localID = localID
        self.configuration = configuration
        self.all = all
        alarms = Self.alarms(of: all)
        isLearner = Self.isLearner(localID, all)
        appliedRecords = Self.records(of: all, unapplied.clientURLs)
        self.clusterVersion = clusterVersion
        pendingAdditions = unapplied.additions
        pendingPeerURLs = unapplied.peerURLUpdates
        pendingClientURLs = unapplied.clientURLs
        for member in configuration.joinPeers { pendingAdditions[member.id] = member.peerURLs }
    }

    private static func isLearner(_ localID: MemberID, _ members: [Member]) -> Bool {
        members.contains { $0.id == localID && $0.isLearner }
    }

    private static func records(of members: [Member], _ pendingClientURLs: [MemberID: [String]]) -> [MemberRecord] {
        members.filter { !$0.isRemoved }.sorted { $0.id < $1.id }.map {
            MemberRecord(
                id: $0.id.value, name: $0.name, peerURLs: $0.peerURLs,
                clientURLs: $0.clientURLs.isEmpty ? pendingClientURLs[$0.id] ?? [] : $0.clientURLs,
                isLearner: $0.isLearner)
        }
    }

    private static func alarms(of members: [Member]) -> [MemberAlarm] {
        members.flatMap { member in
            member.activeAlarms.map { MemberAlarm(member: member.id.value, kind: $0) }
        }
    }

    var active: [Member] { all.filter { !$0.isRemoved } }

    func isKnown(_ id: MemberID) -> Bool {
        pendingAdditions[id] != nil || all.contains { $0.id == id && !$0.isRemoved }
    }

    /// Whether the removal is applied, and so certain to be committed.
    func hasRemoved(_ id: MemberID) -> Bool { all.contains { $0.id == id && $0.isRemoved } }

    var isLocalRemovalApplied: Bool { hasRemoved(localID) }

    /// Returns the member list for clients, ordered by ID.
    ///
    /// - Parameter raftConfiguration: The configuration that Raft currently uses.
    func records(raftConfiguration: Configuration) -> [MemberRecord] {
        var records = appliedRecords
        // A new member that the cluster needs for its quorum must find itself in this list in order to join.
        for member in pendingMembers(raftConfiguration: raftConfiguration) {
            records.append(
                MemberRecord(
                    id: member.id.value, name: "", peerURLs: member.peerURLs,
                    clientURLs: pendingClientURLs[member.id] ?? [],
                    isLearner: raftConfiguration.learners.contains(member.id)))
        }
        return records.sorted { $0.id < $1.id }
    }

    /// Returns the members that Raft counts but whose addition is not applied yet. Additions that a new leader has
    /// truncated are excluded.
    func pendingMembers(raftConfiguration: Configuration) -> [Member] {
        pendingAdditions.filter { id, _ in raftConfiguration.contains(id) && !all.contains { $0.id == id } }.map {
            Member(id: $0, peerURLs: $1)
        }.sorted { $0.id < $1.id }
    }

    /// The peers to connect to with their URLs, and the removed members, whose messages are rejected.
    var peers: (list: [(MemberID, urls: [String])], removed: Set<MemberID>) {
        var urls = pendingAdditions
        for member in all {
            urls[member.id] = member.isRemoved ? nil : member.peerURLs + (pendingPeerURLs[member.id] ?? [])
        }
        // A member restarted with new peer URLs announces them, because its peers know only the old ones. The default
        // URL is ignored: it only means that the flag was omitted, which is allowed after the first start.
        if let known = urls[localID] {
            urls[localID] =
                known
                + configuration.peerURLs.filter { !known.contains($0) && $0 != ReplicaConfiguration.defaultPeerURL }
        }
        return (
            urls.sorted { $0.key < $1.key }.map { ($0.key, urls: $0.value) }, Set(all.filter(\.isRemoved).map(\.id))
        )
    }

    // MARK: Updates

    mutating func update(_ members: [Member]) {
        all = members
        for member in members {
            pendingAdditions[member.id] = nil
            if let urls = pendingPeerURLs[member.id], urls == member.peerURLs { pendingPeerURLs[member.id] = nil }
        }
    }

    /// Records the member additions among entries that are being appended to the log.
    ///
    /// - Returns: Whether a member was added, and the requests that complete once the entries are durable, without the
    ///   new member's acknowledgement.
    mutating func recordAppended(_ entries: [LogEntry], isLeading: Bool) -> (isChanged: Bool, completed: [EntryPayload])
    {
        guard entries.hasAny(.membership) else { return (false, []) }
        var isChanged = false
        var completedRequests: [EntryPayload] = []
        for entry in entries where entry.payload.kind == EntryKind.membership.rawValue {
            guard case .add(let member) = MembershipCodec.decode(entry.payload), !MembershipCodec.isVoid(entry.payload)
            else {
                continue
            }
            pendingAdditions[member.id] = member.peerURLs
            isChanged = true
            // The second voter of a cluster is part of the quorum for its own addition, but it cannot start before the
            // addition is reported. The request therefore completes once the entry is in the first member's log, which
            // no other leader can overwrite. This does not apply to a learner, which is not part of the quorum.
            let isFirstOfTwo = all.count { !$0.isRemoved && !$0.isLearner } == 1
            if isFirstOfTwo, isLeading, member.id != localID, !member.isLearner {
                completedRequests.append(entry.payload)
            }
        }
        return (isChanged, completedRequests)
    }

    // MARK: Publishing this member

    var isPublished: Bool {
        all.contains { $0.id == localID && $0.name == configuration.name && $0.clientURLs == configuration.clientURLs }
    }

    /// Returns the changes that register this member: its own addition in a new cluster, and its name and client URLs
    /// if they are not yet published or have changed.
    mutating func selfRegistrationChanges(isSingleVoter: Bool, at now: MonotonicTime) -> [MembershipChange] {
        var changes: [MembershipChange] = []
        if isSingleVoter, !all.contains(where: { $0.id == localID }) {
            changes.append(.add(Member(id: localID, peerURLs: configuration.peerURLs)))
        }
        if !isPublished || mustPublish, publishProposedAt == nil {
            mustPublish = false
            publishProposedAt = now
            changes.append(.publish(localID, name: configuration.name, clientURLs: configuration.clientURLs))
        }
        return changes
    }

    /// Whether this member's publish proposal has timed out and must be repeated.
    mutating func shouldRepublish(at now: MonotonicTime) -> Bool {
        guard let publishProposedAt, !isPublished, now - publishProposedAt > configuration.requestTimeoutNanoseconds
        else {
            return false
        }
        self.publishProposedAt = nil
        return true
    }

    // MARK: Incoming connections

    /// Returns the reason to reject a peer's handshake, or records the peer's program and returns nil.
    mutating func checkHandshake(of peer: MemberID, running program: MemberProgram) -> HandshakeRejection? {
        // Unknown members are accepted: one may have joined while this member was down, and may be the leader now (Raft
        // thesis, §4.1).
        if hasRemoved(peer) {
            return HandshakeRejection(.senderRemoved, "removed member")
        }
        // `senderTooOld` would end the peer's process, and so one upgraded member could stop all the others.
        if program.isTooOldAsPeer {
            let (major, minor): (Int, Int) = MemberProgram.oldestPeer
            return HandshakeRejection(
                .incompatibleVersion,
                "etclite \(program.release) cannot run beside \(configuration.program.release); upgrade all members to "
                    + "\(major).\(minor) first, or stop them all and upgrade them together")
        }
        guard program.latestFormat >= format else {
            return HandshakeRejection(
                .senderTooOld, "etclite \(program.release) does not support the cluster's format \(format)")
        }
        // An unknown peer may become a member soon, but unknown peers must not exhaust memory.
        if programs.count >= Self.maxTrackedPrograms { programs = programs.filter { id, _ in isKnown(id) } }
        programs[peer] = program
        return nil
    }

    /// The peers that were rolled back while an upgrade was being finalized, and whose handshake was therefore still
    /// accepted.
    var outdatedPeers: [MemberID] { programs.filter { $0.value.latestFormat < format }.map(\.key) }

    private static let maxTrackedPrograms = 64
}
