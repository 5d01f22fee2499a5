import Codec
import History
import HistoryStore
import Primitives
import StateStore
import StateTransfer
import StorageFiles

/// Makes base snapshots, one at a time.
struct BaseMaker {
    enum Purpose {
        /// Kept in `member/history`, within the budget.
        case history
        /// Made in `member/transfer`, and kept only until it is archived. If space is short, it is compressed as it is
        /// made, and goes to the archive directory if there is one.
        case archive
    }

    private struct Copy: Sendable {
        let position: HistoryPosition
        let timeline: UInt32
        /// Measured by the job, because the archive's volume may hang.
        let bytes: Int
        var isCompressed = false
    }

    private struct Running {
        let job: ArchiverJob<Copy>
        let purpose: Purpose
        let bytes: Int
        let startedAt: MonotonicTime
    }

    /// A base snapshot up to this size is compacted. That holds back checkpoints, so a larger one is streamed.
    private static let maxCompactedBytes = Failpoint.limit("ETCLITE_COMPACTED_BASE_BYTES", otherwise: 128 << 20)

    private let stateDatabase: String
    private let history: String
    /// The paths at which the copies are made.
    private let historyPath: String
    private let transferPath: String
    private let remotePath: String?
    /// Whichever of the last two was chosen for the latest copy of `Purpose.archive`.
    private var archivePath: String
    private let identity: Identity
    private let lock: StateFileLock
    private let host: ArchiverHost
    private var running: Running?
    private var retry: ArchiverRetry = ArchiverRetry(backoff: Backoff(from: .seconds(1), to: .seconds(600)))
    /// A finished base snapshot of `Purpose.archive`.
    private(set) var staged: HistoryItem?
    private(set) var failures: UInt64 = 0
    private(set) var lastMadeAt: MonotonicTime?

    init(_ directory: DataDirectory, archive: String?, identity: Identity, lock: StateFileLock, host: ArchiverHost) {
        stateDatabase = directory.stateDatabase
        history = directory.history
        self.identity = identity
        self.lock = lock
        self.host = host
        historyPath = directory.history + "/base.next"
        let name = "/base-\(identity.member).next"
        transferPath = directory.transfer + name
        remotePath = archive.map { $0 + name }
        archivePath = transferPath
    }

    private var isArchivePathLocal: Bool { archivePath == transferPath }
    var isRunning: Bool { running != nil }
    /// The size that the running copy will add to the history.
    var reservedBytes: Int { running.map { $0.purpose == .history ? $0.bytes : 0 } ?? 0 }

    /// The size of the next base snapshot. A streamed one includes the free pages.
    func expectedBytes(inUse bytes: Int) -> Int {
        bytes > Self.maxCompactedBytes ? max(bytes, FileOperations.size(stateDatabase) ?? 0) : bytes
    }

    func mayStart(at now: MonotonicTime) -> Bool { running == nil && staged == nil && now >= retry.notBefore }

    /// Removes what a crash has left in the data directory.
    func removeLeftovers() { for path in [historyPath, historyPath + ".partial"] { try? FileOperations.remove(path) } }

    mutating func start(for purpose: Purpose, bytes: Int, at now: MonotonicTime) {
        precondition(running == nil && staged == nil, "history: base snapshots are made one at a time")
        // A copy that is not streamed holds `lock` and pins the WAL, so one to a slow or hanging volume stalls
        // listings, snapshots and, in the end, writes. The factor leaves room for its compressed copy, or a snapshot.
        let isShort =
            purpose == .archive
            && FileOperations.freeBytes(stateDatabase) ?? 0 < 2 * StateCopy.freeBytesNeeded(toCopy: bytes)
        if purpose == .archive { archivePath = isShort ? remotePath ?? transferPath : transferPath }
        let path = purpose == .history ? historyPath : archivePath
        let isRemote = path == remotePath
        let job = ArchiverJob(.base, on: host) {
            [freeze = host.freeze, stateDatabase, identity, lock] (cancellation) throws(StorageError) in
            try FileOperations.makeDurableDirectory(FileOperations.directoryOf(path), withParents: isRemote)
            try FileOperations.remove(path)
            let frozen = bytes > Self.maxCompactedBytes || isShort ? freeze(cancellation) : nil
            let copy = try PreparedCopy(
                .base, of: stateDatabase, frozen: frozen, identity: identity, at: path, lock: lock,
                cancellation: cancellation)
            if isShort, let frozen, copy.isStreamed {
                return try Self.compress(copy, of: frozen, to: path, cancellation)
            }
            try copy.save()
            let (_, state, timeline) = try BackupFile.readMetadata(path)
            return Copy(position: StateMark(state).position, timeline: timeline, bytes: FileOperations.size(path) ?? 0)
        }
        running = Running(job: job, purpose: purpose, bytes: bytes, startedAt: now)
    }

    /// Writes a streamed copy without its plain form, which would be a third copy of the store.
    private static func compress(
        _ copy: PreparedCopy, of frozen: FrozenState, to path: String, _ cancellation: CancellationToken
    )
        throws(StorageError) -> Copy
    {
        let source = try copy.open()
        defer { source.close() }
        var position = StateMark.origin.position
        var timeline = Timeline.unassigned
        try frozen.withReader(cancellation) { (reader) throws(StorageError) in
            position = StateMark(try reader.state()).position
            timeline = try reader.timeline()
        }
        let size = Int(source.size)
        let input = Zstd.Input(path: "a base snapshot", size: size) { (offset, count) throws(StorageError) in
            // The compressed size is not known in advance, so the first part stands for the rest. A copy that cannot
            // fit must end before it has displaced the history, and writes must not find the disk full.
            let ratio = offset > size / 16 ? Double(FileOperations.size(path) ?? 0) / Double(offset) : 0
            let needed = Int(min(ratio, 1) * Double(size - offset)) + SpaceBudget.headroomBytes
            guard FileOperations.freeBytes(path) ?? .max >= needed else { throw .diskFull(path) }
            do { return try source.read(UInt64(offset), count) } catch {
                throw error as? StorageError ?? .failed("\(error)")
            }
        }
        try Zstd.compress(input, to: path, cancellation)
        return Copy(position: position, timeline: timeline, bytes: FileOperations.size(path) ?? 0, isCompressed: true)
    }

    func cancel() { running?.job.cancellation.cancel() }

    /// Gives up the space that is no longer allowed.
    ///
    /// - Parameter isSpaceNeeded: Whether the member lacks free space for its other work.
    mutating func enforce(_ budget: HistoryBudget, isSpaceNeeded: Bool, at now: MonotonicTime) {
        if reservedBytes > budget.allowedBytes { cancel() }
        guard isArchivePathLocal, isSpaceNeeded else { return }
        cancel()
        if staged != nil { _ = retry.recordFailure(at: now) }
        discardStaged()
    }

    /// Collects a finished copy. Returns it if it belongs to the history.
    mutating func collect(at now: MonotonicTime) -> HistoryItem? {
        guard let finished = running, let result = finished.job.result else { return nil }
        running = nil
        do throws(StorageError) {
            let copy = try result.get()
            let file = HistoryFile(
                .base(index: copy.position.index), member: identity.member, isCompressed: copy.isCompressed)
            let made = finished.purpose == .history ? historyPath : archivePath
            // The archive command gets a compressed copy as it is, and may rely on its name.
            let isRenamed = finished.purpose == .history || copy.isCompressed && isArchivePathLocal
            let path = isRenamed ? FileOperations.directoryOf(made) + "/" + file.name : made
            Failpoint.hit("history.base-before-rename")
            if isRenamed { try FileOperations.rename(made, to: path) }
            let item = HistoryItem(
                file, path: path, range: RetainedWindow(start: copy.position, end: copy.position),
                timeline: copy.timeline,
                bytes: copy.bytes, writtenAt: now)
            host.report(.baseMade(index: item.start, bytes: item.bytes))
            lastMadeAt = now
            retry.backoff.reset()
            // However often a base is needed, copying takes at most a fifth of the time.
            retry.notBefore = now + max(HistorySettings.second, 4 * (now - finished.startedAt))
            if finished.purpose == .history { return item }
            staged = item
            if item.timeline == Timeline.unassigned { discardStaged() }
        } catch {
            let seconds = retry.recordFailure(at: now)
            if !finished.job.cancellation.isCancelled {
                failures += 1
                host.report(.baseFailed(error, retrySeconds: seconds))
            }
        }
        return nil
    }

    /// In the archive directory there is nothing to remove, because archiving has removed the file.
    mutating func discardStaged() {
        if let staged, isArchivePathLocal { try? FileOperations.remove(staged.path) }
        staged = nil
    }
}
