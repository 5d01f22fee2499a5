import Raft

/// Assembles the status and the counters that the client APIs show.
package final class Statistics: ReplicaComponent {
    let context: ReplicaContext
    private let membership: Membership
    private let clients: ClientRequests
    /// On the TTL clock.
    private let startTime: Int64

    init(_ context: ReplicaContext, _ membership: Membership, _ clients: ClientRequests) {
        self.context = context
        self.membership = membership
        self.clients = clients
        startTime = context.clock.ttlNow
    }

    package var appliedIndex: UInt64 { raft.applied.index.value }
    package var keysIndex: UInt64 { clients.reads.keysIndex }
    package var leader: UInt64 { raft.leader.value }

    package var status: ReplicaStatus {
        var status = ReplicaStatus()
        status.memberID = context.id.value
        status.clusterID = context.cluster.value
        status.name = context.configuration.name
        status.leader = raft.leader.value
        status.leaderSince = raft.leaderTracker.since == 0 ? 0 : raft.leaderTracker.since - clock.ttlClockOffset
        status.startTime = startTime - clock.ttlClockOffset
        status.term = raft.term.value
        status.appliedTerm = raft.applied.term.value
        status.commitIndex = raft.committed.value
        status.appliedIndex = appliedIndex
        status.clusterVersion = membership.state.clusterVersion
        status.format = membership.state.format
        status.keysIndex = clients.reads.keysIndex
        status.isLeader = raft.isLeading
        status.fault = disk.fault
        status.isOutOfService = disk.isOutOfService || disk.mayBeBehindItself
        status.rejectsReads = disk.mayBeBehindItself
        status.now = clock.now
        status.ttlClockOffset = clock.ttlClockOffset
        status.electionTimeoutMilliseconds = context.configuration.electionMilliseconds
        return status
    }

    package var store: StoreStatistics {
        var result = metrics.store
        result.gets.success += clients.reads.v2Cache.withValue { $0.hits }
        result.watchers = UInt64(clients.v2Watches.count)
        return result
    }

    package func counters(pinnedWALBytes: (log: Int, tree: Int)) -> ReplicaCounters {
        var result = metrics.counters
        result.proposalsPending = UInt64(clients.proposals.count)
        result.stateBytes = stateQueue.storeBytes.total
        result.pinnedWALBytes = pinnedWALBytes
        let peers = (raft.configuration.voters + raft.configuration.learners).filter { network.isConnected($0) }
        result.clockOffsets = [(context.id.value, clock.systemOffset)]
        for peer in peers {
            if let offset = clock.systemOffset(of: peer) { result.clockOffsets.append((peer.value, offset)) }
        }
        let watches = clients.v3Watches.counts
        result.mvcc.watchStreams = watches.streams
        result.mvcc.watches = watches.watches
        result.mvcc.unsyncedWatches = watches.unsynced
        return result
    }

    package func snapshots(of peer: MemberID) -> PeerRecord.Snapshots {
        metrics.snapshots[peer] ?? PeerRecord.Snapshots()
    }

    /// The members whose statistics the leader shows; nil on other members.
    package var followers: Configuration? { raft.isLeading ? raft.configuration : nil }
}
