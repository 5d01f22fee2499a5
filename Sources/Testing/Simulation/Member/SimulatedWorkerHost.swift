import Codec
import Raft
import RaftLog
import ReplicaCore
import StateStore
import StorageFiles
import V2Store
import Workers

/// Runs the real workers of one process on simulated threads, and shows what they do to the checkers.
final class SimulatedWorkerHost: WorkerHost {
    let logThread: SimulatedThread<LogWriter.Item>
    let flushThread: SimulatedThread<FlushWorker.Item>
    let logObserver: LogObserver
    private let applyThread: SimulatedThread<ApplyWorker.Item>
    private let applyObserver: ApplyObserver
    private let loop: SimulatedLoop
    /// The files that a worker has reported as stalled.
    private(set) var stalledFiles: [WrittenFile] = []
    /// The free space of a disk that is not full. It changes at random, so that short runs see small budgets too.
    private var freeMebibytes = 100_000

    private var world: World { loop.world }

    private var member: SimulatedMember {
        guard let member = world.running(loop.process) else {
            preconditionFailure("simulation: a worker outlives its process")
        }
        return member
    }

    init(_ loop: SimulatedLoop, _ runs: TermRuns) {
        self.loop = loop
        logObserver = LogObserver(loop, runs)
        applyObserver = ApplyObserver(loop)
        logThread = SimulatedThread(loop, writing: .log) { items in
            items.isEmpty ? 0 : loop.world.fsyncTime(of: loop.id, &loop.random)
        } step: { (member, items) throws(StorageError) in
            try member.logWriter.step(items)
        }
        applyThread = SimulatedThread(loop, writing: nil) { items in
            items.isEmpty ? 0 : loop.world.applyTime(&loop.random)
        } step: { (member, items) throws(StorageError) in
            if loop.world.settings.plantedBug == .stalledApply, loop.world.now > 3_000_000 { return .stopped }
            return try member.applyWorker.step(items)
        }
        flushThread = SimulatedThread(loop, writing: .state) { items in
            let onlyFrees = items.allSatisfy { if case .free = $0 { true } else { false } }
            return onlyFrees ? 0 : loop.random.skewed(100...(loop.world.isQuiet ? 5_000 : 100_000))
        } step: { (member, items) throws(StorageError) in
            try member.flushWorker.step(items)
        }
    }

    var monotonic: MonotonicTime { loop.monotonic }
    var systemTime: Int64 { loop.systemTime }

    func submit(toLog item: LogWriter.Item) { logThread.submit(item) }
    func submit(toFlush item: FlushWorker.Item) { flushThread.submit(item) }

    func submit(toApply item: ApplyWorker.Item) {
        if case .entries(let entries) = item { logObserver.checkDispatch(entries) }
        if case .install(let manifest) = item { logObserver.recordInstall(at: manifest.applied.index) }
        applyThread.submit(item)
    }

    func wake(_ worker: WorkerRole) {
        switch worker {
        case .log: logThread.wake()
        case .apply: applyThread.wake()
        case .flush: flushThread.wake()
        }
    }

    func post(_ messages: [LoopMessage]) {
        for message in messages {
            observe(message)
            loop.post(message)
        }
    }

    private func observe(_ message: LoopMessage) {
        switch message {
        case .writeStalled(let file, let stall):
            stalledFiles.removeAll { $0 == file }
            if stall != nil { stalledFiles.append(file) }
        case .logCompacted(let position): logObserver.recordCompaction(upTo: position.index)
        case .stateDurable(_, isIdle: true): world.count("vacuums")
        case .installed(let state):
            loop.host.reference = nil
            world.count("snapshots installed")
            world.checks.installed(state.position, hash: member.stateMachine.state.hash, by: loop.id)
        default: break
        }
    }

    func postWithBackpressure(_ messages: [LoopMessage], bytes: Int) { post(messages) }
    func logEvent(_ event: ReplicaLogEvent) {
        if case .storeCompacted = event { world.count("MVCC compactions finished") }
    }
    func logEventInBackground(_ make: @escaping @Sendable () -> ReplicaLogEvent) {}
    func releaseMemory() {}

    func spaceBudget(diskOf path: String) -> SpaceBudget {
        SpaceBudget(freeBytes: FileOperations.freeBytes(path) ?? freeMebibytes << 20)
    }

    func write(_ changes: [LogChange], to log: LogStore) throws(StorageError) {
        if loop.random.happens(1) {
            freeMebibytes = loop.random.pick([1, 16, 100_000, 100_000])
            // A short run never has the megabyte of free pages at which the worker rebuilds the log.
            if try log.hasSpaceToReclaim(maxFreePageBytes: 0) { world.count("log space reclaimed") }
            try log.reclaimSpace(maxFreePageBytes: 0)
        }
        try log.write(changes)
        for change in changes { logObserver.recordWrite(change, after: log.compactionPoint.position.term) }
    }

    func apply(_ entry: LogEntry, to machine: StateMachine) throws(StorageError) -> AppliedOutcome {
        try applyObserver.apply(entry, to: machine, on: member)
    }

    func write(_ buffer: WriteBuffer, to store: StateWriter) throws(StorageError) -> StateHash {
        logObserver.checkFlush(upTo: buffer.state.applied.index)
        let removedHash =
            if let archiver = member.archiver { try archiver.write(buffer, to: store) } else { try store.write(buffer) }
        world.count("flushes")
        // A short run neither fills the WAL nor is idle for long.
        if loop.random.happens(10) { submit(toFlush: .makeDurable(upTo: 0)) }
        if loop.random.happens(5) { member.flushWorker.vacuum(after: 0) {} }
        return removedHash
    }
}
