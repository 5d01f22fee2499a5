import Codec
import Raft
import ReplicaCore
import Storage
import V2Store

/// One process of a member, structured like the real server: `ReplicaMachine` on its event loop, and the log, apply and flush
/// threads with their queues. Each thread runs in steps of simulated duration. The stores and the state machine are the real
/// ones, on a simulated disk.
final class SimulatedMember {
    let process: MemberProcess
    let directory: DataDirectory
    unowned let world: World
    private let host: SimulatedHost
    var random: SimulatedRandom
    private(set) var machine: ReplicaMachine
    /// Cached after each step, because every access to `machine` would copy all of it.
    private(set) var role = RaftCore.Role.follower
    private(set) var term: Term
    private var wakeUp: UInt64?

    // The stores.
    let log: LogStore
    var stateWriter: StateWriter
    var stateReader: StateReader
    var stateMachine: StateMachine
    var logReader: LogReader

    // The log thread.
    var logQueue: [LogWork] = []
    /// The work that was taken from the queue and whose simulated time is running.
    var logBatch: [LogWork] = []
    var isLogBatchWritten = false
    var isLogBusy = false
    /// The term of each entry on disk after `terms.start`.
    var terms: (start: Index, list: [Term])

    /// The disk state that the threads have detected and reported to the machine.
    var isLogFull = false
    var isStateDatabaseFull = false
    var space = DiskSpace.free

    // The apply thread.
    var applyTarget: Index
    var isApplying = false
    /// Recently written entries. Older ones are read from the log.
    var recent: [Index: LogEntry] = [:]

    // The flush thread.
    var buffer: WriteBuffer?
    var isFlushScheduled = false
    var wantsCheckpoint = false

    // Snapshots.
    var snapshotNumber = 0
    /// Verified snapshots that were offered to the machine, in arrival order.
    var offers: [(path: String, manifest: SnapshotManifest)] = []

    /// See `FaultKind.longReader`.
    var outsideReader: ReadTransaction?

    var wakeScheduled: UInt64?
    private var spuriousWakes = 0
    var committedSeen: Index = 0
    private var dispatched: Index = 0
    var pausedUntil: UInt64 = 0

    enum LogWork {
        case persist(PersistRequest)
        case compact(Index)
        case install(LogPosition)
    }

    var id: MemberID { process.member }

    init(
        _ process: MemberProcess, _ stores: OpenedMember, machine: ReplicaMachine, world: World, random: SimulatedRandom
    ) throws(StorageError) {
        self.process = process
        self.world = world
        host = world.hosts[world.hostIndex(of: process.member)]
        self.random = random
        self.machine = machine
        term = machine.core.term
        directory = stores.directory
        log = stores.log
        stateWriter = stores.stateWriter
        stateReader = stores.stateReader
        stateMachine = stores.stateMachine
        logReader = try LogReader(stores.directory.log)
        stateMachine.wantsPrevious = self.random.happens(50)
        applyTarget = stores.stateMachine.applied.index
        terms = (stores.log.compactionPoint.position.index, [])
        for index in stores.termRuns.compacted.index.value..<stores.termRuns.last.index.value {
            terms.list.append(stores.termRuns.term(at: Index(index + 1)) ?? 0)
        }
    }

    /// This host's clock in milliseconds, which has its own origin and speed.
    var milliseconds: UInt64 { host.milliseconds(at: world.now) }

    // MARK: The event loop

    /// Passes one event to the machine and executes its effects.
    func handle(_ event: ReplicaEvent) throws(StorageError) {
        var effects = ReplicaEffects()
        stepMachine(&machine, event, into: &effects)
        for request in effects.persist { logQueue.append(.persist(request)) }
        if let position = effects.installSnapshot { logQueue.append(.install(position)) }
        if let target = effects.compactLog { logQueue.append(.compact(target)) }
        try startLog()
        for message in effects.send { world.send(message, from: self) }
        for message in effects.fetch { try fetch(message) }
        if let index = effects.committed {
            checkDispatch(upTo: index)
            apply(upTo: index)
        }
        for (number, index) in effects.readsReleased { world.release(read: number, at: index, on: self) }
        for number in effects.readsFailed { world.fail(read: number, on: self) }
        for finding in effects.findings { check(finding) }
        if let rejected = effects.rejectedAppend { world.checks.report("appends", "\(id) rejects entry \(rejected.index)") }
        for request in effects.rejected { world.reject(request, on: self) }
        for peer in effects.sendSnapshot {
            world.schedule(after: random.within(1_000...50_000), .makeSnapshot(process, to: peer))
        }
        if let position = effects.dropSnapshot { drop(offer: position) }
        if effects.makeStateDurable {
            wantsCheckpoint = true
            scheduleFlush(after: 1_000)
        }
        scheduleWake()
    }

    /// Takes the machine as `inout`, so that it can be inspected without a copy.
    private func stepMachine(_ machine: inout ReplicaMachine, _ event: ReplicaEvent, into effects: inout ReplicaEffects) {
        machine.handle(event, at: milliseconds, into: &effects)
        (role, term, wakeUp) = (machine.core.role, machine.core.term, machine.wakeUp)
        observe(&machine, effects.logEvents)
    }

    private func scheduleWake() {
        guard let due = wakeUp else { return }
        if let scheduled = wakeScheduled, scheduled <= due { return }
        wakeScheduled = due
        world.schedule(at: world.time(of: id, atMilliseconds: due), .wake(process, due: due))
    }

    func wake(due: UInt64) throws(StorageError) {
        guard wakeScheduled == due else { return }
        wakeScheduled = nil
        guard let next = wakeUp, next <= milliseconds else { return scheduleWake() }
        try handle(.tick)
        // After a time event, the machine must not request a wake-up for the same time again: the real runtime would spin.
        spuriousWakes = (wakeUp ?? .max) <= milliseconds ? spuriousWakes + 1 : 0
        if spuriousWakes > 10 {
            world.checks.report("wake-ups", "\(id) requests a wake-up at \(next), but the time is already \(milliseconds)")
        }
    }

    /// Reports the machine's state to the checkers after each step.
    private func observe(_ machine: inout ReplicaMachine, _ notices: [CoreLogEvent]) {
        for notice in notices {
            if case .becameLeader(let term) = notice {
                let core = machine.core
                world.count("elections")
                world.checks.led(id, in: term, compacted: core.log.compacted.index) { core.term(at: $0) }
            }
        }
        let (applied, committed, durable) = (machine.core.applied, machine.core.committed, machine.core.durable)
        if committed > committedSeen {
            committedSeen = committed
            if let term = machine.core.term(at: committed) {
                world.checks.committed(LogPosition(index: committed, term: term), seenIn: self.term)
            }
        }
        if committed > durable || applied > committed {
            world.checks.report("applied <= committed <= durable", "\(id): \(applied), \(committed), \(durable)")
        }
    }

    // MARK: The log thread

    func startLog() throws(StorageError) {
        guard !isLogBusy, !logQueue.isEmpty else { return }
        isLogBusy = true
        isLogBatchWritten = false
        // Take all queued work up to the first item that is not a write.
        let count = logQueue.firstIndex { if case .persist = $0 { false } else { true } } ?? logQueue.count
        logBatch = Array(logQueue.prefix(max(count, 1)))
        logQueue.removeFirst(logBatch.count)
        world.schedule(after: world.fsyncTime(of: id, &random), .logStep(process))
        // The transaction may commit at the start of its interval: a crash then leaves it durable but unacknowledged.
        if random.happens(30) { do { try writeBatch() } catch .diskFull {} catch { throw error } }
    }

    /// Writes the batch in one transaction.
    func writeBatch() throws(StorageError) {
        var changes: [LogChange] = []
        for case .persist(let request) in logBatch {
            changes.append(LogChange(hardState: request.hardState, truncateFrom: request.truncateFrom, entries: request.entries))
        }
        guard !changes.isEmpty, !isLogBatchWritten else { return }
        log.advanceCommitIndex(machine.core.committed)
        try log.write(changes)
        isLogBatchWritten = true
        for change in changes { recordWrite(change) }
    }

    private func recordWrite(_ change: LogChange) {
        if let first = change.truncateFrom {
            while !terms.list.isEmpty, terms.start.value + UInt64(terms.list.count) >= first.value {
                recent[Index(terms.start.value + UInt64(terms.list.count))] = nil
                terms.list.removeLast()
            }
        }
        for entry in change.entries {
            world.checks.wrote(entry, after: terms.list.last ?? log.compactionPoint.position.term, by: id)
            terms.list.append(entry.term)
            recent[entry.index] = entry
        }
    }

    func logStep() throws(StorageError) {
        do { try writeBatch() } catch .diskFull {
            // The real log thread also retries until there is space.
            try reclaimLogSpace()
            try updateDiskState(isLogFull: true)
            return world.schedule(after: 250_000, .logStep(process))
        } catch { throw error }
        try updateDiskState(isLogFull: false)
        let batch = logBatch
        logBatch = []
        for work in batch {
            switch work {
            case .persist(let request): try persisted(request)
            case .compact(let target): try compact(target)
            case .install(let position): try install(position)
            }
        }
        do { try log.checkpointIfDue() } catch .diskFull {} catch { throw error }
        if random.happens(1) { try reclaimLogSpace() }
        isLogBusy = false
        try startLog()
    }

    /// Sizes the files by the free space and reclaims space, as the real runtime does. A disk that is not full gets a random
    /// amount of free space, so that short runs see small budgets too.
    private func reclaimLogSpace() throws(StorageError) {
        let mebibytes: Int = random.pick([1, 16, 100_000, 100_000])
        let free = FileOperations.freeBytes(directory.log) ?? mebibytes << 20
        log.budget = SpaceBudget(freeBytes: free)
        try stateWriter.setBudget(log.budget)
        if try log.hasSpaceToReclaim(maxFreePageBytes: 0) { world.count("log space reclaimed") }
        try log.reclaimSpace(maxFreePageBytes: 0)
        try handle(.logBytesAllowed(log.budget.logBytes))
    }

    /// Whether that entry is in this member's log on disk, or has been compacted away.
    func holds(_ position: LogPosition) -> Bool {
        guard position.index > terms.start else { return world.checks.term(at: position.index) ?? position.term == position.term }
        let offset = position.index.value - terms.start.value
        return offset <= terms.list.count && terms.list[Int(offset) - 1] == position.term
    }

    private func persisted(_ request: PersistRequest) throws(StorageError) {
        for message in request.sendAfter {
            check(message)
            world.send(message, from: self)
        }
        if !request.entries.isEmpty { try handle(.logGrew(bytes: request.entries.reduce(0) { $0 + $1.payload.size })) }
        try handle(.persisted(request.ticket))
    }

    /// Checks that a message sent after a write is backed by the state on disk.
    private func check(_ message: PeerMessage) {
        guard case .raft(let message, _) = message else { return }
        switch message.body {
        case .voteReply(granted: true):
            let isDurable =
                log.hardState.term > message.term || (log.hardState.term == message.term && log.hardState.vote == message.to)
            if !isDurable {
                world.checks.report("durability", "\(id) grants a vote in term \(message.term) that is not on its disk")
            }
            world.checks.voted(id, for: message.to, in: message.term)
        case .vote:
            let isDurable = log.hardState.term > message.term || (log.hardState.term == message.term && log.hardState.vote == id)
            if !isDurable {
                world.checks.report("durability", "\(id) campaigns in term \(message.term) without its vote on its disk")
            }
            world.checks.voted(id, for: id, in: message.term)
        case .appendAccepted(let matched):
            if matched > log.tail.position.index, log.hardState.term == message.term {
                world.checks.report(
                    "durability", "\(id) acknowledges entry \(matched), its disk ends at \(log.tail.position.index)")
            }
        default: break
        }
    }

    private func compact(_ target: Index) throws(StorageError) {
        guard target <= stateWriter.durable.index else {
            return world.checks.report(
                "log compaction",
                "\(id) was asked to compact up to \(target), but its state is durable only up to \(stateWriter.durable.index)")
        }
        do { while try !log.compactStep(upTo: target) {} } catch .diskFull {} catch { throw error }
        let start = log.compactionPoint.position.index
        terms.list.removeFirst(Int(start.value - terms.start.value))
        terms.start = start
        world.count("log compactions")
        try handle(.logCompacted(log.compactionPoint.position))
    }

    // MARK: The apply thread

    func apply(upTo index: Index) {
        applyTarget = max(applyTarget, index)
        guard !isApplying, stateMachine.applied.index < applyTarget else { return }
        isApplying = true
        world.schedule(after: world.applyTime(&random), .applyStep(process))
    }

    func applyStep() throws(StorageError) {
        isApplying = false
        guard stateMachine.applied.index < applyTarget else { return }
        if applyTarget > log.tail.position.index {
            world.checks.report(
                "applied <= durable",
                "\(id) was asked to apply \(applyTarget), but its log is durable only up to \(log.tail.position.index)")
            return
        }
        try stateReader.beginRead()
        var requests: [UInt64] = []
        var members: [Member]?
        for entry in try entriesToApply() {
            let outcome = try applyOrDiverge(entry)
            if entry.payload.request != 0 { requests.append(entry.payload.request) }
            if case .membership = outcome { members = stateMachine.members }
            world.checks.applied(entry, hash: stateMachine.state.hash, by: id)
            world.applied(entry, outcome, on: self)
        }
        try stateReader.endRead()
        scheduleFlush(after: 200_000)
        try handle(.applied(stateMachine.applied, requests: requests, members: members))
        world.finishReads(on: self)
        apply(upTo: applyTarget)
    }

    /// Checks that the newly committed entries in the machine's memory match those on disk, because the real runtime applies them
    /// from memory.
    private func checkDispatch(upTo index: Index) {
        defer { dispatched = index }
        for entry in machine.entries(after: dispatched, upTo: index) ?? [] {
            guard let written = recent[entry.index], written != entry else { continue }
            world.checks.report("dispatch", "entry \(entry.index) of \(id) differs between memory and disk")
        }
    }

    private func entriesToApply() throws(StorageError) -> [LogEntry] {
        var entries: [LogEntry] = []
        var index = stateMachine.applied.index.next
        while index <= applyTarget, entries.count < 200 {
            guard let entry = recent.removeValue(forKey: index) else { break }
            entries.append(entry)
            index = index.next
        }
        if !entries.isEmpty { return entries }
        let missing = min(200, Int(applyTarget.value - stateMachine.applied.index.value))
        return try log.entries(after: stateMachine.applied.index, limit: missing)
    }
}
