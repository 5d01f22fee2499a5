import Codec
import Raft

/// Acts on the faults of this member, whatever their cause: fails the requests that would wait for it, takes the member out of
/// service while the others can do without it, and tells the operator, the machine and the peers.
final class HealthMonitor: ReplicaComponent {
    let context: ReplicaContext
    private let pipeline: CommitPipeline
    private let clients: ClientRequests
    private let startup: Startup
    private var check: HealthCheck
    /// Monotonic nanoseconds.
    private var lastTick: Int64
    private var lastDigests: Int64
    private var hadFault = false
    private var wasStalled = false
    /// As the machine knows it.
    private var space = DiskSpace.free

    /// The replica ticks more often while it fails many requests.
    private static let minTickNanoseconds: Int64 = 200_000_000

    init(_ context: ReplicaContext, _ pipeline: CommitPipeline, _ clients: ClientRequests, _ startup: Startup) {
        self.context = context
        self.pipeline = pipeline
        self.clients = clients
        self.startup = startup
        check = HealthCheck(context.configuration)
        lastTick = context.host.timers.monotonic
        lastDigests = lastTick
    }

    /// Passes on the digests that the apply thread returns at each tick. The peers must not wait for the archiver of a member with
    /// a fault, which may be unable to say so itself.
    func handleDigests(_ digests: [StateDigest]) {
        lastDigests = timers.monotonic
        var reports = files.archiveReports
        for slot in reports.indices where hadFault { reports[slot].isAvailable = false }
        raft.step(.digests(digests, archives: reports))
    }

    func receive(_ report: HealthReport, from member: MemberID) {
        if member != context.id, raft.configuration.contains(member) { check.receive(report, from: member) }
    }

    /// - Parameter stall: Nil if the stall has ended.
    func handleWriteStall(of file: WrittenFile, reason stall: WriteStall?) {
        disk.update(file, stall)
        if stall == .diskFull { clients.copies.cancelSnapshot() }
        update()
    }

    func tick(at now: Int64) {
        guard now - lastTick >= Self.minTickNanoseconds else { return }
        let observed = HealthCheck.Observation(
            log: context.host.log.sampleLogDisk(), state: stateQueue.sampleStateDisk(), commit: raft.committed,
            completed: min(raft.durablyCommitted, raft.applied.index), leader: raft.leader)
        check.observe(observed, after: (now - lastTick) / 1_000_000)
        lastTick = now
        update()
        if exchange(&wasStalled, with: disk.isStalled), !disk.isStalled { network.broadcastDiskSpaceAvailable() }
        let isServing = !hadFault && !disk.isQuarantined && startup.hasCaughtUp
        for peer in raft.configuration.voters + raft.configuration.learners where peer != context.id && network.isConnected(peer)
        {
            let report = check.report(for: peer, isServing: isServing, canWriteLog: disk.logStall == nil)
            network.send(.health(from: context.id, to: peer, report))
        }
        files.refresh(createsBallast: disk.shouldCheckBallast(at: now))
    }

    private func update() {
        disk.findings = check.findings(in: raft.configuration, isOutOfService: disk.isOutOfService)
        // A member that is starting is expected to lag, and has no clients.
        if !startup.hasCaughtUp { disk.findings.isLagging = false }
        updateRequests()
        updateFlushStall()
        if space != requiredSpace {
            space = requiredSpace
            raft.step(.disk(space))
        }
        logChange()
    }

    private var shouldLeaveService: Bool {
        if disk.findings.isOutlier { return true }
        let file: WrittenFile = disk.logStall == nil ? .state : .log
        return disk.reportedStall(of: file) != nil && check.canOthersServe(without: file, in: raft.configuration)
    }

    /// A leader whose disk is no worse than the others keeps its role, because no election could succeed.
    private var requiredSpace: DiskSpace {
        if disk.reportedStall(of: .log) != nil { return .full }
        if disk.logStall != nil, disk.isOutOfService || !raft.isLeading { return .full }
        // This member may have the longest log. It then has to win, and pass its entries on before it hands over.
        if check.isElectionOverdue, !raft.isSingleVoter { return .free }
        return disk.isOutOfService || disk.reportedStall(of: .state) != nil ? .logOnly : .free
    }

    private func updateRequests() {
        if let fault = disk.fault, !hadFault {
            // These writes may still be applied, but their clients should not have to wait for that.
            let failed = clients.proposals.failAll(fault)
            metrics.counters.proposalsFailed += UInt64(failed.count)
            raft.step(.abandoned(failed))
        }
        hadFault = disk.fault != nil
        let wasOutOfService = disk.isOutOfService
        disk.isOutOfService = shouldLeaveService
        disk.areReadsBlocked = disk.isOutOfService && timers.monotonic - lastDigests > context.requestTimeout
        if disk.areReadsBlocked { clients.reads.failAll(.servedByOthers) }
        guard disk.isOutOfService else { return }
        if !wasOutOfService { clients.leases.failAll(.servedByOthers) }
        // A leader first gets a tick to hand over. Watches that require a leader fail if they move during the election.
        guard wasOutOfService || !raft.isLeading else { return }
        clients.v2Watches.endAll()
        clients.v3Watches.endAll(.servedByOthers)
    }

    private func updateFlushStall() {
        let stall = disk.stateStall ?? (pipeline.isAheadOfLog ? disk.logStall : nil)
        guard stall != disk.flushStall else { return }
        disk.flushStall = stall
        pipeline.setFlushStall(stall)
        // A backup begins with a flush.
        if let stall { clients.copies.failBackups(stall) }
    }

    private func logChange() {
        switch disk.changeToLog(at: timers.monotonic) {
        case .fault(.diskFull): logEvent(.diskFull)
        case .fault(.filesRemoved): logEvent(.filesRemoved(files.memberDirectory))
        case .fault(.diskHangs(let file)): logEvent(.diskHangs(file))
        case .fault(.lagging): logEvent(.lagging)
        case .fault(.unheard): logEvent(.unheard)
        // The log thread or the flush thread reports a lock, with the process that holds it.
        case .fault, nil: break
        case .recovered: logEvent(.recovered)
        }
    }
}
