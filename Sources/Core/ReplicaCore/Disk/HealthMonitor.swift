import Codec
import Raft

/// Acts on the faults of this member: hands over the leadership, takes the member out of service while only the others
/// can answer in time, and tells the operator, the machine and the peers.
final class HealthMonitor: ReplicaComponent {
    let context: ReplicaContext
    private let pipeline: CommitPipeline
    private let clients: ClientRequests
    private let startup: Startup
    private let alarms: Alarms
    private var check: HealthCheck
    private var lastTick: MonotonicTime
    /// Until then, a write failure that has ended keeps the member out of service. A nearly full disk fails now and
    /// then.
    private var failureSettles = MonotonicTime.min
    /// By then, the clients that were sent away have connected to the others.
    private var clientsMoved = MonotonicTime.min
    private var rejectsWrites = false
    private var wasStalled = false

    /// The replica ticks more often while it fails many requests.
    private static let minTickNanoseconds: Int64 = 200_000_000

    init(
        _ context: ReplicaContext, _ pipeline: CommitPipeline, _ clients: ClientRequests, _ startup: Startup,
        _ alarms: Alarms
    ) {
        self.context = context
        self.pipeline = pipeline
        self.clients = clients
        self.startup = startup
        self.alarms = alarms
        check = HealthCheck(context.configuration)
        lastTick = context.host.timers.monotonic
    }

    /// Passes on the digests that the apply thread returns at each tick. The peers must not wait for the archiver of a
    /// member with a fault, which may be unable to say so itself.
    func handleDigests(_ digests: [StateDigest]) {
        var reports = files.archiveReports
        for slot in reports.indices where disk.fault != nil { reports[slot].isAvailable = false }
        raft.step(.digests(digests, archives: reports))
    }

    func receive(_ report: HealthReport, from member: MemberID) {
        guard member != context.id, raft.configuration.contains(member) else { return }
        check.receive(report, from: member)
        alarms.recordCapacity(report.capacityBytes, of: member)
    }

    /// - Parameter stall: Nil if the stall has ended.
    func handleWriteStall(of file: WrittenFile, reason stall: WriteStall?) {
        disk.update(file, stall)
        if stall == .diskFull { clients.copies.cancelSnapshot() }
        update()
    }

    func tick(at now: MonotonicTime) {
        guard now - lastTick >= Self.minTickNanoseconds else { return }
        let observed = HealthCheck.Observation(
            log: context.host.log.sampleLogDisk(), state: stateQueue.sampleStateDisk(), commit: raft.committed,
            applied: raft.applied.index, leader: raft.leader)
        check.observe(observed, after: (now - lastTick) / 1_000_000)
        lastTick = now
        alarms.servingPeers = check.servingPeers
        update()
        if exchange(&wasStalled, with: disk.isStalled), !disk.isStalled { network.broadcastDiskSpaceAvailable() }
        let isServing = disk.fault == nil && !disk.isOutOfService && !disk.isQuarantined && startup.hasCaughtUp
        for peer in raft.configuration.voters + raft.configuration.learners
        where peer != context.id && network.isConnected(peer) {
            var report = check.report(for: peer, isServing: isServing, canWriteLog: disk.logStall == nil)
            report.capacityBytes = alarms.reportedCapacity
            network.send(.health(from: context.id, to: peer, report))
        }
        files.refresh(createsBallast: disk.shouldCheckBallast(at: now))
    }

    private func update() {
        disk.findings = check.findings(in: raft.configuration, isOutOfService: disk.isOutOfService)
        // A member that is starting is expected to lag, and has no clients.
        if !startup.hasCaughtUp { disk.findings.isLagging = false }
        if disk.writeFailure != nil { failureSettles = timers.monotonic + DiskState.settleNanoseconds }
        updateService()
        updateWrites()
        updateFlushStall()
        if disk.space != requiredSpace {
            disk.space = requiredSpace
            raft.step(.disk(disk.space))
        }
        logChange()
    }

    private var areOthersQuorum: Bool { check.areOthersQuorum(in: raft.configuration, where: \.canWriteLog) }

    /// A disk that hangs is no reason by itself: the member answers from memory until that is full, and then it lags.
    private var shouldLeaveService: Bool {
        let isFailing = disk.writeFailure != nil || disk.isOutOfService && timers.monotonic < failureSettles
        return disk.findings.isLagging || disk.findings.isUnheard || isFailing && areOthersQuorum
    }

    private var requiredSpace: DiskSpace {
        // A leader that every quorum needs keeps its role. An election could fail, and reads need a leader too.
        if raft.isLeading, !raft.isSingleVoter, !disk.isStopping, !areOthersQuorum { return .free }
        // Watches that require a leader fail if they move during an election.
        if timers.monotonic < clientsMoved, !disk.isStopping { return disk.space }
        // The writes in flight need further entries. No new one is accepted, so they end within a request timeout.
        if disk.writeFailure != nil, clients.proposals.count > 0 { return disk.space }
        if disk.reportedStall(of: .log) != nil { return .full }
        if disk.findings.isLogHanging, !raft.isLeading { return .logOnly }
        // This member may have the longest log. It then has to win, and pass its entries on before it hands over.
        if check.isElectionOverdue, !raft.isSingleVoter { return .free }
        if disk.writeFailure != nil || disk.isOutOfService { return .logOnly }
        return disk.findings.isLogSlow || disk.findings.isStateHanging && areOthersQuorum ? .logOnly : .free
    }

    private func updateService() {
        guard disk.isOutOfService != shouldLeaveService else { return }
        disk.isOutOfService.toggle()
        logEvent(disk.isOutOfService ? .leftService : .returnedToService)
        guard disk.isOutOfService else { return }
        clientsMoved = timers.monotonic + Self.minTickNanoseconds
        clients.reads.failAll(.servedByOthers)
        clients.leases.failAll(.servedByOthers)
        clients.v2Watches.endAll()
        clients.v3Watches.endAll(.servedByOthers)
    }

    /// Fails the writes in flight if they need this member's files. They may still be applied when the fault ends.
    private func updateWrites() {
        let failure = disk.isOutOfService ? nil : disk.writeFailure
        guard !exchange(&rejectsWrites, with: failure != nil), let failure else { return }
        let failed = clients.proposals.failAll(failure)
        metrics.counters.proposalsFailed += UInt64(failed.count)
        raft.step(.abandoned(failed))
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
