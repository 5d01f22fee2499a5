import Codec
import Raft

/// The references that all components of a `Replica` share. It has no logic and nothing in it is replaced.
final class ReplicaContext {
    let configuration: ReplicaConfiguration
    let id: MemberID
    let cluster: ClusterID
    /// Nanoseconds.
    let requestTimeout: Int64
    let proposer: Proposer
    /// Where the numbers of this run's requests start. It is random, so that the leader's late response to an earlier
    /// run matches none, and leaves room to count.
    let firstNumber: UInt64
    let host: ReplicaHost
    let work: DeferredWork
    let clock: ClusterClock
    let disk: DiskState
    let metrics = NodeMetrics()
    let raft: RaftNode

    init(_ configuration: ReplicaConfiguration, _ stored: StoredReplica, _ host: ReplicaHost) {
        self.configuration = configuration
        self.host = host
        id = stored.member
        cluster = stored.cluster
        requestTimeout = configuration.requestTimeoutNanoseconds
        proposer = Proposer(member: id, run: host.run)
        firstNumber = host.run >> 1
        let incarnation = UInt64(max(0, host.timers.systemTime) / 1_000_000)
        work = DeferredWork(network: host.network, timers: host.timers)
        clock = ClusterClock(
            host.timers, lastTime: stored.state.newestTime, ttlClockOffset: stored.state.ttlClockOffset)
        disk = DiskState(isQuarantined: stored.isDiverged)
        let machine = stored.makeMachine(
            configuration, now: host.timers.monotonicMilliseconds, incarnation: incarnation,
            seed: host.run)
        raft = RaftNode(
            machine, configuration, timers: host.timers, work: work, clock: clock, disk: disk, metrics: metrics)
    }
}

/// The components that hold the pending requests of clients, for those that count or fail them.
struct ClientRequests {
    let proposals: Proposals
    let reads: Reads
    let leases: Leases
    let copies: StateCopies
    let v2Watches: V2Watches
    let v3Watches: V3Watches
}

/// A part of a `Replica` that owns one concern, with its state and its logic.
///
/// A `package` method is an entry point, and starts an update (`DeferredWork`) if it needs one. Unless its comment says
/// otherwise, an internal method that changes state must be called within an update.
///
/// A component holds strong references only to components that were created before it, so a stopped replica is freed.
protocol ReplicaComponent: AnyObject {
    var context: ReplicaContext { get }
}

extension ReplicaComponent {
    var work: DeferredWork { context.work }
    var raft: RaftNode { context.raft }
    var disk: DiskState { context.disk }
    var metrics: NodeMetrics { context.metrics }
    var clock: ClusterClock { context.clock }
    var timers: any ReplicaTimers { context.host.timers }
    var stateQueue: any StateQueue { context.host.state }
    var files: any ReplicaFiles { context.host.files }
    var network: any PeerNetwork { context.host.network }

    func logEvent(_ event: ReplicaLogEvent) { context.host.logEvent(event) }

}

extension ReplicaTimers {
    /// The monotonic clock in the unit of the consensus core.
    var monotonicMilliseconds: UInt64 { UInt64(max(monotonic.nanoseconds, 0)) / 1_000_000 }
}
