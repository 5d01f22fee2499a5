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
            localID: context.id, context.configuration, stored.state.members, clusterVersion: stored.state.clusterVersion,
            unapplied: UnappliedMembership(entries: stored.log.unapplied))
    }

    /// All members, ordered by ID.
    package var records: [MemberRecord] { state.records(raftConfiguration: raft.configuration) }
    package var isLearner: Bool { state.isLearner }

    // MARK: Peers

    /// Returns the reason to reject a peer's handshake, or records its version. Needs no update.
    func checkHandshake(_ handshake: PeerIntroduction) -> HandshakeRejection? { state.checkHandshake(of: handshake) }

    func send(_ messages: [PeerMessage]) { for message in messages { network.send(message) } }

    /// Connects to the current members. Needs no update.
    func connect() {
        updatePeers()
        // Delay the exit, because other members may still need to learn what was just applied.
        if state.isLocalRemovalApplied { exitAfterRemoval(after: 200_000_000) }
    }

    private func updatePeers() {
        let peers = state.peers
        network.setPeers(peers.list, removed: peers.removed)
    }

    // MARK: Changes

    /// Records entries that are being appended to the log, and returns the requests that complete once they are durable.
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
            case .add(let member) where !member.isLearner && learners.contains(member.id): logEvent(.memberPromoted(member.id))
            case .add(let member):
                logEvent(
                    .memberAdded(member.id, peerURLs: member.peerURLs, isLearner: member.isLearner, cluster: context.cluster))
            case .clusterVersion(let version): update(clusterVersion: version)
            case .remove(let member): logEvent(.memberRemoved(member, cluster: context.cluster))
            case .update(let member, let urls): logEvent(.memberUpdated(member, peerURLs: urls))
            case .publish, .alarm: break
            }
        }
    }

    func update(_ members: [Member]) {
        state.update(members)
        connect()
    }

    func update(clusterVersion version: String) {
        logEvent(.clusterVersionSet(version, before: state.clusterVersion))
        if let reason = state.update(clusterVersion: version) { context.host.fail(reason) }
    }

    /// Handles a peer's report that this member was removed. Only a known member can make this one exit permanently.
    func handleRemoval(reportedBy member: MemberID) { if state.isKnown(member) { exitAfterRemoval(after: nil) } }

    /// Exits because this member was removed from the cluster.
    ///
    /// A member that learns this from a peer exits at once (`nanoseconds` is nil). Together with another member that does not
    /// know yet, it could otherwise form a quorum of the old configuration and acknowledge writes that the cluster will never see.
    private func exitAfterRemoval(after nanoseconds: Int64?) {
        guard !disk.isStopping, state.markRemoved() else { return }
        logEvent(.removed)
        guard let nanoseconds else { return context.host.onRemoved() }
        timers.schedule(after: nanoseconds, context.host.onRemoved)
    }
}
