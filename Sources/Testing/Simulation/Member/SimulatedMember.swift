import Codec
import Raft
import RaftLog
import ReplicaCore
import Replication
import StateStore
import StateTransfer
import StorageFiles
import TestDoubles
import Workers

/// One process of a member: the real `Replica` on a simulated event loop, with simulated threads that run in steps of
/// simulated duration. The workers, the stores and the state machine are the real ones, on a simulated disk.
///
/// The replica holds the loop and the threads. They hold no store and get this object only for the duration of a step,
/// so the files are closed as soon as the process ends.
final class SimulatedMember {
    let replica: Replica
    let reads: SimulatedReads
    let loop: SimulatedLoop
    let workerHost: SimulatedWorkerHost
    let logWriter: LogWriter
    let applyWorker: ApplyWorker
    let flushWorker: FlushWorker
    private let readPool: SimulatedReadPool
    /// Nil if the history is off.
    let archiver: SimulatedArchiver?
    let files: SimulatedFiles
    let links: SimulatedLinks

    let log: LogStore
    let logReader: LogReader
    var stateWriter: StateWriter { flushWorker.store }
    var stateReader: StateReader { applyWorker.reader }
    var stateMachine: StateMachine { applyWorker.stateMachine }
    /// False while a snapshot replaces the state database.
    var isStateOpen: Bool { !readPool.isSuspended }

    /// Cached after each step, because every access to `machine` copies all of it.
    private(set) var role = RaftCore.Role.follower
    private(set) var term: Term
    /// Whether the server would accept clients.
    private(set) var isPublished = false
    /// See `FaultKind.longReader`.
    var outsideReader: ReadTransaction?
    /// The states that snapshots are about to be read from, by their numbers.
    var frozenStates: [Int: FrozenState] = [:]
    var pausedUntil: UInt64 = 0
    private let startTime: UInt64
    private var steps = 0
    private var committedSeen: Index = 0
    /// The number of different milliseconds in a row at which the machine's deadline had passed, and the last of them.
    private var overdue: (count: Int, at: UInt64) = (0, 0)

    var process: MemberProcess { loop.process }
    var id: MemberID { loop.id }
    var directory: DataDirectory { loop.host.directory }
    var machine: ReplicaMachine { replica.node.machine }
    /// A member answers from a stale page until it notices, so clients that check their answers avoid it.
    var servesClients: Bool { isPublished && loop.host.reference == nil }
    private var world: World { loop.world }

    init(_ stores: OpenedStores, on loop: SimulatedLoop) throws(StorageError) {
        self.loop = loop
        startTime = loop.world.now
        log = stores.log
        logReader = try LogReader(stores.directory.log)
        term = stores.log.hardState.term
        archiver = loop.world.settings.history.map { SimulatedArchiver($0, stores, on: loop) }
        archiver?.attach(stores.stateMachine, stores.stateWriter)
        let stored = try stores.prepareReplica(isDiverged: loop.host.isDiverged) { _ in
            loop.world.count("removals applied at the start")
        }
        files = SimulatedFiles(loop, archiver?.mailbox)
        links = SimulatedLinks(loop)
        readPool = SimulatedReadPool(loop)
        workerHost = SimulatedWorkerHost(loop, try stores.log.termRuns())
        var settings = WorkerSettings(stores.directory, drawnFrom: &loop.random)
        if let history = loop.world.settings.history { settings.flushDelay = history.flushDelay }
        flushWorker = FlushWorker(store: stores.stateWriter, settings, host: workerHost)
        applyWorker = ApplyWorker(
            stores.stateMachine, stores.stateReader, flushWorker: flushWorker, detached: readPool, settings,
            host: workerHost)
        let eraser = LogEraser(retention: 0, host: workerHost)
        logWriter = LogWriter(store: stores.log, eraser: eraser, flushWorker: flushWorker, settings, host: workerHost)
        let queues = SimulatedQueues(loop, workerHost)
        let host = ReplicaHost(
            run: loop.world.random.next(), timers: loop, log: queues, state: queues, files: files, network: links,
            logEvent: { loop.world.running(loop.process)?.observe($0) },
            // The replica cannot continue, and neither can the run.
            fail: { preconditionFailure("simulation: seed \(loop.world.seed): \(loop.id): \($0)") },
            onRemoved: { loop.world.schedule(after: 0, .heal(.membership, loop.id)) })
        replica = Replica(
            loop.world.settings.configuration(of: loop.id), stored,
            host: host)
        reads = SimulatedReads(replica, loop, readPool)
    }

    func start() {
        for worker in [WorkerRole.flush, .apply, .log] { workerHost.wake(worker) }
        replica.start { [weak self] in self?.isPublished = true }
        links.connect()
        if loop.host.reference != nil { world.scheduleScrub(of: self) }
        if archiver != nil { loop.run(after: 0) { (member) throws(StorageError) in try member.archiver?.run() } }
    }

    /// Fails the requests and ends the watches of a process that has ended. Nothing that it sends or queues has any
    /// effect.
    func stop() {
        _ = replica.stop()
        reads.pending.handleNewView()
        loop.stop()
    }

    /// Whether the log thread or the flush thread has found the disk full.
    var hasDetectedFullDisk: Bool { !workerHost.stalledFiles.isEmpty }

    // MARK: Checks

    /// Ends a step, and reports the machine's state to the checkers.
    func endStep() {
        reads.pending.handleNewView()
        loop.endTick()
        var machine = machine
        observe(&machine)
        // A broken invariant lasts, and a check costs more than most steps.
        steps += 1
        if steps % 16 == 0, let invariant = replica.brokenInvariant {
            world.checks.report("invariant", "\(id): \(invariant)")
        }
    }

    /// Takes the machine as `inout`, so that it can be inspected without further copies.
    private func observe(_ machine: inout ReplicaMachine) {
        role = machine.core.role
        term = machine.core.term
        let applied = machine.core.applied
        let committed = machine.core.committed
        if committed > committedSeen {
            committedSeen = committed
            if let term = machine.core.term(at: committed) {
                world.checks.committed(LogPosition(index: committed, term: term), seenIn: self.term)
            }
        }
        if committed > world.highestCommitted {
            world.highestCommitted = committed
            let leader = machine.core.leader
            if leader != .none, leader != id { checkEarlyCommit(of: committed, under: leader) }
        }
        world.highestApplied = max(world.highestApplied, applied)
        if applied > committed {
            world.checks.report("applied <= committed", "\(id): \(applied), \(committed)")
        }
        // A deadline that stays in the past means that the timer is lost, or that the event loop spins.
        let now = UInt64(loop.monotonic.nanoseconds) / 1_000_000
        guard let due = machine.wakeUp, due <= now else {
            overdue.count = 0
            return
        }
        if overdue.at != now { overdue = (overdue.count + 1, now) }
        if overdue.count > 10 {
            world.checks.report("wake-ups", "\(id) requests a wake-up at \(due), but the time is \(now)")
        }
    }

    /// Checks that an entry which this follower is the first to commit is of the current term, and on two disks.
    private func checkEarlyCommit(of index: Index, under leader: MemberID) {
        world.count("early commits")
        let syncedByLeader = world.hosts[world.hostIndex(of: leader)].synced[term] ?? 0
        if index <= syncedByLeader, workerHost.logObserver.holds(LogPosition(index: index, term: term)) { return }
        world.checks.report(
            "early commit", "\(id) commits entry \(index) before it and its leader \(leader) have both synced it")
    }

    private func observe(_ event: ReplicaLogEvent) {
        switch event {
        case .becameLeader(_, let term):
            let core = machine.core
            world.count("elections")
            world.checks.ttls.elected(processStart: startTime)
            world.traceEvent("\(id) leads in term \(term)")
            world.checks.led(id, in: term, compacted: core.log.compacted.index) { core.term(at: $0) }
        case .diskHangs, .lagging, .unheard:
            world.count("members found sick")
            world.traceEvent("\(id) is sick: \(event)")
            // If the leader keeps almost no entries, a reordered append is enough to need a snapshot. That takes
            // seconds, so the lag is real.
            if case .lagging = event, loop.host.hasNeededSnapshot { return }
            if world.faults.total == 0, !world.isCalm, world.settings.guaranteesProgress,
                world.settings.plantedBug == nil
            {
                world.checks.report("false alarm", "\(id): \(event)")
            }
        case .comparison(let finding, _): check(finding)
        default: break
        }
    }

    /// Any finding of the state comparison that was not planted is a violation.
    private func check(_ finding: StateFinding) {
        switch finding {
        case .diverged where world.settings.divergingHost == world.hostIndex(of: id): world.count("divergences found")
        case .diverged: world.checks.report("false alarm", "\(id): \(finding)")
        case .outvoted, .disputed, .resolved, .peerStatus:
            if world.settings.divergingHost == nil, !world.hadPageFault {
                world.checks.report("false alarm", "\(id): \(finding)")
            }
        }
    }
}

extension WorkerSettings {
    /// Limits so small that short runs see backlogs, split batches and full write buffers.
    fileprivate init(_ directory: DataDirectory, drawnFrom random: inout SimulatedRandom) {
        self.init(directory, maxV2Events: World.maxV2Events, fileLock: StateFileLock())
        maxQueuedBytes = random.pick([8 << 10, 64 << 10])
        maxBatchResults = 1 + random.below(20)
        maxBufferBytes = random.pick([16 << 10, .max, .max])
        expirySlice = 5
        compactionSlice = 1 + random.below(100)
        maxReadBytes = random.pick([1 << 10, 16 << 10, 1 << 20])
    }
}

extension SimulationSettings {
    func configuration(of id: MemberID) -> ReplicaConfiguration {
        var configuration = ReplicaConfiguration(
            name: "\(id)", peerURLs: World.member(id).peerURLs, clientURLs: ["http://\(id):2379"])
        configuration.heartbeatMilliseconds = core.heartbeatMilliseconds
        configuration.electionMilliseconds = core.electionMilliseconds
        configuration.coreSettings = core
        configuration.program.release = formatChange == .atStart ? "1.5.0" : "1.4.0"
        if let limit = maxForwardsPerIncarnation { configuration.machineSettings.maxForwardsPerIncarnation = limit }
        configuration.snapshotCount = entriesBetweenCompactions
        configuration.retainedEntries = entriesKept
        configuration.maxV2Events = World.maxV2Events
        configuration.watchProgressNanoseconds = 500_000_000
        // Small, so that other events fall between the steps of a job.
        configuration.watchSliceCost = 40
        configuration.checkpointsLeases = checkpointsLeases
        // The simulated operator has its own rules, and also changes the membership while members are down.
        configuration.isStrict = false
        configuration.makeMemberID = { urls, _ in World.id(ofPeerURLs: urls) }
        return configuration
    }
}
