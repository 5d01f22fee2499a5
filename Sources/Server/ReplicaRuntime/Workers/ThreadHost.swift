import Background
import Codec
import Platform
import RaftLog
import ReplicaCore
import StateStore
import StorageFiles
import V2Store
import Workers

/// Runs each of the three workers on a thread of its own, with the system's clocks.
final class ThreadHost: WorkerHost, Sendable {
    let logProgress = DiskProgress()
    let flushProgress = DiskProgress()
    private let logInbox = Inbox<LogWriter.Item>()
    private let applyInbox = Inbox<ApplyWorker.Item>()
    private let flushInbox = Inbox<FlushWorker.Item>()
    private let environment: WorkerEnvironment

    private static let maxQueuedFrees = 8
    private static let signalPollNanoseconds: Int64 = 50_000_000

    init(_ environment: WorkerEnvironment) { self.environment = environment }

    func start(_ writer: LogWriter) -> WorkerThread {
        WorkerThread(name: "log") { [self] in logProgress.run { run(logInbox, logProgress, writer.step) } }
    }

    func start(_ worker: ApplyWorker) -> WorkerThread {
        WorkerThread(name: "apply") { [self] in
            let signal = FlushSignal(environment.directory)
            var nextPoll = MonotonicTime.min
            // Steps keep coming for as long as there is something to flush.
            run(applyInbox, nil) { (items) throws(StorageError) in
                guard monotonic >= nextPoll else { return try worker.step(items) }
                nextPoll = monotonic + Self.signalPollNanoseconds
                return try worker.step(signal.isRequested ? items + [.flushEarly] : items)
            }
        }
    }

    func start(_ worker: FlushWorker) -> WorkerThread {
        WorkerThread(name: "flush") { [self] in
            func step(_ items: [FlushWorker.Item]) throws(StorageError) -> NextStep {
                Allocator.maintain()
                return try worker.step(items)
            }
            WritePacer.run(backlog: { worker.backlog }, { flushProgress.run { run(flushInbox, flushProgress, step) } })
        }
    }

    private func run<Item>(
        _ inbox: Inbox<Item>, _ progress: DiskProgress?, _ step: ([Item]) throws(StorageError) -> NextStep
    ) {
        do throws(StorageError) {
            var next = try step([])
            while case .wait(let deadline) = next {
                next = try step(
                    progress?.whileIdle { inbox.takeAll(deadline: deadline) } ?? inbox.takeAll(deadline: deadline))
            }
        } catch { environment.fail(error) }
    }

    /// Frees `value` on the flush thread unless that has a backlog, because values would pile up while it waits for the
    /// disk.
    func free(_ value: any Sendable) { if flushInbox.count < Self.maxQueuedFrees { flushInbox.submit(.free(value)) } }

    // MARK: WorkerHost

    var monotonic: MonotonicTime { WallClock.monotonic }
    var systemTime: Int64 { WallClock.systemTime }

    func submit(toLog item: LogWriter.Item) { logInbox.submit(item) }
    func submit(toApply item: ApplyWorker.Item) { applyInbox.submit(item) }
    func submit(toFlush item: FlushWorker.Item) { flushInbox.submit(item) }

    func wake(_ worker: WorkerRole) {
        switch worker {
        case .log: logInbox.wake()
        case .apply: applyInbox.wake()
        case .flush: flushInbox.wake()
        }
    }

    func post(_ messages: [LoopMessage]) { environment.mailbox.post(messages) }

    func postWithBackpressure(_ messages: [LoopMessage], bytes: Int) {
        environment.mailbox.postWithBackpressure(messages, bytes: bytes)
    }

    func logEvent(_ event: ReplicaLogEvent) { environment.logEvent(event) }

    func logEventInBackground(_ make: @escaping @Sendable () -> ReplicaLogEvent) {
        BackgroundPool.member.submit { [self] in logEvent(make()) }
    }

    func spaceBudget(diskOf path: String) -> SpaceBudget { SpaceBudget(diskOf: path) }
    func releaseMemory() { Allocator.returnFreePages() }

    func write(_ changes: [LogChange], to log: LogStore) throws(StorageError) {
        let start = monotonic
        try log.write(changes)
        WritePacer.rule.withLockedValue { $0.recordCommit(from: start, to: monotonic) }
    }

    func apply(_ entry: LogEntry, to machine: StateMachine) throws(StorageError) -> AppliedOutcome {
        try machine.apply(entry)
    }
    func write(_ buffer: WriteBuffer, to store: StateWriter) throws(StorageError) -> StateHash {
        try store.write(buffer)
    }
}
