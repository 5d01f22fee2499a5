import Archiving
import Codec
import Raft
import ReplicaCore
import StateStore
import StateTransfer
import StorageFiles

/// Makes, receives and removes the snapshots of one process. Backups are not simulated.
final class SimulatedFiles: ReplicaFiles {
    private let loop: SimulatedLoop
    private let mailbox: ArchiveMailbox?
    private var lastReceived = 0
    /// The manifests of received snapshots by path, until they are installed or removed.
    private var verified: [String: CopyManifest] = [:]

    init(_ loop: SimulatedLoop, _ mailbox: ArchiveMailbox?) {
        self.loop = loop
        self.mailbox = mailbox
    }

    var memberDirectory: String { loop.host.directory.member }
    var divergenceMarker: String { "diverged" }
    var stateBytes: Int { FileOperations.size(loop.host.directory.stateDatabase) ?? 0 }
    var capacityBytes: UInt64? { nil }
    var capBytes: UInt64? { nil }
    var isExemptFromCap: Bool { false }
    func exemptIfNearCap() {}
    func makeRoom(forSnapshot bytes: UInt64) {}
    var maxSnapshotBytes: UInt64? { nil }

    func recordDivergence() { loop.host.isDiverged = true }
    func refresh(createsBallast: Bool) {}
    var archiveReports: [ArchiveReport] { mailbox?.outgoing ?? [] }
    func passToArchiver(_ report: StateReport, from member: MemberID) { mailbox?.receive(report, from: member) }
    func archive(upTo index: Index) { mailbox?.recordCaughtUp(at: index.value) }
    var catchUpRequest: Int? { mailbox?.catchUpRequest }
    func answerCatchUp(_ request: Int, at index: Index) { mailbox?.answer(request, caughtUpAt: index.value) }
    func setHasLeader(_ hasLeader: Bool) {}
    func suspendArchiving(_ isSuspended: Bool) {}

    func checkState(onSound: @escaping () -> Void) {
        loop.run(after: loop.random.within(1_000...2_000_000)) { [loop] (member) throws(StorageError) in
            loop.world.count("checks after a suspicion")
            try StateCheck.run(in: member.directory)
            onSound()
        }
    }

    func remove(_ path: String) {
        verified[path] = nil
        // The files may already belong to the next process. That one removes leftovers when it starts.
        if loop.world.running(loop.process) != nil { try? FileOperations.remove(path) }
    }

    func makeBackup(number: Int, mayBeStale: Bool, completion: @escaping (Result<FinishedBackup, CopyFailure>) -> Void)
        -> any Cancellable
    {
        loop.execute { completion(.failure(CopyFailure("not simulated", isDiskFull: false))) }
        return SimulatedLoop.Handle()
    }

    // MARK: Sending

    /// Freezes the state in one step and reads it in a later one, so that flushes and checkpoints come between.
    func makeSnapshot(number: Int, completion: @escaping (Result<OutgoingSnapshot, CopyFailure>) -> Void)
        -> any Cancellable
    {
        loop.run(after: loop.random.within(1_000...10_000)) { [self] (member) throws(StorageError) in
            guard member.isStateOpen else {
                return completion(.failure(CopyFailure("a snapshot is installed", isDiskFull: false)))
            }
            member.frozenStates[number] = try member.stateWriter.freeze(savingIn: loop.host.directory.transfer)
            loop.post(.stateDurable(member.stateWriter.durable.index))
            loop.run(after: loop.random.within(1_000...300_000)) { [self] (member) throws(StorageError) in
                completion(try makeSnapshot(number, from: member.frozenStates.removeValue(forKey: number)))
            }
        }
        return SimulatedLoop.Handle()
    }

    private func makeSnapshot(_ number: Int, from frozen: FrozenState?) throws(StorageError) -> Result<
        OutgoingSnapshot, CopyFailure
    > {
        do {
            let (bytes, manifest) = try copy(number, from: frozen)
            let source = CopySource(
                size: UInt64(bytes.count), read: { Array(bytes[Int($0)..<Int($0) + $1]) }, close: {})
            return .success(
                OutgoingSnapshot(
                    source: source, position: manifest.applied, configuration: manifest.configuration,
                    stateHash: manifest.stateHash))
        } catch .rejected(let reason) {
            loop.world.count("snapshots abandoned")
            return .failure(CopyFailure(reason, isDiskFull: false))
        } catch let error where error.isNewerFormat {
            loop.world.count("snapshots abandoned")
            return .failure(CopyFailure(error.description, isDiskFull: false))
        } catch .diskFull {
            return .failure(CopyFailure("the disk is full", isDiskFull: true))
        } catch { throw error }
    }

    private func copy(_ number: Int, from frozen: FrozenState?) throws(StorageError) -> ([UInt8], CopyManifest) {
        let directory = loop.host.directory
        let path = "\(directory.transfer)/outgoing-\(number)"
        let copy = try PreparedCopy(
            .snapshot(log: directory.log), of: directory.stateDatabase, frozen: frozen,
            identity: Identity(member: loop.host.id, cluster: World.cluster, origin: ""), at: path)
        if frozen != nil, !Leftovers.hasPages(directory.stateDatabase) {
            loop.world.count("snapshots streamed")
            let source = try copy.open()
            do { return (try source.read(0, Int(source.size)), copy.manifest) } catch {
                throw error as? StorageError ?? .failed("\(error)")
            }
        }
        // The simulated disk has no file descriptors, which `open` would need.
        defer { try? FileOperations.remove(path) }
        try copy.save()
        guard let bytes = SimulatedDisk.files.read(path, 0, FileOperations.size(path) ?? 0) else {
            throw .rejected("unreadable")
        }
        return (bytes, copy.manifest)
    }

    // MARK: Receiving

    /// Stores a transfer and offers it to the replica. `reply` is called within this step, unless the storage fails.
    func receive(
        _ transfer: SnapshotTransfer, isInterrupted: Bool, by replica: Replica,
        reply: @escaping (SnapshotOutcome) -> Void
    )
        throws(StorageError)
    {
        let sender = transfer.from.member
        let sent = transfer.snapshot
        if let reason = replica.snapshots.admit(sent.position, bytes: UInt64(transfer.bytes.count), from: sender) {
            return reply(.rejected(reason))
        }
        lastReceived += 1
        let path = "\(loop.host.directory.transfer)/incoming-\(lastReceived)"
        let bytes =
            isInterrupted ? Array(transfer.bytes.prefix(loop.random.below(transfer.bytes.count + 1))) : transfer.bytes
        let isWritten = SimulatedDisk.files.append(path, bytes)
        guard isWritten, !isInterrupted else {
            if !isWritten { try FileOperations.remove(path) }
            replica.snapshots.handleFailedTransfer(from: sender)
            return reply(.failed("interrupted"))
        }
        try FileOperations.synchronize(path)
        do { verified[path] = try SnapshotFile.verify(path, cluster: World.cluster) } catch {
            guard error.isCorruption, loop.world.hadPageFault else { throw error }
            loop.world.count("corrupt snapshots rejected")
        }
        loop.world.count("snapshots received")
        loop.host.history.gapEnds.insert(sent.position.index.value)
        let announced = SnapshotCopy(
            path: path, position: sent.position, configuration: sent.configuration, stateHash: sent.stateHash)
        replica.snapshots.receive(announced, from: sender, term: transfer.term) {
            reply($0.map { .rejected($0) } ?? .delivered)
        }
    }

    /// Reports the result of the verification in `receive`, where a storage error can end the process.
    func verifySnapshot(_ path: String, completion: @escaping (Result<SnapshotCopy, CopyFailure>) -> Void) {
        let snapshot = verified[path].map { SnapshotCopy(path, $0) }
        loop.execute {
            completion(
                snapshot.map { .success($0) } ?? .failure(CopyFailure("unsound", isDiskFull: false, isCorruption: true))
            )
        }
    }

    func takeVerified(_ path: String) -> CopyManifest? { verified.removeValue(forKey: path) }
}

extension SnapshotCopy {
    fileprivate init(_ path: String, _ manifest: CopyManifest) {
        self.init(
            path: path, position: manifest.applied, configuration: manifest.configuration, stateHash: manifest.stateHash
        )
    }
}
