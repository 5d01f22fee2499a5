import Archiving
import Codec
import HistoryStore
import Raft
import StateStore
import StateTransfer
import StorageFiles
import V2Store
import Workers

/// The history thread, with the real `Archiver`. Its long work runs in later steps, so that other events come in
/// between.
final class SimulatedArchiver {
    /// The volume of the archive that all members share.
    static let volume = "/sim/archive"

    /// Receives the archiver's requests during a step.
    private final class Outbox {
        var work: [ArchiverWork] = []
        /// Sees each event at once, because retention may remove a segment in the step that closed it.
        weak var observer: SimulatedArchiver?
    }

    let writer: HistoryWriter
    private let archiver: Archiver
    private let loop: SimulatedLoop
    private let outbox = Outbox()
    private var pending: [ArchiverWork] = []
    private var flushes = 0
    /// The files that an `etcliteutl prune` on this host has chosen, and has yet to remove.
    private var pruning: ArchivePruning?
    /// An error that the archiver has met in the state database. It ends the process, as it does in the server.
    private var corruption: StorageError?

    var mailbox: ArchiveMailbox { archiver.mailbox }
    private var world: World { loop.world }

    init(_ settings: HistorySettings, _ stores: OpenedStores, on loop: SimulatedLoop) {
        self.loop = loop
        writer = HistoryWriter(directory: stores.directory.history, identity: stores.log.identity)
        var host = ArchiverHost(
            start: { [outbox] in outbox.work.append($0) }, runCommand: { _, _, _ in },
            report: { [outbox] in outbox.observer?.observe($0) })
        loop.world.archive.connect(&host)
        archiver = Archiver(
            stores.directory, settings, writer: writer, logEnd: stores.log.tail.position.index, lock: StateFileLock(),
            host: host)
        outbox.observer = self
    }

    func attach(_ machine: StateMachine, _ store: StateWriter) {
        machine.isRecording = true
        store.history = writer
    }

    // MARK: Recording

    /// Flushes a buffer, and checks that it is recorded unless a fault prevents that.
    func write(_ buffer: WriteBuffer, to store: StateWriter) throws(StorageError) -> StateHash {
        flushes += 1
        let isSkipped = world.settings.plantedBug == .unrecordedFlushes && flushes % 10 == 0
        if isSkipped { store.history = nil }
        defer {
            if isSkipped { store.history = writer }
            if let (end, error) = writer.progress.unrecorded { checkInterruption(upTo: end, error) }
        }
        let removedHash = try store.write(buffer)
        // The history has absorbed an injected failure, so it excuses no later one.
        if !writer.progress.isInterrupted { _ = world.disk.hasFailed(loop.host.volume) }
        return removedHash
    }

    private func checkInterruption(upTo index: UInt64, _ error: StorageError) {
        guard loop.host.history.gapEnds.insert(index).inserted else { return }
        world.count("flushes not recorded")
        let wasFull = loop.host.history.wasFull && error.writeStall == .diskFull
        // Recording reads the previous values, and so may be the first to meet a flipped bit.
        let isFlipped = loop.host.isSuspect && error.isCorruption
        if !wasFull, !isFlipped, !world.disk.hasUnreportedFault(loop.host.volume) {
            world.checks.report("no history gap", "\(loop.id): \(error)")
        }
    }

    // MARK: Steps

    /// Runs a step, and schedules the next one and the new work.
    func run() throws(StorageError) {
        try step(skipping: 0)
        for _ in takeWork() {
            loop.run(after: loop.random.skewed(1_000...3_000_000)) { (member) throws(StorageError) in
                try member.archiver?.runWork()
            }
        }
        loop.run(after: world.isQuiet ? 30_000_000 : loop.random.within(250_000...1_000_000)) {
            (member) throws(StorageError) in
            try member.archiver?.run()
        }
    }

    /// Closes and archives everything at the end of a run. Time jumps past each back-off.
    func drain() throws(StorageError) {
        writer.endSegment()
        var rounds: Int64 = 0
        var idleRounds: Int = 0
        // An audit is due in each round, and a delivery may have to wait for two of them.
        while idleRounds < 4 {
            while !pending.isEmpty { try runWork() }
            rounds += 1
            try step(skipping: rounds * 601 * HistorySettings.second)
            idleRounds = takeWork().allSatisfy { $0.kind == .audit } ? idleRounds + 1 : 0
            guard rounds < 1000 else {
                return world.checks.report("restorable archive", "the archiver of \(loop.id) never finishes")
            }
        }
    }

    private func takeWork() -> [ArchiverWork] {
        defer { outbox.work = [] }
        pending += outbox.work
        return outbox.work
    }

    private func step(skipping nanoseconds: Int64) throws(StorageError) {
        archiver.step(at: ArchiverTime(monotonic: loop.monotonic + nanoseconds, wall: loop.systemTime))
        try endIfPowerWasLost()
        if let corruption { throw corruption }
    }

    /// Runs any of the pending work, and at times a step of an operator's pruning.
    private func runWork() throws(StorageError) {
        guard !pending.isEmpty else { return }
        let work = pending.remove(at: loop.random.below(pending.count))
        try perform(work.kind, work.run)
        if archiveRetention > 0, loop.random.happens(pruning == nil ? 20 : 50) { try perform(.prune, pruneByCommand) }
    }

    private var archiveRetention: Int64 { world.settings.history?.archiveRetention ?? 0 }
    private var timeline: Timeline { Timeline(cluster: World.cluster, number: writer.progress.timeline) }

    /// Chooses files in one call and removes them in the next, so that writers and other pruners come in between.
    private func pruneByCommand() {
        do throws(StorageError) {
            if let chosen = pruning.take() {
                try chosen.removeFiles(from: ArchiveSource(world.archive.bucket))
                return world.count("archives pruned by command")
            }
            let retention = world.settings.plantedBug == .eagerPruning ? 0 : archiveRetention
            let chosen = try ArchivePruning(world.archive.open(timeline), retention: retention, now: loop.systemTime)
            if !chosen.files.isEmpty { pruning = chosen }
        } catch {
            world.traceEvent("\(loop.id): etcliteutl prune: \(error)")
            world.count("pruning failures")
        }
    }

    /// The archive's host may lose power during the work or after it, or be full, and a bucket's requests may
    /// fail. A restore spans each removal.
    private func perform(_ kind: ArchiverWork.Kind, _ work: () -> Void) throws(StorageError) {
        let disk = world.disk
        let restore = kind == .prune ? beginRestore() : nil
        let directory = world.archive.directory(of: timeline)
        let names = restore == nil ? [] : FileOperations.names(in: directory)
        defer {
            if let restore, FileOperations.names(in: directory) != names {
                world.count("restores beside pruning")
                world.checks.check { () throws(Violation) in try world.checks.history.finish(restore) }
            }
        }
        let hasFaults = !world.isCalm && !world.settings.faults.isEmpty
        if hasFaults, kind != .base, loop.random.happens(10) {
            disk.crash(Self.volume, afterCalls: loop.random.within(1...2), seed: loop.random.next())
        }
        disk.setFull(Self.volume, hasFaults && loop.random.happens(5))
        world.archive.bucket?.failurePercent = hasFaults ? 15 : 0
        work()
        world.archive.bucket?.failurePercent = 0
        disk.setFull(Self.volume, false)
        disk.crash(Self.volume, afterCalls: 0, seed: 0)
        if hasFaults, loop.random.happens(10) { disk.crash(Self.volume, seed: loop.random.next()) }
        try endIfPowerWasLost()
    }

    private func beginRestore() -> HistorySafety.Restore? {
        var restore: HistorySafety.Restore?
        world.checks.check { () throws(Violation) in
            restore = try world.checks.history.beginRestore(
                of: timeline, from: world.archive, retention: archiveRetention)
        }
        return restore
    }

    /// The archiver handles every error itself, but no process survives a power loss.
    private func endIfPowerWasLost() throws(StorageError) {
        _ = world.disk.hasFailed(loop.host.volume)
        if world.disk.hasUnreportedFault(loop.host.volume) { throw .failed("power loss in the archiver") }
    }

    private func observe(_ event: ArchiverEvent) {
        let host = loop.host
        if let text = event.text { world.traceEvent("\(loop.id): \(text)") }
        corruption = corruption ?? event.corruption
        switch event {
        case .segmentClosed(let file):
            world.count("segments closed")
            world.checks.check { () throws(Violation) in
                try world.checks.history.closed(file, in: writer.directory, by: &host.history)
            }
        case .archivedByPeer: world.count("segments archived by a peer")
        case .baseMade: world.count("base snapshots")
        case .shippingFailed: world.count("archiving failures")
        case .pruned: world.count("archives pruned")
        case .pruningFailed: world.count("pruning failures")
        case .droppedUnarchived:
            world.count("segments dropped unarchived")
            host.history.hasLostSegments = true
        case .progressNotStored: host.history.hasLostProgress = true
        case .archiveGap(_, let first, let last):
            world.count("archive gaps")
            if !host.history.gapEnds.contains(last), !host.history.hasLostSegments, !host.history.hasLostProgress {
                world.checks.report("no history gap", "\(loop.id) has not archived the entries \(first) to \(last)")
            }
        case .setAside(let path, let reason):
            if !host.isSuspect { world.checks.report("history files", "\(path): \(reason)") }
        default: break
        }
    }
}

extension World {
    /// Lets the running members archive everything, then checks their histories and the archive.
    func checkArchive() {
        var archived: [(history: HistorySafety.Host, index: UInt64)] = []
        for member in runningMembers {
            guard let archiver = member.archiver else { return }
            disk.fail(member.loop.host.volume, .write, afterCalls: 0)
            step(member.process) { (_) throws(StorageError) in try archiver.drain() }
            // Its last base snapshot may have been the first to read a flipped bit.
            guard running(member.process) != nil else { continue }
            let history = member.loop.host.history
            let progress = archiver.writer.progress
            checks.check { () throws(Violation) in
                try checks.history.checkGaps(of: history, member.id, upTo: progress.state.index)
            }
            if progress.timeline != Timeline.unassigned { archived.append((history, progress.state.index)) }
        }
        guard let number = runningMembers.compactMap({ $0.archiver?.writer.progress.timeline }).max(), !archived.isEmpty
        else {
            return
        }
        checks.check { () throws(Violation) in
            try checks.history.checkArchive(
                archive, Timeline(cluster: World.cluster, number: number), hosts: archived,
                retention: settings.history?.archiveRetention ?? 0,
                scratch: "/sim/replay/tree.db")
        }
        count("archives replayed")
    }
}
