import Archiving
import Codec
import HistoryStore
import MVCC
import Members
import Raft
import StateStore
import StateTransfer
import StorageFiles

/// A cluster of an `ArchiveSimulation`. One log, to which the simulation appends, takes the place of Raft.
final class ScriptedCluster {
    private(set) var log: [LogEntry]
    let members: [ScriptedMember]

    init(log: [LogEntry], members: [ScriptedMember]) {
        self.log = log
        self.members = members
    }

    var timeline: Timeline {
        Timeline(
            cluster: World.cluster, number: log.reduce(Timeline.unassigned) { Timeline.number(after: $1, was: $0) })
    }

    private var next: (index: Index, term: Term) { (Index(UInt64(log.count) + 1), log.last?.term ?? Term(1)) }

    /// Appends an entry that ends the timeline, as the bootstrap and `--force-new-cluster` do.
    func fork(_ change: MembershipChange) { log.append(Timeline.fork(change, index: next.index, term: next.term)) }

    /// Appends the empty entry of a new leader.
    func elect() { log.append(LogEntry(index: next.index, term: Term(next.term.value + 1), payload: .empty)) }

    /// - Parameter time: Unique within the simulation, so that no two clusters make the same write.
    func write(at time: Int64) {
        let put = PutRequest(key: Array("key\(log.count % 4)".utf8), value: Array("\(time)".utf8))
        let payload = MVCCCodec.encode(.operation(.put(put)), time: time, client: [], request: 0)
        log.append(LogEntry(index: next.index, term: next.term, payload: payload))
    }
}

/// A member of a `ScriptedCluster`: its volume, and the process that runs on it.
final class ScriptedMember {
    /// The files of a volume at one moment, by their paths within it.
    struct Snapshot {
        fileprivate let identity: Identity
        fileprivate let logEnd: Int
        fileprivate let files: [(path: String, bytes: [UInt8])]
    }

    let identity: Identity
    let volume: String
    /// The number of entries that its Raft log would have.
    private(set) var logEnd = 0
    /// Nil while the member is down.
    var process: ScriptedProcess?

    init(_ identity: Identity, on volume: String) {
        self.identity = identity
        self.volume = volume
    }

    init(_ snapshot: Snapshot, on volume: String) throws(StorageError) {
        identity = snapshot.identity
        logEnd = snapshot.logEnd
        self.volume = volume
        for (path, bytes) in snapshot.files {
            guard SimulatedDisk.files.append(volume + path, bytes) else { throw .failed("cannot write \(path)") }
            try FileOperations.synchronize(volume + path)
        }
    }

    var directory: DataDirectory { DataDirectory(path: volume + "/data") }

    func snapshot() -> Snapshot {
        let paths = [directory.member, directory.history].flatMap { parent in
            FileOperations.names(in: parent).map { parent + "/" + $0 }
        }
        let files = paths.compactMap { path in
            SimulatedDisk.files.read(path, 0, FileOperations.size(path) ?? 0).map {
                (path: String(path.dropFirst(volume.count)), bytes: $0)
            }
        }
        return Snapshot(identity: identity, logEnd: logEnd, files: files)
    }

    /// Applies and flushes the entries that the process lacks.
    func apply(_ log: some Collection<LogEntry>) throws(StorageError) {
        guard let process else { return }
        logEnd = max(logEnd, log.count)
        for entry in log.dropFirst(Int(process.machine.applied.index.value)) { _ = try process.machine.apply(entry) }
        try process.machine.flush(to: process.store)
    }
}

/// The real stores and `Archiver` of a `ScriptedMember`. Its work waits until the simulation runs it.
final class ScriptedProcess {
    /// Receives the archiver's requests during a step.
    private final class Outbox {
        var work: [ArchiverWork] = []
        var events: [ArchiverEvent] = []
    }

    /// Work that has been started and has not run yet.
    struct Job {
        /// Unique within the simulation.
        let number: Int
        let work: ArchiverWork
    }

    let store: StateWriter
    let machine: StateMachine
    let writer: HistoryWriter
    let archiver: Archiver
    var jobs: [Job] = []
    private let outbox = Outbox()

    /// - Parameter isForcing: Whether this start has `--force-new-cluster`.
    init(_ member: ScriptedMember, _ settings: HistorySettings, _ archive: SimulatedArchive, isForcing: Bool)
        throws(StorageError)
    {
        let directory = member.directory
        try FileOperations.removeTree(directory.transfer)
        try FileOperations.makeDirectories(directory.transfer)
        if isForcing { try MarkerFile.survivor.create(in: directory) }
        store = try StateWriter(directory.stateDatabase, maxV2Events: World.maxV2Events)
        machine = try StateMachine(
            reader: StateReader(path: directory.stateDatabase, as: .reader), maxV2Events: World.maxV2Events)
        writer = HistoryWriter(directory: directory.history, identity: member.identity)
        var host = ArchiverHost(
            start: { [outbox] in outbox.work.append($0) }, runCommand: { _, _, _ in },
            report: { [outbox] in outbox.events.append($0) })
        archive.connect(&host)
        archiver = Archiver(
            directory, settings, writer: writer, logEnd: Index(UInt64(member.logEnd)),
            lock: StateFileLock(), host: host)
        machine.isRecording = true
        store.history = writer
    }

    func step(at time: ArchiverTime) -> (work: [ArchiverWork], events: [ArchiverEvent]) {
        archiver.step(at: time)
        defer {
            outbox.work = []
            outbox.events = []
        }
        return (outbox.work, outbox.events)
    }
}
