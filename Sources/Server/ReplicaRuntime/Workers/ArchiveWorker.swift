import Archiving
import Background
import Codec
import Glibc
import History
import HistoryStore
import OperatorText
import Platform
import Raft
import ReplicaCore
import StateStore
import StateTransfer
import StorageFiles
import Synchronization
import Workers

/// The history thread, which runs the steps of the `Archiver` and gives its long work threads of their own.
///
/// `@unchecked Sendable`: `archiver` and `deletionStalledSince` are confined to the thread once that has started; the
/// rest is Sendable itself.
package final class ArchiveWorker: @unchecked Sendable {
    private enum Item: Sendable {
        /// Frees this much disk space if the history has it, then wakes the inbox.
        case makeRoom(Int, done: Inbox<Void>)
        case forget(Forgetting, done: @Sendable (StorageError?) -> Void)
        case hasLeader(Bool)
        case stop
    }

    /// The state that other threads share with the archiver's host.
    private final class Shared: Sendable {
        let inbox = Inbox<Item>()
        let corruption = Hook<StorageError>()
        let isSuspended = Atomic<Bool>(false)
        let freezer = Mutex<StateFreezer?>(nil)
        let isBaseStreamed = Atomic<Bool>(false)
        /// The base snapshot that was started last, and whether no further one may be.
        let base = Mutex<(cancellation: CancellationToken?, isForbidden: Bool)>((nil, false))
        let running = Atomic<Int>(0)
        let workEnded = Condition()

        func freezeForBase(_ cancellation: CancellationToken) -> FrozenState? {
            let frozen = freezer.withLock { $0 }?.freeze(cancellation)
            isBaseStreamed.store(frozen != nil, ordering: .relaxed)
            return frozen
        }
    }

    package let writer: HistoryWriter
    private let archiver: Archiver
    private var deletionStalledSince: MonotonicTime?
    private let volume: String
    private let isReplicated: Bool
    private let shared = Shared()
    private let published = Mutex(ArchiverStatus())
    private let appliedTimes = Mutex(AppliedTimes())
    private let stopped = Inbox<Void>()

    /// The time that a shutdown waits for the archive.
    private static let drainNanoseconds = 5 * HistorySettings.second
    /// The further time for the listing that precedes the first upload. Kubernetes kills a Pod after 30 s in all.
    private static let listingNanoseconds = 20 * HistorySettings.second

    private static let deletionGraceNanoseconds = 10 * HistorySettings.second

    /// A wait for the next step that takes this long was a pause of the whole process.
    private static let pauseNanoseconds: Int64 = 2 * HistorySettings.second

    /// Does no I/O that grows with the history. For the other parameters, see `Archiver.init`.
    ///
    /// - Parameter isReplicated: Whether a replica answers the requests to catch up. Without one, nothing can be missed.
    package init(
        _ directory: DataDirectory, _ settings: HistorySettings, identity: Identity, logEnd: Index,
        isReplicated: Bool = false, fileLock: StateFileLock,
        logEvent: @escaping @Sendable (ReplicaLogEvent) -> Void
    ) {
        writer = HistoryWriter(directory: directory.history, identity: identity)
        volume = directory.member
        self.isReplicated = isReplicated
        let command = ArchiveCommand(settings.archiveCommand ?? "")
        let host = ArchiverHost(
            start: { [shared] in ArchiveWorker.start($0, shared) },
            runCommand: { (path, name, cancellation) throws(StorageError) in
                try command.run(path: path, name: name, cancellation)
            },
            freeze: { [shared] in shared.freezeForBase($0) },
            report: { [shared] event in
                if let text = event.text { logEvent(.history(text, isWarning: event.isWarning)) }
                if let error = event.corruption { shared.corruption.call(error) }
            })
        archiver = Archiver(
            directory, settings, writer: writer, logEnd: logEnd, lock: fileLock,
            host: host)
    }

    /// Creates the archive directory, and throws unless the server can write to it.
    static func prepare(archive path: String) throws(StorageError) {
        let advice =
            "grant this user write permission, or choose another --archive-dir. To see its owner and permissions, run: "
            + "namei -l \(SafeText.shellQuoted(path))"
        let directory = DataDirectory(path: path).path
        let parent = FileOperations.directoryOf(directory)
        guard !FileOperations.isAbsent(parent) else {
            throw .rejected(
                "cannot use the archive directory: \(parent) does not exist; mount its volume, or create it")
        }
        do { try FileOperations.makeDurableDirectory(directory, withParents: false) } catch {
            throw .rejected("cannot use the archive directory: \(error); \(advice)")
        }
        guard access(path, R_OK | W_OK | X_OK) == 0 else {
            throw .rejected(
                "cannot write to the archive directory \(path): \(FileOperations.errorText(errno)); \(advice)")
        }
    }

    /// Removes the history of an earlier configuration in the background.
    static func removeHistory(at path: String, logEvent: @escaping @Sendable (ReplicaLogEvent) -> Void) {
        guard FileOperations.isDirectory(path) else { return }
        BackgroundPool.member.submit {
            do throws(StorageError) {
                for name in try FileOperations.list(path) { try FileOperations.remove(path + "/" + name) }
                rmdir(path)
                logEvent(.history("the history is turned off; removed \(path)", isWarning: false))
            } catch {
                logEvent(.history("the history is turned off, but \(error); remove \(path) by hand", isWarning: true))
            }
        }
    }

    private static func start(_ work: ArchiverWork, _ shared: Shared) {
        if work.kind == .base {
            shared.isBaseStreamed.store(false, ordering: .relaxed)
            shared.base.withLock {
                if $0.isForbidden { work.cancellation.cancel() } else { $0.cancellation = work.cancellation }
            }
        }
        shared.running.add(1, ordering: .relaxed)
        let pool: BackgroundPool = [.archive, .audit].contains(work.kind) ? .member : .copies
        pool.submit {
            WritePacer.run { work.run() }
            shared.workEnded.notifyAll { shared.running.subtract(1, ordering: .relaxed) }
            shared.inbox.wake()
        }
    }

    /// Starts the thread, with base snapshots that may be streamed.
    func start(flushWorker: FlushWorker) {
        shared.freezer.withLock { $0 = StateFreezer(flushWorker: flushWorker, archiveWorker: nil) }
        start()
    }

    package func start() {
        WorkerThread(name: "history") { [self] in WritePacer.run { run() } }.detach()
    }

    private func run() {
        var items: [Item] = []
        while !items.contains(where: { if case .stop = $0 { true } else { false } }) {
            step(items)
            let idleSince: MonotonicTime = WallClock.monotonic
            items = shared.inbox.takeAll(timeoutMilliseconds: Int(HistorySettings.stepInterval / 1_000_000))
            if WallClock.monotonic - idleSince > Self.pauseNanoseconds { archiver.handlePause() }
        }
        let start = WallClock.monotonic
        var deadline = start + Self.drainNanoseconds
        archiver.beginShutdown()
        step(items)
        while !archiver.isDrained, WallClock.monotonic < deadline {
            if archiver.awaitsFirstListing {
                deadline = min(WallClock.monotonic, start + Self.listingNanoseconds) + Self.drainNanoseconds
            }
            step(shared.inbox.takeAll(timeoutMilliseconds: 50))
        }
        archiver.finishShutdown()
        // A cancelled command must be killed before the process exits. A copy to a hanging file system cannot be waited
        // for.
        shared.workEnded.wait(deadline: WallClock.monotonic.nanoseconds + HistorySettings.second) {
            shared.running.load(ordering: .relaxed) == 0
        }
        stopped.wake()
    }

    private func step(_ items: [Item]) {
        let requests = items.compactMap {
            if case .makeRoom(let bytes, let done) = $0 { (bytes: bytes, done: done) } else { nil }
        }
        for case .forget(let command, let done) in items { archiver.forget(command, done: done) }
        for case .hasLeader(let hasLeader) in items { archiver.setHasLeader(hasLeader, at: WallClock.monotonic) }
        if !isReplicated, let request = mailbox.catchUpRequest {
            mailbox.answer(request, caughtUpAt: writer.progress.state.index)
        }
        ChildProgram.reapOrphans()
        let time = ArchiverTime(monotonic: WallClock.monotonic, wall: WallClock.systemTime)
        archiver.isSuspended = shared.isSuspended.load(ordering: .relaxed)
        archiver.step(
            at: time, neededBytes: max(requests.map(\.bytes).max() ?? 0, bytesNeededForDeletion(at: time.monotonic)))
        published.withLock { $0 = archiver.status }
        let archived = archiver.status.destinations.map { max($0.index, $0.baseIndex) }.min() ?? .max
        appliedTimes.withLock { $0.discard(upTo: archived) }
        for request in requests { request.done.wake() }
    }

    /// The free space that a stalled deletion may need: the size of the store, and half of it again if that is mostly
    /// keys.
    ///
    /// At the quota, the second figure costs the whole history. It counts only once the first has not helped.
    private func bytesNeededForDeletion(at now: MonotonicTime) -> Int {
        let isStalled = shared.freezer.withLock { $0 }?.flushWorker?.isDeletionStalled == true
        deletionStalledSince = isStalled ? deletionStalledSince ?? now : nil
        guard let since = deletionStalledSince else { return 0 }
        let store = writer.progress.stateBytes
        guard now - since >= Self.deletionGraceNanoseconds else { return store }
        // The history ignores a need that it cannot meet.
        let attainable = (FileOperations.freeBytes(volume) ?? 0) + archiver.status.bytes - 1 << 20
        return max(store, min(store + store / 2, attainable))
    }

    // MARK: For any thread

    /// The lag is measured here, so that it also grows while the flush thread or the history thread hangs.
    package var status: ArchiverStatus {
        var status = published.withLock { $0 }
        for (offset, destination) in status.destinations.enumerated() {
            let wait = appliedTimes.withLock {
                $0.wait(after: max(destination.index, destination.baseIndex), at: WallClock.monotonic)
            }
            status.destinations[offset].lag = max(destination.lag, wait)
        }
        return status
    }

    /// See `ReplicaFiles.archive`.
    package func archive(upTo index: UInt64) {
        mailbox.recordCaughtUp(at: index)
        appliedTimes.withLock { $0.record(index, at: WallClock.monotonic) }
    }

    func setHasLeader(_ hasLeader: Bool) { shared.inbox.submit(.hasLeader(hasLeader)) }

    /// See `Archiver.forget`.
    func forget(_ command: Forgetting, done: @escaping @Sendable (StorageError?) -> Void) {
        shared.inbox.submit(.forget(command, done: done))
    }

    var mailbox: ArchiveMailbox { archiver.mailbox }

    /// Sets `Archiver.isSuspended`.
    func setSuspended(_ isSuspended: Bool) { shared.isSuspended.store(isSuspended, ordering: .relaxed) }

    /// Sets the receiver of `ArchiverEvent.corruption`, which is called on the history thread.
    package func onCorruption(_ handle: @escaping @Sendable (StorageError) -> Void) { shared.corruption.set(handle) }

    /// Cancels the base snapshot that is being made, which is in the way of a snapshot. It is made again later.
    func cancelBase() { shared.base.withLock { $0.cancellation }?.cancel() }

    /// Like `cancelBase`, but only if the base snapshot holds back checkpoints.
    func cancelUnstreamedBase() { if !shared.isBaseStreamed.load(ordering: .relaxed) { cancelBase() } }

    /// Starts freeing this much disk space, if it is not free and the history has it.
    func requestRoom(bytes: Int) { shared.inbox.submit(.makeRoom(bytes, done: Inbox<Void>())) }

    /// Removes as much history as a copy of the state database needs to fit on the disk. Blocks, but only briefly.
    func makeRoomForCopy() {
        let needed = StateCopy.freeBytesNeeded(toCopy: writer.progress.stateBytes)
        // The first step may only end the open segment or a base snapshot, which the next one removes.
        for _ in 1...2 where FileOperations.freeBytes(volume) ?? .max < needed {
            cancelBase()
            let done = Inbox<Void>()
            shared.inbox.submit(.makeRoom(needed, done: done))
            _ = done.takeAll(timeoutMilliseconds: 2000)
        }
    }

    /// Call before the state database is closed, whose last checkpoint a base snapshot may block.
    func beginShutdown() {
        shared.base.withLock { $0.isForbidden = true }
        cancelBase()
    }

    /// Closes the last segment and archives it, within a time limit. Call after the last flush.
    package func stop() {
        shared.inbox.submit(.stop)
        _ = stopped.takeAll()
    }
}
