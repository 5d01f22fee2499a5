import Codec
import History
import HistoryStore
import MVCC
import Raft
import RaftLog
import Recovery
import SQLite
import StateStore
import StateTransfer
import StorageFiles
import TestDoubles
import TestSupport
import V2Store

/// A random log for both APIs, with v3 compactions and leader changes, and the state of in-memory models after each
/// entry.
struct ModelLog {
    struct State: Equatable {
        var nodes = MemoryNodeTable()
        var keysIndex: UInt64 = 0
        var revision: Int64 = 1
        var compacted: Int64 = 0
        /// All v3 keys, at each revision that is not compacted.
        var revisions: [Result<OperationResult, MVCCError>?] = []

        init(_ tree: KeyTree<MemoryNodeTable>, _ store: MVCCStore<MemoryMVCCTable>) {
            nodes = tree.table
            keysIndex = tree.index
            revision = store.current
            compacted = store.compacted
            revisions = readable.map { store.read($0) }
        }

        /// Reads a data directory, and takes `bump` off its counters.
        init(of path: String, bump: UInt64 = 0) throws {
            let reader = try DirectoryReader(DataDirectory(path: path))
            let machine = try reader.currentState()
            var nodes = MemoryNodeTable()
            try reader.stateReader.visitAllNodes { path, node in
                nodes.put(node, at: path)
                return true
            }
            self.nodes = nodes
            keysIndex = machine.tree.index - bump
            revision = machine.revisions.current - Int64(bump)
            compacted = machine.revisions.compacted
            revisions = try readable.map { try machine.read($0) }
        }

        private var readable: [MVCC.Operation] {
            (max(1, compacted)...revision).map { revision in
                var request = RangeRequest(KeyRange([], .open))
                request.revision = revision
                return .range(request)
            }
        }
    }

    private(set) var entries: [LogEntry] = []
    /// By log index, from 0.
    private(set) var states: [State] = []

    /// Entry `index` has this time, unless it is a leader's first.
    static func time(_ index: Int) -> Int64 { SampleDirectory.startTime + Int64(index) * 1_000_000_000 }

    /// - Parameters:
    ///   - fork: From this index on, the entries are those of another seed.
    ///   - forcedAt: The index of a membership entry without a time, with which `--force-new-cluster` starts a new
    ///     timeline.
    ///   - clockSteps: The seconds by which the time of day is stepped, by index.
    init(seed: UInt64 = 1, count: Int = 60, fork: Int? = nil, forcedAt: Int? = nil, clockSteps: [Int: Int] = [:]) {
        var tree = KeyTree(table: MemoryNodeTable(), index: 0)
        var store = MVCCStore(table: MemoryMVCCTable())
        var random = SeededGenerator(seed: seed)
        var term = UInt64(2)
        let commands = RandomCommands(keys: 6, valueBytes: 300)
        states = [State(tree, store)]
        for index in 1...count {
            if index == fork { random = SeededGenerator(seed: seed + 1000) }
            let shift = clockSteps.filter { $0.key <= index }.values.reduce(0, +)
            // Two clusters never have the same times.
            let time = ModelLog.time(index + shift) - Int64(seed - 1)
            let payload: EntryPayload
            if index == 1 || index == forcedAt {
                payload = MemberFixture.add(UInt64(index), isLearner: index > 1)
                _ = tree.skipIndex()
            } else if let step = clockSteps[index] {
                let second = HistorySettings.second
                payload = ClockCodec.encode(
                    step: Int64(step) * second, ttlClockOffset: Int64(-shift) * second, time: time,
                    request: UInt64(index))
            } else if index % 17 == 0 {
                payload = .empty
                term = term + 1
            } else if index % 25 == 0 || random.chance(55) {
                let command =
                    index % 25 == 0
                    ? .compact(revision: store.current - 2)
                    : commands.next(&random, current: store.current, compacted: store.compacted)
                payload = MVCCCodec.encode(command, time: time, client: [], request: UInt64(index))
                _ = store.apply(command)
            } else {
                let command = SampleDirectory.command(time, &random)
                payload = CommandCodec.encode(command, time: time, client: [], request: UInt64(index))
                if command.operation == .expire {
                    _ = tree.expire(at: time, watched: WatchedPaths())
                } else {
                    _ = tree.apply(command, at: time, watched: WatchedPaths())
                }
            }
            entries.append(LogEntry(index: Index(UInt64(index)), term: Term(term), payload: payload))
            states.append(State(tree, store))
        }
    }
}

/// The data directory of a member that has recorded its history.
struct ArchivingMember {
    let directory: DataDirectory
    private let identity: Identity
    private let log: ModelLog

    /// - Parameters:
    ///   - segmentEnds: The indexes at which segments end. The state database has the entries up to the last of them.
    ///   - bases: The segment ends at which the member made a base snapshot.
    ///   - crashAfter: A segment end to which the state database fell back in a crash, so that the next segments
    ///     overlap.
    ///   - compactedUpTo: The index up to which the log is compacted.
    init(
        _ path: String, _ log: ModelLog, member: UInt64 = 1, cluster: UInt64 = 99,
        segmentEnds: [Int] = [15, 30, 45, 60],
        bases: [Int] = [30], crashAfter: Int? = nil, compactedUpTo: Index = 0
    ) throws {
        directory = DataDirectory(path: path)
        self.log = log
        identity = Identity(member: MemberID(member), cluster: ClusterID(cluster), origin: "new cluster")
        try FileOperations.makeDirectories(directory.history)
        for end in segmentEnds {
            try apply(upTo: end)
            if bases.contains(end) {
                let name = HistoryFile(.base(index: UInt64(end)), member: identity.member).name
                try PreparedCopy(
                    .base, of: directory.stateDatabase, identity: identity, at: directory.history + "/" + name
                ).save()
            }
            guard end == crashAfter else { continue }
            try FileOperations.copy(directory.stateDatabase, to: path + "/before")
            try apply(upTo: end + 4)
            try FileOperations.rename(path + "/before", to: directory.stateDatabase)
        }
        let hardState = HardState(term: 9, commit: compactedUpTo)
        try LogStore.create(directory.log, identity: identity, hardState: hardState, entries: log.entries)
        let store = try LogStore(directory.log)
        while try !store.compactStep(upTo: compactedUpTo) {}
        try store.close()
    }

    /// Runs the member from its stored state, and closes the segment. Each member flushes at other entries.
    private func apply(upTo end: Int) throws {
        let store = try StateWriter(directory.stateDatabase, maxV2Events: 1000)
        let machine = try StateMachine(reader: store.reader(), maxV2Events: 1000)
        let history = HistoryWriter(directory: directory.history, identity: identity)
        store.history = history
        machine.isRecording = true
        for entry in log.entries[Int(machine.applied.index.value)..<end] {
            _ = try machine.apply(entry)
            if entry.index.value % (5 + identity.member.value) == 0 { try machine.flush(to: store) }
        }
        try machine.flush(to: store)
        while try store.compactStep() {}
        try store.close()
        history.endSegment()
        for file in HistoryFile.all(in: directory.history) where file.isOpen {
            _ = try HistoryWriter.close(file, in: directory.history)
        }
    }

    /// Copies the history into an archive, and returns the directory of its timeline.
    @discardableResult
    func archive(to root: String) throws -> String {
        let timeline = try HistoryDirectory(of: directory, cluster: nil).timeline
        let target = root + "/" + (timeline?.description ?? "")
        try FileOperations.makeDirectories(target)
        for file in HistoryFile.all(in: directory.history) {
            try FileOperations.copy(directory.history + "/" + file.name, to: target + "/" + file.name)
        }
        return target
    }

    static func segment(_ first: UInt64, _ last: UInt64, member: UInt64 = 1) -> String {
        "/" + HistoryFile(.segment(first: first, last: last), member: MemberID(member)).name
    }

    static func base(_ index: UInt64) -> String { "/" + HistoryFile(.base(index: index), member: MemberID(1)).name }

    /// Flips a bit in the root page of a table, which is read only when the table is.
    static func corrupt(table: String, of file: String) throws {
        let connection = try Connection(file, as: .immutable)
        let page = Int(try connection.integer("SELECT rootpage FROM sqlite_schema WHERE name = '\(table)'") ?? 0)
        connection.close()
        var bytes = try Files.read(file)
        bytes[page * 4096 - 100] ^= 1
        try Files.write(bytes, to: file)
    }
}

/// The text of the error that `body` throws; empty if it throws none.
func failure(of body: () throws -> Any) -> String {
    do { _ = try body() } catch { return "\(error)" }
    return ""
}
