import Codec
import Members
import Raft

/// This member's view of the others: keeps the connections in line with `ClusterMembership`, and ends the process
/// when this member is removed.
package final class Membership: ReplicaComponent {
    let context: ReplicaContext
    var state: ClusterMembership

    init(_ context: ReplicaContext, _ stored: StoredReplica) {
        self.context = context
        state = ClusterMembership(
            localID: context.id, context.configuration, stored.state.members,
            clusterVersion: stored.state.clusterVersion,
            unapplied: UnappliedMembership(entries: stored.log.unapplied))
        state.format = stored.state.format
        state.mustPublish = stored.lacksTimeline
    }

    /// All members, ordered by ID.
    package var records: [MemberRecord] {
        // The call copies all of `state`.
        state.pendingAdditions.isEmpty ? state.appliedRecords : state.records(raftConfiguration: raft.configuration)
    }
    package var isLearner: Bool { state.isLearner }

    var upgradeStatus: UpgradeStatus {
        let connected = network.connections.keys
        return UpgradeStatus(
            format: state.format,
            members: records.map { ($0, state.program(of: MemberID($0.id), connected: connected)) },
            hasSpaceAlarm: state.alarms.contains { $0.kind == .noSpace })
    }

    package func hasRemoved(_ member: MemberID) -> Bool { state.hasRemoved(member) }

    // MARK: Peers

    func send(_ messages: [PeerMessage]) { for message in messages { network.send(message) } }

    /// Connects to the current members. Needs no update.
    func connect() {
        updatePeers()
        // Delay the exit, because other members may still need to learn what was just applied.
        if state.isLocalRemovalApplied { exitAfterRemoval(after: 200_000_000) }
    }

    private func updatePeers() {
        let peers = state.peers
        // An outdated peer loses its connections, and learns why from its next handshake.
        network.setPeers(peers.list, removed: peers.removed.union(state.outdatedPeers))
    }

    // MARK: Changes

    /// Records entries that are being appended to the log, and returns the requests that complete once they are
    /// durable.
    func recordAppended(_ entries: [LogEntry]) -> [UInt64] {
        let isLeading = raft.isLeading
        let appended = state.recordAppended(entries, isLeading: isLeading)
        if appended.isChanged { updatePeers() }
        return appended.completed.filter { $0.proposer == context.proposer }.map(\.request)
    }

    func handleApplied(_ batch: AppliedBatch) {
        // Every membership entry that takes effect sets `members`.
        guard let members = batch.members else { return }
        let learners = state.active.filter(\.isLearner).map(\.id)
        update(members)
        for result in batch.results {
            guard case .membership(let change) = result.outcome else { continue }
            switch change {
            case .add(let member) where !member.isLearner && learners.contains(member.id):
                logEvent(.memberPromoted(member.id))
            case .add(let member):
                logEvent(
                    .memberAdded(
                        member.id, peerURLs: member.peerURLs, isLearner: member.isLearner, cluster: context.cluster))
            case .clusterVersion(let version): update(clusterVersion: version)
            case .format(let format): update(format: format)
            case .remove(let member): logEvent(.memberRemoved(member, cluster: context.cluster))
            case .update(let member, let urls): logEvent(.memberUpdated(member, peerURLs: urls))
            case .publish, .alarm, .operatorAlarm: break
            }
        }
    }

    func update(_ members: [Member]) {
        state.update(members)
        connect()
    }

    func update(clusterVersion version: String) {
        logEvent(.clusterVersionSet(version, before: state.clusterVersion))
        state.update(clusterVersion: version)
    }

    func update(format: Int) {
        guard format > state.format else { return }
        logEvent(.formatRaised(to: format))
        state.format = format
        context.host.log.migrate(to: format)
        updatePeers()
    }

    /// Exits without recording anything, so a false report costs only a restart.
    func handleNewerFormat(reportedBy member: MemberID) {
        guard state.isKnown(member) else { return }
        context.host.fail("member \(member) reports that the cluster has a newer format: \(FormatVersion.advice)")
    }

    /// Handles a peer's report that this member was removed. Only a known member can make this one exit permanently.
    func handleRemoval(reportedBy member: MemberID) { if state.isKnown(member) { handleRemoval() } }

    /// Handles a proof that this member was removed.
    package func handleRemoval() { exitAfterRemoval(after: nil) }

    /// Exits because this member was removed from the cluster.
    ///
    /// A member that learns this from a peer exits at once (`nanoseconds` is nil). Together with another member that
    /// does not know yet, it could otherwise form a quorum of the old configuration and acknowledge writes that the
    /// cluster will never see.
    private func exitAfterRemoval(after nanoseconds: Int64?) {
        guard !disk.isStopping, !state.isRemoved else { return }
        state.isRemoved = true
        logEvent(.removed)
        guard let nanoseconds else { return context.host.onRemoved() }
        timers.schedule(after: nanoseconds, context.host.onRemoved)
    }
}
