import NIOCore
import Raft
import ReplicaCore
import Storage

/// Makes, verifies and removes the backups and snapshots in a data directory. Each copy runs on its own thread. Confined to the
/// event loop.
final class DirectoryFiles: ReplicaFiles {
    let directory: DataDirectory
    let fileLock: StateFileLock
    /// Nil if the history is off. The history gives up its space for backups and snapshots.
    let archiveWorker: ArchiveWorker?
    /// When the last backup was verified, in nanoseconds since 1970 UTC.
    private(set) var backupTime: Int64?
    /// The source of the load by which backups are throttled.
    var applyWorker: ApplyWorker?
    var isStopping = false
    /// Called once a divergence is recorded.
    var onDiverged: () -> Void = {}
    private let loop: any EventLoop
    private let identity: Identity
    private let configuration: ReplicaConfiguration
    private let logEvent: @Sendable (ReplicaLogEvent) -> Void
    private let fail: @Sendable (StorageError) -> Never
    /// The manifests of received snapshots by path, until they are installed or removed.
    private var verified: [String: SnapshotManifest] = [:]

    init(
        _ directory: DataDirectory, _ identity: Identity, _ configuration: ReplicaConfiguration, fileLock: StateFileLock,
        archiveWorker: ArchiveWorker?, loop: any EventLoop,
        logEvent: @escaping @Sendable (ReplicaLogEvent) -> Void, fail: @escaping @Sendable (StorageError) -> Never
    ) {
        self.directory = directory
        self.identity = identity
        self.configuration = configuration
        self.fileLock = fileLock
        self.archiveWorker = archiveWorker
        self.loop = loop
        self.logEvent = logEvent
        self.fail = fail
    }

    var memberDirectory: String { directory.member }
    var divergenceMarker: String { DivergenceMarker.path(in: directory) }

    var maxSnapshotBytes: UInt64? {
        // The history shrinks as the snapshot arrives.
        let history = archiveWorker?.status.bytes ?? 0
        return FileOperations.freeBytes(directory.member).map { UInt64(max(0, $0 + history - SpaceBudget.headroomBytes)) }
    }

    /// The size limit of a state database that has `bytes` now: the quota or, without one, what fits on its disk.
    func maxStoreBytes(now bytes: UInt64) -> UInt64 {
        if configuration.quotaBytes > 0 { return configuration.quotaBytes }
        return bytes + UInt64(FileOperations.freeBytes(directory.stateDatabase) ?? 0)
    }

    func makeBackup(number: Int, isThrottled: Bool, completion: @escaping (Result<FinishedBackup, CopyFailure>) -> Void)
        -> any RunningCopy
    {
        let path = "\(directory.transfer)/backup-\(number)"
        let (statePath, identity, fileLock, cancellation) = (directory.stateDatabase, identity, fileLock, CancellationToken())
        // Throttle the copy, most of whose work is verification. A lower priority alone still delays clients by whole time
        // slices. The p99 of PUTs during a backup was 16 to 22 ms instead of 22 to 25.
        if isThrottled, let applyWorker { cancellation.throttle { if applyWorker.isUnderLoad { WorkerThread.yieldCPU() } } }
        run(on: "backup") { [archiveWorker] () throws(StorageError) -> FinishedBackup in
            archiveWorker?.makeRoomForCopy()
            WorkerThread.lowerPriority()
            let manifest = try BackupFile.make(
                stateDatabase: statePath, identity: identity, to: path, lock: fileLock, isDurable: false,
                cancellation: cancellation)
            return FinishedBackup(path: path, size: UInt64(FileOperations.size(path) ?? 0), stateHash: manifest.stateHash)
        } completion: { [self] result in
            if case .failure(let error) = result, error.isDamage(toStateOf: directory), !isStopping { fail(error) }
            if case .success = result { backupTime = WallClock.systemTime }
            completion(result.mapError(CopyFailure.init))
        }
        return cancellation
    }

    func makeSnapshot(number: Int, completion: @escaping (Result<SnapshotCopy, CopyFailure>) -> Void) -> any RunningCopy {
        let path = "\(directory.transfer)/outgoing-\(number)"
        let (statePath, log, cluster, fileLock) = (directory.stateDatabase, directory.log, identity.cluster, fileLock)
        let cancellation = CancellationToken()
        archiveWorker?.cancelBase()
        run(on: "snapshot") { [archiveWorker] () throws(StorageError) -> SnapshotManifest in
            archiveWorker?.makeRoomForCopy()
            return try SnapshotFile.make(
                stateDatabase: statePath, log: log, cluster: cluster, to: path, lock: fileLock, cancellation: cancellation)
        } completion: { [self] result in
            if case .failure(let error) = result, case .corrupted = error, !isStopping { fail(error) }
            completion(result.map { SnapshotCopy(path, $0) }.mapError(CopyFailure.init))
        }
        return cancellation
    }

    func verifySnapshot(_ path: String, completion: @escaping (Result<SnapshotCopy, CopyFailure>) -> Void) {
        let (cluster, configuration) = (identity.cluster, configuration)
        run(on: "verify") { () throws(StorageError) -> SnapshotManifest in
            try SnapshotFile.verify(path, cluster: cluster) { configuration.rejectionReason(ofClusterVersion: $0) }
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
        // The swap would wait for its lock.
        archiveWorker?.cancelBase()
        return IncomingSnapshot(path: path, manifest: manifest)
    }

    func remove(_ path: String) {
        verified[path] = nil
        // Leftover files are removed at the next start.
        do { try FileOperations.remove(path) } catch { logEvent(.snapshotFailed("\(error)")) }
    }

    func recordDivergence() {
        do {
            try DivergenceMarker.create(in: directory)
            onDiverged()
        } catch {
            logEvent(.divergenceNotRecorded(error.description))
        }
    }

    func ensureBallastFile() {
        guard !BallastFile.exists(in: directory) else { return }
        let path = directory.path
        WorkerThread(name: "reserve") { BallastFile.create(in: DataDirectory(path: path)) }.detach()
    }

    /// Runs `body` on a new thread, and `completion` on the loop.
    private func run<Value: Sendable>(
        on thread: String, _ body: @escaping @Sendable () throws(StorageError) -> Value,
        completion: @escaping (Result<Value, StorageError>) -> Void
    ) {
        let (bound, loop) = (NIOLoopBound(completion, eventLoop: loop), loop)
        WorkerThread(name: thread) {
            let result = Result<Value, StorageError>(catching: body)
            loop.execute { bound.value(result) }
        }.detach()
    }
}

extension SnapshotCopy {
    fileprivate init(_ path: String, _ manifest: SnapshotManifest) {
        self.init(path: path, position: manifest.position, configuration: manifest.configuration, stateHash: manifest.stateHash)
    }
}

extension CopyFailure {
    fileprivate init(_ error: StorageError) { self.init(error.description, isDiskFull: error.writeStall == .diskFull) }
}
