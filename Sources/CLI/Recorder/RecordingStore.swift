import Codec
import History
import HistoryStore
import MVCC
import NIOConcurrencyHelpers
import Raft
import RaftLog
import Recovery
import ReplicaCore
import ReplicaRuntime
import StateStore
import StateTransfer
import StorageFiles

/// The open databases and the archiver of a recording. Confined to one thread. After a `StorageError` it must be
/// closed.
///
/// Unlike a member, it applies an entry before it logs it, so that one whose result differs from etcd's never reaches
/// the disk. During a comparison, entries are logged without being committed or flushed, so that they can still be
/// discarded.
final class RecordingStore {
    private static let commitNanoseconds = HistorySettings.second / 5
    private static let checkpointNanoseconds = 60 * HistorySettings.second
    /// Under load, checkpoints come sooner, so that the log stays short.
    private static let busyCheckpointNanoseconds = 5 * HistorySettings.second
    /// A buffer of this size is worth a flush's syncs.
    private static let worthwhileChanges = 2048
    private static let worthwhileBytes = 4 << 20
    private static let sweepNanoseconds = HistorySettings.second / 10
    private static let maxBufferedChanges = 16_384
    private static let maxBufferedBytes = 8 << 20
    private static let largeDeletionKeys = Failpoint.limit("ETCLITE_LARGE_DELETION_KEYS", otherwise: 10_000)
    /// A smaller deletion is not worth a new listing and a backup, however small the history is.
    private static let minPreservedBytes = 1 << 20
    private static let rowOverheadBytes = 64
    /// With less, the history would get no space, whereas etcd can deliver the same changes later.
    private static let minFreeBytes = 64 << 20

    let excluded: ExcludedPrefixes
    /// The last revision in the log, which may be unconfirmed.
    private(set) var loggedRevision: Int64
    /// It must not be removed once `record` has been called, except by `confirm`.
    var comparison: BackgroundComparison?
    /// Whether the log had unconfirmed entries when it was opened. They are applied in memory.
    private var hasUnconfirmedTail: Bool
    private let directory: DataDirectory
    private let log: LogStore
    private let writer: StateWriter
    private let reader: StateReader
    private let machine: StateMachine
    private let archiver: ArchiveWorker
    private let corruption = NIOLockedValueBox<StorageError?>(nil)
    /// Applied, but not logged yet.
    private var pending: [LogEntry] = []
    private var pendingRevision: Int64?
    /// The space that the next flush needs in the history for deleted values.
    private var bufferedDeletionBytes = 0
    private let signal: FlushSignal
    /// In nanoseconds.
    private let flushDelay: Int64
    private let isArchiving: Bool
    private var committedAt = WallClock.monotonic
    /// Until these times, a few changes wait for more.
    private var nextLogWrite = MonotonicTime.min
    private var nextFlush = MonotonicTime.min
    /// Whether the last flush was for the current request of a command.
    private var hasServedRequest = false
    /// Whether `commitIfDue` is being called, which serves such requests.
    private var isWatching = false
    private var clock = RecorderClock()
    private var checkpoint: (time: MonotonicTime, index: Index) = (WallClock.monotonic, 0)
    /// The target of the log compaction. It trails by one checkpoint, because a reader opens the two databases one
    /// after the other.
    private var obsolete: Index = 0
    private var nextCompaction: Int64
    private var isArchiverStopped = false

    init(_ directory: DataDirectory, _ history: HistorySettings, report: @escaping @Sendable (String) -> Void) throws {
        self.directory = directory
        signal = FlushSignal(directory)
        flushDelay = history.flushDelay
        isArchiving = history.isArchiving
        for path in [directory.log, directory.stateDatabase] { try FileOperations.requireFile(path, followLinks: true) }
        try FileOperations.removeTree(directory.transfer)
        try FileOperations.makeDirectories(directory.transfer)
        log = try LogStore(directory.log)
        _ = try SnapshotInstall.resume(in: directory, log: log)
        writer = try StateWriter(directory.stateDatabase, maxV2Events: StateReader.defaultMaxV2Events)
        try Verification.quickCheck(log: log, stateWriter: writer)
        reader = try StateReader(path: directory.stateDatabase, as: .reader)
        machine = try StateMachine(reader: reader, maxV2Events: writer.maxV2Events, leases: writer.takeLeases())
        machine.largeDeletionLimit = LargeDeletionLimit(
            RangeLimit(keys: Self.largeDeletionKeys, bytes: Self.maxBufferedBytes))
        let confirmed = max(log.committed, machine.applied.index)
        let fileLock = StateFileLock()
        try fileLock.track(directory.stateDatabase)
        archiver = ArchiveWorker(
            directory, history, identity: log.identity, logEnd: confirmed, fileLock: fileLock
        ) { if case .history(let text, _) = $0 { report(text) } }
        machine.isRecording = true
        writer.history = archiver.writer
        try LogReplay.run(LogContents(log.connection), machine, into: writer, upTo: confirmed)
        nextCompaction = machine.revisions.current
        let isExcluding = log.identity.origin.hasPrefix(RecordingDirectory.excludingOrigin)
        excluded = isExcluding ? try ExcludedPrefixes(storedIn: reader) : ExcludedPrefixes()
        try LogReplay.run(LogContents(log.connection), machine, upTo: log.tail.position.index)
        loggedRevision = machine.revisions.current
        hasUnconfirmedTail = machine.hasChanges
        clock = RecorderClock(after: machine.state.time)
        archiver.onCorruption { [corruption] error in corruption.withLockedValue { $0 = error } }
        archiver.archive(upTo: confirmed.value)
        archiver.start()
    }

    /// - Parameter bytes: The size of a listing so far, which is on the disk once and has yet to be copied.
    static func requireSpace(at path: String, forListing bytes: Int = 0) throws(StorageError) {
        guard FileOperations.freeBytes(path) ?? .max < minFreeBytes + bytes else { return }
        throw .diskFull("recording pauses until \((minFreeBytes + 2 * bytes) >> 20) MiB or more are free in \(path)")
    }

    var revision: Int64 { machine.revisions.current }
    var committedRevision: Int64 { writer.state.revisions.current }
    var confirmedRevision: Int64 { isConfirmed ? loggedRevision : committedRevision }
    var committedIndex: Index { machine.flushed.index }
    var isConfirmed: Bool { comparison == nil && !hasUnconfirmedTail }
    /// Whether the history lacks the last flush.
    var isHistoryInterrupted: Bool { archiver.writer.progress.isInterrupted }
    var committedTime: Int64 { writer.state.time }
    var clockSteps: Int64 { machine.state.clockSteps }
    var index: Index { machine.applied.index }
    var timeline: Timeline { Timeline(cluster: log.identity.cluster, number: machine.timeline) }
    var archiverStatus: ArchiverStatus { archiver.status }

    /// Whether the archiver is about to make the base snapshot without which the present state could not be restored
    /// later.
    var awaitsBase: Bool {
        let status = archiver.status
        guard let window = status.window else { return true }
        return window.start.index == index.value && status.baseIndex != index.value && status.bytesNeededForBase == 0
            && status.failures == 0
    }

    /// The number of keys that come from etcd.
    func keyCount(at revision: Int64 = 0) throws -> Int64 {
        var request = RangeRequest(KeyRange([0], .open))
        request.revision = revision
        request.isCountOnly = true
        guard case .range(let result) = try machine.read(.range(request)).get() else { return 0 }
        return result.count - (excluded.all.isEmpty ? 0 : 1)
    }

    func state(of key: [UInt8], at revision: Int64 = 0) throws -> KeyValue? {
        var request = RangeRequest(KeyRange(key))
        request.revision = revision
        guard case .range(let result) = try machine.read(.range(request)).get() else { return nil }
        return result.keyValues.first
    }

    func flushedKeys(withValues: Bool) -> StoredKeys { StoredKeys(reader, withValues: withValues) }

    /// After `RecorderError.unrecordable`, nothing may be recorded or committed.
    func record(_ built: RevisionBuilder, leaseSeconds: (Int64) throws -> Int64) throws {
        var built = built
        // A revision must change a key.
        if built.hasExcludedKeys {
            try built.put(excluded.state(at: built.revision, after: state(of: ExcludedPrefixes.key)))
        }
        for put in built.puts where put.lease != 0 && machine.seconds(ofLease: put.lease) == nil {
            try apply(.grant(lease: put.lease, seconds: leaseSeconds(put.lease)))
        }
        // `deletedBytes` needs all previous values.
        machine.wantsPrevious = built.deletions > 0
        machine.maxResponseBytes = .max
        if case .mvcc(.success, let events, built.revision) = try apply(.operation(built.operation)),
            events.lazy.filter({ !$0.isDeletion }).map(\.state).elementsEqual(built.puts),
            machine.largeDeletions.reduce(Int64(events.count - built.puts.count), { $0 + $1.count }) == built.deletions
        {
            let deleted = built.deletions == 0 ? 0 : try deletedBytes(events)
            bufferedDeletionBytes += deleted
            guard deleted <= max(archiver.writer.maxFlushBytes, Self.minPreservedBytes)
            else {
                // The history would skip it, and the next compaction would drop the only copy of the values.
                pending.removeLast()
                throw RecorderError.unrecordable(
                    "revision \(built.revision) deletes more than the history has space for")
            }
            pendingRevision = built.revision
            let isFull =
                machine.bufferedChanges >= Self.maxBufferedChanges || machine.bufferedBytes >= Self.maxBufferedBytes
            if isFull || machine.isHashStale { try commit() }
            return
        }
        pending.removeLast()
        throw RecorderError.unrecordable("revision \(built.revision) does not follow from the recorded keys")
    }

    /// Notes that the cluster has authentication, unless the recording says so already.
    func noteMissingUsers() throws {
        guard !MissingUsers.isNoted(in: machine.access) else { return }
        let time: Int64 = try readClock()
        _ = try apply(V3AuthCodec.encode(MissingUsers.note, time: time, client: StoreView.recorderClient, request: 0))
        try commit()
    }

    /// Estimates the space that the history needs for the deletions of the last entry.
    private func deletedBytes(_ events: [MVCCEvent]) throws -> Int {
        var stored = StoredKeys(reader, withValues: true)
        let small = events.lazy.filter(\.isDeletion).reduce(0) {
            $0 + ($1.previous?.bytes ?? 0) + Self.rowOverheadBytes
        }
        return try machine.largeDeletions.reduce(small) {
            try $0 + stored.bytes(in: $1.range) + Int($1.count) * Self.rowOverheadBytes
        }
    }

    @discardableResult
    private func apply(_ command: MVCCCommand) throws -> AppliedOutcome {
        let time = try readClock()
        return try apply(MVCCCodec.encode(command, time: time, client: StoreView.recorderClient, request: 0))
    }

    /// Returns the time of day, and records a step of it first, as a leader does. Readers of the history depend on
    /// that.
    @discardableResult
    private func readClock() throws -> Int64 {
        let (time, step) = clock.read()
        // A recording has no v2 keys, whose TTLs the offset is for.
        if let step { _ = try apply(ClockCodec.encode(step: step, ttlClockOffset: 0, time: time, request: 0)) }
        return time
    }

    private func apply(_ payload: EntryPayload) throws -> AppliedOutcome {
        let entry = LogEntry(index: index.next, term: log.hardState.term, payload: payload)
        pending.append(entry)
        try reader.beginRead()
        return try machine.apply(entry)
    }

    func writeLog() throws {
        committedAt = WallClock.monotonic
        let commit = isConfirmed ? pending.last?.index ?? min(index, log.tail.position.index) : log.committed
        guard !pending.isEmpty || commit > log.committed else { return }
        try Self.requireSpace(at: directory.member)
        guard MarkerFile.recording.exists(in: directory) else { throw StorageError.removed(file: directory.member) }
        try log.write(HardState(term: log.hardState.term, commit: commit), pending)
        pending.removeAll(keepingCapacity: true)
        loggedRevision = pendingRevision ?? loggedRevision
        signal.hasUnloggedChanges = isWatching && !hasServedRequest
        nextLogWrite = WallClock.monotonic + flushDelay / 2 + Self.commitNanoseconds
    }

    /// Commits the unconfirmed entries in the log. It first waits for the comparison, if there is one.
    func confirm() throws {
        try writeLog()
        try comparison?.finish()
        comparison = nil
        hasUnconfirmedTail = false
        try writeLog()
    }

    /// Removes unconfirmed entries. Only `close` may follow.
    func discard(after kept: Index) throws {
        if log.tail.position.index > kept { try log.write(nil, truncateFrom: kept.next, []) }
    }

    /// Writes what is due, without waiting for the comparison. Returns false if it is too early to look.
    ///
    /// A flush takes six syncs, often on etcd's own disk. A trickle therefore gets one in each `flushDelay`, and one
    /// write of the log in between, unless a command asks for more.
    func commitIfDue() throws -> Bool {
        let now = WallClock.monotonic
        if isConfirmed {
            let time = try readClock()
            // As on a leader, so that the archive shows that it is still fed.
            if isArchiving, time - machine.state.time >= HistorySettings.idleEntryInterval {
                _ = try apply(EntryPayload(kind: .empty, time: time))
            }
        }
        let isRequested = signal.isRequested
        isWatching = true
        // A command waits for the signal to end even if nothing is pending, because a paused process does not know what
        // etcd has sent.
        if !isRequested {
            signal.hasUnloggedChanges = true
            hasServedRequest = false
        }
        guard now - committedAt >= Self.commitNanoseconds || isRequested && !hasServedRequest else { return false }
        committedAt = now
        hasServedRequest = isRequested
        if comparison != nil {
            try writeLog()
        } else if isRequested || !machine.hasChanges || isFlushWorthwhile || now >= nextFlush {
            try commit()
        } else {
            if now >= nextLogWrite { try writeLog() }
            try reader.endRead()
            try continueCompactions(isBusy: false)
        }
        if isRequested { signal.hasUnloggedChanges = false }
        return true
    }

    /// Ends a series of calls of `commitIfDue`. Commands then wait only for changes that are in memory.
    func endWatch() {
        isWatching = false
        signal.hasUnloggedChanges = !pending.isEmpty
    }

    private var isFlushWorthwhile: Bool {
        machine.bufferedChanges >= Self.worthwhileChanges
            || machine.bufferedBytes + bufferedDeletionBytes
                >= min(Self.worthwhileBytes, archiver.writer.maxFlushBytes / 8)
    }

    /// Makes the recorded revisions durable and visible to other processes, and continues the compactions.
    /// It first waits for the comparison. Without one, unconfirmed entries stay so.
    func commit() throws {
        if comparison != nil { try confirm() }
        guard isConfirmed else { return try writeLog() }
        if let error = corruption.withLockedValue({ $0 }) { throw error }
        try Self.requireSpace(at: directory.member)
        try writeLog()
        let isBusy = isFlushWorthwhile
        if machine.hasChanges, !isBusy { nextFlush = WallClock.monotonic + flushDelay }
        try machine.flush(to: writer)
        bufferedDeletionBytes = 0
        machine.beginBatch()
        try continueCompactions(isBusy: isBusy)
    }

    private func continueCompactions(isBusy: Bool) throws {
        let now = WallClock.monotonic
        while try writer.compactStep(), WallClock.monotonic - now < Self.sweepNanoseconds {}
        let isCheckpointDue =
            now - checkpoint.time >= (isBusy ? Self.busyCheckpointNanoseconds : Self.checkpointNanoseconds)
        _ = try writer.checkpointIfDue(force: isCheckpointDue && writer.durable.index < committedIndex)
        if isCheckpointDue {
            obsolete = checkpoint.index
            checkpoint = (now, writer.durable.index)
        }
        let deadline = WallClock.monotonic + Self.sweepNanoseconds
        while try !log.compactStep(upTo: obsolete), WallClock.monotonic < deadline {}
        try log.checkpointIfDue()
        committedAt = WallClock.monotonic
    }

    /// Compacts up to the revision of the previous call, and drops the leases without keys, whose end no watch reports.
    func compact() throws {
        try commit()
        if nextCompaction > machine.revisions.compacted { try apply(.compact(revision: nextCompaction)) }
        nextCompaction = revision
        let unused = try machine.leases.byID.elements.map(\.id).filter { try machine.keys(ofLease: $0).isEmpty }
        if !unused.isEmpty { try apply(.revoke(leases: unused, isExpiry: false)) }
    }

    /// Appends an empty entry to a listing without later changes, because retention drops a base snapshot that no
    /// segment follows. It also records a step of the clock, which the time of the next listing would otherwise hide.
    func retainListing() throws {
        let isBare = archiver.status.window?.start.index ?? index.value == index.value
        try readClock()
        if isBare { _ = try apply(EntryPayload(kind: .empty)) }
        if !pending.isEmpty { try commit() }
    }

    /// Only reads and `close` may follow.
    func stopArchiver() {
        if !isArchiverStopped { archiver.stop() }
        isArchiverStopped = true
    }

    /// Discards what is not committed.
    func close() throws {
        stopArchiver()
        reader.close()
        try writer.close()
        try log.close()
    }
}
