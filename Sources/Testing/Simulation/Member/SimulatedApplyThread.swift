import Auth
import Codec
import MVCC
import Raft
import ReplicaCore
import StateStore
import StorageFiles
import V2Store

/// The apply thread. Each step runs the work that was queued when it began. Its limits are small and random, so that short runs
/// see backlogs, split batches and history in many chunks.
final class SimulatedApplyThread: StateQueue {
    private let loop: SimulatedLoop
    private let logThread: SimulatedLogThread
    private let flushThread: SimulatedFlushThread
    let readPool: SimulatedReadPool
    private var queue: [MemberStep] = []
    private var queuedEntries = 0
    private var digestRequests = 0
    private var unflushedDeletions: [(index: Index, hash: StateHash)] = []

    private var world: World { loop.world }

    init(_ loop: SimulatedLoop, _ logThread: SimulatedLogThread, _ flushThread: SimulatedFlushThread) {
        self.loop = loop
        self.logThread = logThread
        self.flushThread = flushThread
        readPool = SimulatedReadPool(loop)
    }

    private func submit(_ work: @escaping MemberStep) {
        if world.settings.plantedBug == .stalledApply, world.now > 3_000_000 { return }
        queue.append(work)
        guard queue.count == 1 else { return }
        loop.run(after: world.applyTime(&loop.random)) { [self] (member) throws(StorageError) in
            let taken = queue
            queue = []
            for work in taken { try work(member) }
            try member.stateReader.endRead()
        }
    }

    /// Queues work that reads the state and has one result.
    private func submitRead(_ work: @escaping (StateMachine) throws(StorageError) -> LoopMessage) {
        submit { [loop] (member) throws(StorageError) in
            try member.stateReader.beginRead()
            loop.post(try work(member.stateMachine))
        }
    }

    /// Drops the work of a process that has ended, which refers to this object.
    func stop() { queue = [] }

    // MARK: Entries

    var isBacklogged: Bool { queuedEntries > 64 }
    var pendingBytesAllowed: Int { .max }
    var storeBytes: (total: UInt64, inUse: UInt64) { (0, 0) }

    func allowFlush(upTo index: Index) { flushThread.allowFlush(upTo: index) }
    /// This thread never waits for a flush.
    func setFlushStall(_ reason: Unavailable?) {}
    func sampleStateDisk() -> DiskSample { DiskSample(isBlocked: flushThread.isBlocked) }

    func apply(_ entries: [LogEntry]) {
        logThread.checkDispatch(entries)
        queuedEntries += entries.count
        submit { [self] (member) throws(StorageError) in try apply(entries, on: member) }
    }

    private func apply(_ entries: [LogEntry], on member: SimulatedMember) throws(StorageError) {
        let machine = member.stateMachine
        try member.stateReader.beginRead()
        var batch = AppliedBatchBuilder(capacity: entries.count)
        for entry in entries {
            if batch.count > 0, loop.random.happens(10) { loop.post(.applied(batch.takeBatch(of: machine, nanoseconds: 0))) }
            // Members disagree about which deletions are large.
            let large = Int((entry.index.value &+ loop.id.value) % 4)
            machine.largeDeletionLimit = large == 0 ? nil : LargeDeletionLimit(RangeLimit(keys: large))
            let outcome = try applyOrDiverge(entry, to: machine)
            if !machine.largeDeletions.isEmpty { world.count("large deletions") }
            if let reference = loop.host.reference {
                reference.apply(entry, for: member)
            } else {
                world.applied(entry, outcome, to: machine, on: member)
                let hash = exactHash(of: machine, after: entry, outcome)
                world.checks.applied(entry, hash: hash, by: loop.id)
                if machine.isRecording { world.checks.history.applied(entry, outcome, hash: hash) }
            }
            batch.add(entry, world.settings.plantedBug?.distort(outcome) ?? outcome, of: machine)
        }
        queuedEntries -= entries.count
        loop.post(.applied(batch.takeBatch(of: machine, nanoseconds: 0)))
        flushThread.schedule(after: 200_000)
    }

    /// The state hash without the keys of large deletions that are not flushed, which it takes from the model.
    private func exactHash(of machine: StateMachine, after entry: LogEntry, _ outcome: AppliedOutcome) -> StateHash {
        unflushedDeletions.removeAll { $0.index <= machine.flushed.index }
        if !machine.largeDeletions.isEmpty {
            unflushedDeletions.append((entry.index, world.checks.revisions.hashOfOmittedDeletions(at: entry.index, outcome)))
        }
        var hash = machine.state.hash
        for deletion in unflushedDeletions { hash.subtract(deletion.hash) }
        return hash
    }

    /// Applies an entry. The diverging host grants a lease instead of applying the first leader's empty entry, which only the
    /// state comparison can detect.
    private func applyOrDiverge(_ entry: LogEntry, to machine: StateMachine) throws(StorageError) -> AppliedOutcome {
        guard entry.payload.kind == EntryKind.empty.rawValue, entry.index.value == UInt64(world.settings.members + 1),
            world.settings.divergingHost == world.hostIndex(of: loop.id)
        else { return try machine.apply(entry) }
        var planted = entry
        planted.payload = MVCCCodec.encode(.grant(lease: 99, seconds: 60), time: 0, client: [], request: 0)
        _ = try machine.apply(planted)
        return .nothing
    }

    /// Continues from the staged snapshot. The log has already been reset to it.
    func install(_ position: LogPosition) {
        submit { [self] (member) throws(StorageError) in
            try member.stateReader.endRead()
            flushThread.discardBuffer()
            readPool.discardCounts()
            try member.swapState()
            try member.log.finishInstall()
            let machine = member.stateMachine
            loop.host.reference = nil
            world.count("snapshots installed")
            world.checks.installed(position, hash: machine.state.hash, by: loop.id)
            loop.post(.installed(AppliedState(machine)))
        }
    }

    // MARK: Reads

    func read(_ request: V2Read) -> any Cancellable {
        submitRead { (machine) throws(StorageError) in
            let outcome: ReadResult.Outcome
            switch try machine.tree.get(request.path, recursive: request.isRecursive) {
            case .success(let found): outcome = .found(found)
            case .failure(let error): outcome = .rejected(error)
            }
            return .read(number: request.number, ReadResult(outcome, index: machine.tree.index))
        }
        return SimulatedLoop.Handle()
    }

    func readLeaseKeys(_ query: LeaseKeyQuery) {
        submitRead { (machine) throws(StorageError) in .leaseKeys(query, try machine.keys(for: query)) }
    }

    func findExpirySlice(upTo time: Int64) {
        submitRead { (machine) throws(StorageError) in .expirySlice(try machine.tree.table.endOfExpiryBatch(5, upTo: time)) }
    }

    // MARK: Watches

    func watch(_ lookup: V2WatchLookup) -> any Cancellable {
        submitRead { (machine) throws(StorageError) in
            machine.watched.add(lookup.path)
            var found = EventLookup.nothing
            if lookup.since > 0 {
                found = try machine.searchEvents(of: lookup.path, recursive: lookup.isRecursive, since: lookup.since)
            }
            return .watch(lookup.token, lookup.path, found, index: machine.tree.index)
        }
        return SimulatedLoop.Handle()
    }

    func unwatch(_ path: TreePath) { submit { $0.stateMachine.watched.remove(path) } }

    func readRevisions(_ query: CatchUpQuery) {
        let (maxChanges, maxBytes) = (1 + loop.random.below(50), 1 + loop.random.below(5000))
        let pieceLimit = RangeLimit(keys: 1 + maxChanges % 4)
        let bug = world.settings.plantedBug
        func post(_ found: RevisionChunk) {
            let (events, next) = bug?.distort(history: found.events, next: found.next) ?? (found.events, found.next)
            loop.post(.changes(query, events, next: next, rest: found.rest))
        }
        submit { [readPool] (member) throws(StorageError) in
            let machine = member.stateMachine
            guard machine.isRevisionStored(from: query.from, cursor: query.cursor) else {
                return post(
                    try machine.catchUp(
                        from: query.from, cursor: query.cursor, in: query.ranges, wantsPrevious: query.wantsPrevious,
                        maxChanges: maxChanges, maxBytes: maxBytes, pieceLimit: pieceLimit, compacted: query.compacted))
            }
            if query.wantsPrevious { machine.wantsPrevious = true }
            let history = machine.detachCatchUp(
                from: query.from, cursor: query.cursor, in: query.ranges, wantsPrevious: query.wantsPrevious,
                maxChanges: maxChanges, maxBytes: maxBytes, pieceLimit: pieceLimit, compacted: query.compacted)
            readPool.run { (file) throws(StorageError) in post(try history.run(on: file)) }
        }
    }

    func stopLoadingPrevious() { submit { $0.stateMachine.wantsPrevious = false } }

    // MARK: Maintenance

    /// Skips requests to keep long runs fast: members compare their states twice a second, and every 4 s in a quiet period.
    func computeDigests() {
        digestRequests += 1
        guard digestRequests % (world.isQuiet && !world.isCalm ? 16 : 2) == 0 else { return }
        submit { [loop] in loop.post(.digests($0.stateMachine.digests())) }
    }

    func free(_ value: any Sendable) {}
    func flushState() { submit { [flushThread] in flushThread.requestFlush(upTo: $0.stateMachine.applied.index) } }
    func makeDurable(upTo index: Index) { flushThread.requestCheckpoint() }
    /// A hold may always come too late, so the watchers must be correct without it.
    func holdRevision(_ revision: Int64) {}
    func releaseRevision(_ revision: Int64) {}
    /// The flush thread vacuums at random.
    func vacuum(awaitsCompaction: Bool, completion: @escaping (Unavailable?) -> Void) { loop.execute { completion(nil) } }
}
