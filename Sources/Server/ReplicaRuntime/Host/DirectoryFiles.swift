import Background
import Codec
import NIOCore
import Platform
import Raft
import Repair
import ReplicaCore
import StateStore
import StateTransfer
import StorageFiles
import Workers

/// Prepares the backups and snapshots of a data directory, and verifies received snapshots, in the background.
/// Confined to the event loop.
final class DirectoryFiles: ReplicaFiles {
    let directory: DataDirectory
    let fileLock: StateFileLock
    let survey: DirectorySurvey
    /// Nil if the history is off. The history gives up its space for backups and snapshots.
    let archiveWorker: ArchiveWorker?
    /// When the last backup was read to its end, in nanoseconds since 1970 UTC.
    private(set) var backupTime: Int64?
    /// Nil until the replica starts.
    var threads: ReplicaThreads?
    var isStopping = false
    /// Called with the reason when a copy of the state database has proved to be corrupt.
    var onSuspicion: (String) -> Void = { _ in }
    private let loop: any EventLoop
    private let identity: Identity
    private let logEvent: @Sendable (ReplicaLogEvent) -> Void
    private let fail: @Sendable (StorageError) -> Never
    /// The manifests of received snapshots by path, until they are installed or removed.
    private var verified: [String: CopyManifest] = [:]

    init(
        _ directory: DataDirectory, _ identity: Identity, fileLock: StateFileLock,
        archiveWorker: ArchiveWorker?, loop: any EventLoop,
        logEvent: @escaping @Sendable (ReplicaLogEvent) -> Void, fail: @escaping @Sendable (StorageError) -> Never
    ) {
        self.directory = directory
        survey = DirectorySurvey(directory)
        self.identity = identity
        self.fileLock = fileLock
        self.archiveWorker = archiveWorker
        self.loop = loop
        self.logEvent = logEvent
        self.fail = fail
    }

    var memberDirectory: String { directory.member }
    var divergenceMarker: String { MarkerFile.diverged.path(in: directory) }

    var stateBytes: Int { survey.latest.stateBytes }

    var maxSnapshotBytes: UInt64? {
        // The history shrinks as the snapshot arrives.
        let history = archiveWorker?.status.bytes ?? 0
        return survey.latest.freeBytes.map { UInt64(max(0, $0 + history - SpaceBudget.headroomBytes)) }
    }

    var capacityBytes: UInt64? {
        let facts = survey.latest
        guard let free = facts.freeBytes else { return nil }
        // The history gives way to the store, and copies are temporary.
        let history = archiveWorker?.status.bytes ?? 0
        let own = facts.stateBytes + facts.stateWALBytes + facts.transferBytes + history
        return UInt64(SpaceBudget.capacityBytes(in: free + own))
    }

    var capBytes: UInt64? { survey.latest.volumeBytes.map { UInt64(SpaceBudget.capBytes(ofVolume: $0)) } }
    var isExemptFromCap: Bool { threads?.flushWorker.isExemptFromCap ?? false }

    func exemptIfNearCap() {
        guard let worker = threads?.flushWorker, let capBytes else { return }
        let bytes = worker.bytes
        if QuotaRecord.isNear(bytes: bytes.total - bytes.free, capBytes: Int(capBytes)) { worker.exemptFromCap() }
    }

    func makeRoom(forSnapshot bytes: UInt64) {
        archiveWorker?.requestRoom(bytes: Int(min(bytes, 1 << 60)) + SpaceBudget.headroomBytes)
    }

    func makeBackup(number: Int, mayBeStale: Bool, completion: @escaping (Result<FinishedBackup, CopyFailure>) -> Void)
        -> any Cancellable
    {
        prepare(.backup, number: number, on: .copies) { [self] result in
            let backup = result.map { source, manifest in
                FinishedBackup(
                    source: observe(source) { [self] in if !mayBeStale { backupTime = WallClock.systemTime } },
                    stateHash: manifest.stateHash)
            }
            completion(backup)
        }
    }

    func makeSnapshot(number: Int, completion: @escaping (Result<OutgoingSnapshot, CopyFailure>) -> Void)
        -> any Cancellable
    {
        prepare(.snapshot(log: directory.log), number: number, on: .member) { [self] result in
            let snapshot = result.map { source, manifest in
                OutgoingSnapshot(
                    source: observe(source), position: manifest.applied, configuration: manifest.configuration,
                    stateHash: manifest.stateHash)
            }
            completion(snapshot)
        }
    }

    private func prepare(
        _ purpose: PreparedCopy.Purpose, number: Int, on pool: BackgroundPool,
        completion: @escaping (Result<(CopySource, CopyManifest), CopyFailure>) -> Void
    ) -> CancellationToken {
        let database = directory.stateDatabase
        let path = "\(directory.transfer)/outgoing-\(number)"
        let freezer = StateFreezer(flushWorker: threads?.flushWorker, archiveWorker: archiveWorker)
        let cancellation = CancellationToken()
        pool.run(on: loop) {
            [archiveWorker, identity, fileLock] () throws(StorageError) -> (CopySource, CopyManifest) in
            let frozen = freezer.freeze(cancellation)
            if frozen == nil { archiveWorker?.makeRoomForCopy() }
            let copy = try WritePacer.run { () throws(StorageError) in
                try PreparedCopy(
                    purpose, of: database, frozen: frozen, identity: identity, at: path, lock: fileLock,
                    cancellation: cancellation)
            }
            return (try copy.open(), copy.manifest)
        } completion: { [self] result in
            if case .failure(let error) = result { handle(error) }
            completion(result.mapError(CopyFailure.init))
        }
        return cancellation
    }

    /// The one response to corruption met while the state is copied. A corrupt copy does not tell whether its original
    /// is.
    func handle(_ error: StorageError) {
        guard case .corrupted(let file, _, _) = error, !isStopping else { return }
        if error.isCorruption(inStateOf: directory) || file.hasPrefix(directory.log) { fail(error) }
        onSuspicion(error.description)
    }

    func checkState(onSound: @escaping () -> Void) {
        let bound = NIOLoopBound(onSound, eventLoop: loop)
        let loop = loop
        threads?.scrubber.requestCheck { loop.execute { bound.value() } }
    }

    var archiveReports: [ArchiveReport] { archiveWorker?.mailbox.outgoing ?? [] }
    func passToArchiver(_ report: StateReport, from member: MemberID) {
        archiveWorker?.mailbox.receive(report, from: member)
    }
    func archive(upTo index: Index) { archiveWorker?.archive(upTo: index.value) }
    var catchUpRequest: Int? { archiveWorker?.mailbox.catchUpRequest }
    func answerCatchUp(_ request: Int, at index: Index) {
        archiveWorker?.mailbox.answer(request, caughtUpAt: index.value)
    }
    func setHasLeader(_ hasLeader: Bool) { archiveWorker?.setHasLeader(hasLeader) }
    func suspendArchiving(_ isSuspended: Bool) { archiveWorker?.setSuspended(isSuspended) }

    /// Reports the errors of a source's reads, and calls `onLastRead` on the loop. Closing it may delete a file, so
    /// that is done in the background.
    private func observe(_ source: CopySource, onLastRead: @escaping () -> Void = {}) -> CopySource {
        let bound = NIOLoopBound((files: self, onLastRead: onLastRead), eventLoop: loop)
        let loop = loop
        let logEvent = logEvent
        return CopySource(
            size: source.size,
            read: { offset, count in
                Allocator.keepSparePages()
                do {
                    let bytes = try source.read(offset, count)
                    if offset + UInt64(count) == source.size { loop.execute { bound.value.onLastRead() } }
                    return bytes
                } catch let error as StorageError {
                    logEvent(.snapshotFailed(error.description))
                    loop.execute { bound.value.files.handle(error) }
                    throw error
                }
            }, close: { BackgroundPool.member.submit(run: source.close) })
    }

    func verifySnapshot(_ path: String, completion: @escaping (Result<SnapshotCopy, CopyFailure>) -> Void) {
        let cluster = identity.cluster
        BackgroundPool.member.run(on: loop) { () throws(StorageError) -> CopyManifest in
            try SnapshotFile.verify(path, cluster: cluster)
        } completion: { [self] result in
            if case .success(let manifest) = result { verified[path] = manifest }
            completion(result.map { SnapshotCopy(path, $0) }.mapError(CopyFailure.init))
        }
    }

    /// Hands a verified snapshot over for installation.
    func takeVerified(_ path: String) -> IncomingSnapshot {
        guard let manifest = verified.removeValue(forKey: path) else {
            fail(.failed("cannot install the snapshot \(path): it was not verified"))
        }
        // The swap would wait for its lock, or abort it.
        archiveWorker?.cancelBase()
        threads?.scrubber.interrupt()
        return IncomingSnapshot(path: path, manifest: manifest)
    }

    func remove(_ path: String) {
        verified[path] = nil
        // Leftover files are removed at the next start.
        BackgroundPool.member.submit { [logEvent] in
            do { try FileOperations.remove(path) } catch { logEvent(.snapshotFailed("\(error)")) }
        }
    }

    func recordDivergence() {
        BackgroundPool.member.submit { [path = directory.path, logEvent] in
            do throws(StorageError) {
                try MarkerFile.diverged.create(in: DataDirectory(path: path))
            } catch {
                logEvent(.divergenceNotRecorded(error.description))
            }
        }
    }

    func refresh(createsBallast: Bool) {
        survey.refresh(createsBallast: createsBallast)
    }
}

extension SnapshotCopy {
    fileprivate init(_ path: String, _ manifest: CopyManifest) {
        self.init(
            path: path, position: manifest.applied, configuration: manifest.configuration, stateHash: manifest.stateHash
        )
    }
}

extension CopyFailure {
    fileprivate init(_ error: StorageError) {
        self.init(error.description, isDiskFull: error.writeStall == .diskFull, isCorruption: error.isCorruption)
    }
}
