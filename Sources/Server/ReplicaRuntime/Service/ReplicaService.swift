import Codec
import NIOCore
import PeerTransport
import Raft
import ReplicaCore
import Storage
import V2Store

/// Coordinates one member on its event loop: routes events between the client APIs, `ReplicaMachine`, the trackers, the worker
/// threads and the peers. The state and the decisions belong to the machine and the trackers.
///
/// A write takes this path:
///
/// 1. `propose` adds it to a batch, which goes to the machine at the end of the event-loop tick.
/// 2. The log thread commits the batch while the peers write it too.
/// 3. The result returns to the loop, except on a single voter, and the entries go to the apply thread.
/// 4. Back on the loop, watchers get the events and the client gets its response.
///
/// No response is sent before the log's fsync, because the apply thread receives an entry only after it. `DeferredWork` explains
/// how callbacks are kept from re-entering a state change.
///
/// `@unchecked Sendable`: mutable state is accessed only on `loop` (checked in debug builds); threads reach it through
/// `LoopMailbox`.
package final class ReplicaService: V2Backend, @unchecked Sendable {
    package let loop: any EventLoop
    let configuration: ReplicaConfiguration
    let identity: Identity
    let startTime: Int64
    let directory: DataDirectory
    let logEvent: @Sendable (ReplicaLogEvent) -> Void
    let fail: @Sendable (StorageError) -> Never
    let onRemoved: @Sendable () -> Void

    // The state machine and the trackers.
    var machine: ReplicaMachine
    var clock: WallClock
    var proposals: ProposalTracker
    var v2Reads: V2Reads
    var v2Watches: V2WatchHub
    var v3Reads: V3Reads
    var v3Watches: V3WatchHub
    var rangeCache = RangeCache()
    var lessor: Lessor
    /// Lease requests that wait for the leader.
    var leaseForwarder: LeaseForwarder
    var pipeline: ApplyPipeline
    var appliedState: AppliedState
    var membership: ClusterMembership
    var auth: AuthCache
    var tokens: SimpleTokenStore
    var resultRelay = ResultRelay()
    var leader = LeaderTracker()
    var diskState = DiskState()
    var quota: Quota
    var snapshots = SnapshotTransfers()
    var backupScheduler = BackupScheduler()
    var metrics = NodeMetrics()
    var deferred = DeferredWork()

    // Threads, peer connections and scheduled tasks.
    var threads: ReplicaThreads?
    var links: PeerLinks?
    var fetcher: LogFetcher?
    let fileLock = StateFileLock()
    var ticker: RepeatedTask?
    var raftTimer: (at: UInt64, task: Scheduled<Void>)?
    /// Ends the delay of a group-commit batch; monotonic nanoseconds.
    var groupCommitTimer: (at: Int64, task: Scheduled<Void>)?
    /// Called once, when clients may be served.
    var onPublished: (() -> Void)?
    package var onAuthChange: (() -> Void)?
    package var onV3AuthChange: (() -> Void)?

    init(
        loop: any EventLoop, configuration: ReplicaConfiguration, directory: DataDirectory, opened: OpenedStores,
        logEvent: @escaping @Sendable (ReplicaLogEvent) -> Void, fail: @escaping @Sendable (StorageError) -> Never,
        removed: @escaping @Sendable () -> Void
    ) {
        self.loop = loop
        self.configuration = configuration
        self.directory = directory
        self.logEvent = logEvent
        self.fail = fail
        onRemoved = removed
        identity = opened.log.identity
        clock = WallClock(notBefore: opened.newestTime)
        startTime = clock.now
        // Not `clock`: while the system time is behind the newest log entry, that starts at the same time in every run, and the
        // leader would take this run's forwarded writes for duplicates.
        let milliseconds = UInt64(bitPattern: WallClock(notBefore: 0).now / 1_000_000)
        // Makes request IDs distinct from those of other members and of earlier runs of this member.
        let lastRequest = ProposalTracker.requestIDPrefix(of: identity.member) << 48 | (milliseconds & 0xff_ffff_ffff) << 8
        machine = opened.makeMachine(configuration, incarnation: milliseconds, seed: lastRequest)
        proposals = ProposalTracker(
            maxPending: configuration.maxPendingProposals, maxBytes: configuration.maxPendingProposalBytes,
            lastRequest: lastRequest)
        v2Reads = V2Reads(maxPending: configuration.maxPendingReads, maxCacheBytes: Self.maxCacheBytes)
        v2Watches = V2WatchHub(maxPending: configuration.maxPendingReads)
        v3Reads = V3Reads(maxPending: configuration.maxPendingReads)
        v3Watches = V3WatchHub(opened.stateMachine.revisions, progressInterval: configuration.watchProgressNanoseconds)
        lessor = Lessor(opened.stateMachine.leases, checkpoint: opened.stateMachine.leaseCheckpoint)
        leaseForwarder = LeaseForwarder(lastNumber: (milliseconds & 0xff_ffff_ffff) << 20)
        pipeline = ApplyPipeline(applied: opened.stateMachine.applied.index)
        appliedState = AppliedState(opened.stateMachine)
        membership = ClusterMembership(
            localID: identity.member, configuration, opened.stateMachine.members,
            clusterVersion: opened.stateMachine.clusterVersion,
            unapplied: opened.unappliedMembership)
        auth = AuthCache(opened.stateMachine.access)
        quota = Quota(maxBytes: configuration.quotaBytes, isStrict: configuration.hasStrictAlarms)
        tokens = SimpleTokenStore(timeToLive: Int64(configuration.tokenSeconds) * 1_000_000_000)
        diskState.isQuarantined = opened.isDiverged
    }

    func start(_ opened: OpenedStores, published: @escaping () -> Void) {
        let mailbox = LoopMailbox(loop: loop) { [weak self] messages in self?.receive(messages) }
        let threads = ReplicaThreads(
            opened, in: directory, historyEvents: configuration.historyEvents, fileLock: fileLock, mailbox: mailbox,
            logEvent: logEvent,
            fail: fail)
        self.threads = threads
        startPeers()
        onPublished = published
        let interval = TimeAmount.milliseconds(250)
        ticker = loop.scheduleRepeatedTask(initialDelay: interval, delay: interval) { [weak self] _ in self?.tick() }
        performUpdate {
            step(.started)
            // Wait for a ReadIndex round, so that clients never see older state than this member showed them before the restart.
            if !isSingleVoter { step(.readRequested(v2Reads.beginBarrier())) }
        }
    }

    private static let maxCacheBytes = 8 << 20

    /// Nil before `start`. Separate from `links`, which stays internal so that the compiler can omit runtime exclusivity checks
    /// on it.
    package var peerLinks: PeerLinks? { links }

    /// Whether this member is the only voter.
    package var isSingleVoter: Bool { machine.isSingleVoter }

    var isLeading: Bool { machine.core.role == .leader }

    /// Whether this member is the leader and has applied its term's opening entry, and therefore all previously acknowledged
    /// writes.
    var isEstablishedLeader: Bool { isLeading && (machine.noOpIndex.map { appliedState.applied.index >= $0 } ?? false) }

    // MARK: Shutdown

    /// Transfers the leadership if possible, fails all pending requests, then lets the threads write their remaining work and
    /// joins them. `done` is called on the loop.
    package func stop(_ done: @escaping @Sendable () -> Void) {
        loop.assertInEventLoop()
        // If the cluster has moved on without this member, there is no leadership to transfer.
        let isInCluster = !membership.isRemoved || membership.isLocalRemovalApplied
        guard diskState.stage == .running, isLeading, !isSingleVoter, isInCluster else { return shutDown(done) }
        diskState.enter(.transferringLeadership)
        performUpdate { step(.transferLeadership(nil)) }
        awaitTransfer(until: WallClock.monotonicMilliseconds + configuration.electionMilliseconds, done)
    }

    private func awaitTransfer(until deadline: UInt64, _ done: @escaping @Sendable () -> Void) {
        let isTransferred = !isLeading && machine.core.leader != .none
        if isTransferred || WallClock.monotonicMilliseconds >= deadline { return shutDown(done) }
        let service = NIOLoopBound(self, eventLoop: loop)
        loop.scheduleTask(in: .milliseconds(5)) { service.value.awaitTransfer(until: deadline, done) }
    }

    private func shutDown(_ done: @escaping @Sendable () -> Void) {
        guard !diskState.isStopping else { return done() }
        performUpdate { failAllRequests() }
        guard let threads else { return done() }
        let loop = loop
        let directory = NIOLoopBound(directory, eventLoop: loop)
        WorkerThread(name: "stop") {
            threads.stop()
            loop.execute {
                directory.value.unlock(isClean: true)
                done()
            }
        }.detach()
    }

    private func failAllRequests() {
        diskState.enter(.stopping)
        ticker?.cancel()
        raftTimer?.task.cancel()
        links?.close()
        fetcher?.stop()
        for pending in proposals.takeAll() { deferCallback(ProposalTracker.failure(of: pending, .stopped)) }
        deferCallbacks(v2Reads.failAll(.stopped))
        deferCallbacks(v3Reads.failAll(.stopped))
        v2Watches.endAll(into: &deferred.callbacks)
        v3Watches.endAll(.stopped, into: &deferred.callbacks)
        deferCallbacks(leaseForwarder.failAll(.stopped))
        deferCallbacks(backupScheduler.failBackups(.stopped))
        backupScheduler.cancelAll()
    }
}
