import Codec
import Raft
import RaftLog
import ReplicaCore
import Replication
import StateTransfer
import StorageFiles

/// The log thread and the fetch thread. A batch of writes takes the time of one fsync.
final class SimulatedLogThread: LogQueue {
    private enum Work {
        case persist(PersistRequest)
        case read(after: Index, upTo: Index)
        case compact(Index)
        case install(path: String)
    }

    private let loop: SimulatedLoop
    private let files: SimulatedFiles
    private var queue: [Work] = []
    /// The work that was taken from the queue and whose simulated time is running.
    private var batch: [Work] = []
    private var isBatchWritten = false
    private var committed: Index = 0
    /// The term of each entry on disk after `terms.start`.
    private var terms: (start: Index, list: [Term])
    /// The entries that are written and not yet dispatched.
    private var recent: [Index: LogEntry] = [:]
    private(set) var isDiskFull = false
    /// The entries that are dispatched and not yet written.
    private var ahead: [Index: LogEntry] = [:]
    /// The simulated times at which the batch began and the disk was last sampled, and the duration of the last batch.
    private var batchStart: UInt64 = 0
    private var lastSample: UInt64 = 0
    private var lastDuration: UInt64 = 0

    private var world: World { loop.world }
    private var last: Index { Index(terms.start.value + UInt64(terms.list.count)) }

    init(_ loop: SimulatedLoop, _ runs: TermRuns, _ files: SimulatedFiles) {
        self.loop = loop
        self.files = files
        let indexes = runs.compacted.index.value..<runs.last.index.value
        terms = (runs.compacted.index, indexes.map { runs.term(at: Index($0 + 1)) ?? 0 })
    }

    // MARK: Requests

    func persist(_ request: PersistRequest) { submit(.persist(request)) }
    func read(after: Index, upTo: Index) { submit(.read(after: after, upTo: upTo)) }
    func recordCommitIndex(_ index: Index) { committed = index }
    func compact(upTo index: Index) { submit(.compact(index)) }
    func install(_ snapshot: SnapshotCopy) { submit(.install(path: snapshot.path)) }

    func sampleLogDisk() -> DiskSample {
        defer { lastSample = world.now }
        let isBlocked = !batch.isEmpty && batchStart < lastSample && world.settings.plantedBug != .unnoticedHang
        return DiskSample(isBlocked: isBlocked, lastSyncNanoseconds: Int64(lastDuration) * 1000)
    }

    func fetch(_ message: Message) {
        guard case .append(_, let entries, _) = message.body else { return }
        loop.run(after: loop.random.skewed(50...5_000)) { [self] (member) throws(StorageError) in
            let payloads = try member.logReader.payloads(of: entries[...], bytes: 1 << 20)
            if payloads == nil { world.count("failed fetches") }
            loop.post(.fetched(message, payloads))
        }
    }

    private func submit(_ work: Work) {
        queue.append(work)
        // The other requests of this tick join the batch.
        if queue.count == 1 { loop.execute { [self] in startBatch() } }
    }

    // MARK: Steps

    private func startBatch() {
        guard batch.isEmpty, !queue.isEmpty else { return }
        isBatchWritten = false
        batchStart = world.now
        // Take all queued work up to the first item that is not a write.
        let count = queue.firstIndex { if case .persist = $0 { false } else { true } } ?? queue.count
        batch = Array(queue.prefix(max(count, 1)))
        queue.removeFirst(batch.count)
        // The transaction may commit at the start of its interval: a crash then leaves it durable but unacknowledged.
        if loop.random.happens(30) {
            loop.run(after: 0) { [self] (member) throws(StorageError) in try writeEarly(member.log) }
        }
        scheduleStep(after: world.fsyncTime(of: loop.id, &loop.random))
    }

    private func writeEarly(_ log: LogStore) throws(StorageError) {
        do { try writeBatch(log) } catch .diskFull {} catch { throw error }
    }

    private func scheduleStep(after microseconds: UInt64) {
        loop.run(after: microseconds) { [self] (member) throws(StorageError) in try step(member) }
    }

    private func step(_ member: SimulatedMember) throws(StorageError) {
        guard !loop.host.hungFiles.contains(.log) else { return scheduleStep(after: 100_000) }
        lastDuration = world.now - exchange(&batchStart, with: world.now)
        do { try writeBatch(member.log) } catch .diskFull {
            // The real log thread also retries until there is space.
            try reclaimSpace(member)
            report(isDiskFull: true)
            return scheduleStep(after: 250_000)
        } catch { throw error }
        report(isDiskFull: false)
        switch batch.last {
        case .persist(let request):
            var bytes = 0
            for case .persist(let request) in batch { bytes += request.entries.reduce(0) { $0 + $1.payload.size } }
            loop.post(.persisted(request.ticket, requests: batch.count, bytes: bytes))
        case .read(let index, let upTo):
            let limit = 1 + loop.random.below(Int(upTo.value - index.value))
            loop.post(.entriesRead(try member.log.entries(after: index, limit: limit)))
        case .compact(let target): try compact(target, member)
        case .install(let path): try beginInstall(path, member)
        case nil: break
        }
        batch = []
        do { try member.log.checkpointIfDue() } catch .diskFull {} catch { throw error }
        if loop.random.happens(1) { try reclaimSpace(member) }
        startBatch()
    }

    private func report(isDiskFull isFull: Bool) {
        if isFull != isDiskFull { loop.post(.writeStalled(.log, isFull ? .diskFull : nil)) }
        isDiskFull = isFull
    }

    /// Writes the batch in one transaction.
    private func writeBatch(_ log: LogStore) throws(StorageError) {
        var changes: [LogChange] = []
        for case .persist(let request) in batch {
            changes.append(LogChange(hardState: request.hardState, truncateFrom: request.truncateFrom, entries: request.entries))
        }
        guard !changes.isEmpty, !isBatchWritten else { return }
        log.advanceCommitIndex(committed)
        try log.write(changes)
        isBatchWritten = true
        for change in changes { recordWrite(change, after: log.compactionPoint.position.term) }
    }

    private func recordWrite(_ change: LogChange, after compactedTerm: Term) {
        if let first = change.truncateFrom {
            while !terms.list.isEmpty, last >= first {
                recent[last] = nil
                terms.list.removeLast()
            }
        }
        if change.entries.count > 1 { world.count("writes of several entries") }
        for entry in change.entries {
            world.checks.wrote(entry, after: terms.list.last ?? compactedTerm, by: loop.id)
            terms.list.append(entry.term)
            if ahead[entry.index] == entry { ahead[entry.index] = nil } else { recent[entry.index] = entry }
        }
    }

    /// Sizes the files by the free space and reclaims space, as the real runtime does. A disk that is not full gets a random
    /// amount of free space, so that short runs see small budgets too.
    private func reclaimSpace(_ member: SimulatedMember) throws(StorageError) {
        let mebibytes: Int = loop.random.pick([1, 16, 100_000, 100_000])
        let log = member.log
        log.budget = SpaceBudget(freeBytes: FileOperations.freeBytes(member.directory.log) ?? mebibytes << 20)
        try member.stateWriter.setBudget(log.budget)
        if try log.hasSpaceToReclaim(maxFreePageBytes: 0) { world.count("log space reclaimed") }
        try log.reclaimSpace(maxFreePageBytes: 0)
        loop.post(.logBytesAllowed(log.budget.logBytes))
    }

    private func compact(_ target: Index, _ member: SimulatedMember) throws(StorageError) {
        let (log, durable) = (member.log, member.stateWriter.durable.index)
        guard target <= durable else {
            return world.checks.report(
                "log compaction",
                "\(loop.id) was asked to compact up to \(target), but its state is durable only up to \(durable)")
        }
        do { while try !log.compactStep(upTo: target) {} } catch .diskFull {} catch { throw error }
        let start = log.compactionPoint.position
        guard start.index > terms.start else { return }
        terms.list.removeFirst(Int(start.index.value - terms.start.value))
        terms.start = start.index
        world.count("log compactions")
        loop.post(.logCompacted(start))
    }

    /// Resets the log. The apply thread swaps the state database after its earlier work.
    private func beginInstall(_ path: String, _ member: SimulatedMember) throws(StorageError) {
        guard let manifest = files.takeVerified(path) else {
            return world.checks.report("snapshots", "\(loop.id) was asked to install \(path), which it does not have")
        }
        try SnapshotInstall.stage(path, in: member.directory)
        try member.log.beginInstall(at: manifest.link, stateHash: manifest.stateHash)
        recent = [:]
        ahead = [:]
        terms = (manifest.applied.index, [])
        member.applyThread.install(manifest.applied)
    }

    // MARK: Checks

    /// Whether that entry is in this member's log on disk, or has been compacted away.
    func holds(_ position: LogPosition) -> Bool {
        guard position.index > terms.start else { return world.checks.term(at: position.index) ?? position.term == position.term }
        return position.index <= last && terms.list[Int(position.index.value - terms.start.value) - 1] == position.term
    }

    /// Checks that the log has all the entries up to `index`, as they were applied.
    func checkFlush(upTo index: Index) {
        guard let missing = ahead.keys.min(), missing <= index else { return }
        world.checks.report("flushed <= durable", "\(loop.id) flushes up to \(index), but its log lacks entry \(missing)")
    }

    /// Checks that the entries which the replica passes to the apply thread, usually from memory, are the ones on disk.
    func checkDispatch(_ entries: [LogEntry]) {
        for entry in entries {
            guard holds(entry.position) else {
                world.count("entries applied ahead of the log")
                ahead[entry.index] = entry
                continue
            }
            if let written = recent.removeValue(forKey: entry.index), written != entry {
                world.checks.report("dispatch", "entry \(entry.index) of \(loop.id) differs between memory and disk")
            }
        }
    }
}
