import Codec
import Raft
import RaftLog
import ReplicaCore
import StateStore
import StateTransfer
import StorageFiles

/// The stores of a member's data directory, opened in the same steps as in `OpenedStores.open`.
struct OpenedMember {
    let directory: DataDirectory
    let log: LogStore
    let stateWriter: StateWriter
    let stateReader: StateReader
    let stateMachine: StateMachine
    let termRuns: TermRuns
    /// Whether the WAL of the state database had valid transactions after an invalid frame.
    let hasLostFrames: Bool
    /// Whether the whole state database was read, although a checkpoint marker was there. A full disk can leave none.
    let wasVerifiedDespiteMarker: Bool

    init(_ directory: DataDirectory) throws(StorageError) {
        self.directory = directory
        try FileOperations.makeDirectories(directory.transfer)
        for name in FileOperations.names(in: directory.transfer) {
            try FileOperations.remove(directory.transfer + "/" + name)
        }
        log = try LogStore(directory.log)
        _ = try SnapshotInstall.resume(in: directory, log: log)
        guard FileOperations.exists(directory.stateDatabase) || log.compactionPoint == .origin else {
            throw .corrupted(
                file: directory.stateDatabase, location: "the file",
                reason: "it is missing, and the log has been compacted")
        }
        let wal = try WALFile.inspect(ofState: directory.stateDatabase)
        var doubt: StateWriter.Doubt?
        let hadMarker = FileOperations.size(directory.stateDatabase + "-checkpoint") ?? 0 > 0
        stateWriter = try StateWriter(directory.stateDatabase, maxV2Events: World.maxV2Events, wal: wal) { doubt = $0 }
        hasLostFrames = wal.isCorrupted
        wasVerifiedDespiteMarker = doubt != nil && hadMarker
        try Verification.quickCheck(log: log, stateWriter: stateWriter)
        stateReader = try StateReader(path: directory.stateDatabase, as: .reader)
        stateMachine = try StateMachine(
            reader: stateReader, maxV2Events: World.maxV2Events, leases: stateWriter.takeLeases())
        termRuns = try log.termRuns()
    }

    func stored(isDiverged: Bool) throws(StorageError) -> StoredReplica {
        let applied = stateMachine.applied.index
        let contents = StoredReplica.Log(
            hardState: log.hardState, terms: termRuns, changes: try log.configurationChanges(applied: applied),
            unapplied: try log.membershipEntries(after: applied), bytes: try log.bytesUsed())
        return StoredReplica(
            member: log.identity.member, cluster: log.identity.cluster, log: contents,
            state: AppliedState(stateMachine), durable: stateWriter.durable.index,
            isDiverged: isDiverged)
    }
}
