import Codec
import Raft
import RaftLog
import SQLite
import StateStore
import StorageFiles
import TestSupport
import V2Store

extension TreePath: ExpressibleByStringLiteral {
    public init(stringLiteral text: String) { self.init(text) }
}

/// Helpers that build logs and entries.
enum Logs {
    static let identity = Identity(member: MemberID(0xab), cluster: ClusterID(0xcd), origin: "test")

    static func entry(_ index: UInt64, term: Term = 1, value: [UInt8]? = nil) -> LogEntry {
        var command = Command(.set, TreePath("/key/\(index)"))
        command.value = value ?? Array("value \(index)".utf8)
        return LogEntry(
            index: Index(index), term: term,
            payload: CommandCodec.encode(
                command, time: Int64(index) * 1_000_000_000, client: Array("1.2.3.4:5".utf8), request: index))
    }

    static func entries(_ range: ClosedRange<UInt64>, term: Term = 1) -> [LogEntry] {
        range.map { entry($0, term: term) }
    }

    /// Creates a log without a preallocated WAL, so that copies are small.
    static func createSmall(_ path: String) throws {
        try LogStore.create(path, identity: identity, hardState: HardState(term: 5))
        let connection = try Connection(path, as: .durableWriter)
        try connection.execute("VACUUM")
        try connection.checkpoint(.truncate)
        connection.close()
    }

    /// The size of a WAL frame: its header and a page.
    static let frameBytes = 24 + 1024
    /// The root page of `hard_state`, which `0001_log_initial` creates.
    static let hardStatePage = 4

    /// The WAL's size up to the end of the last commit; preallocated space may follow.
    static func walBytes(_ path: String) throws -> Int {
        let verdict = try WALFile.inspect(path + "-wal")
        guard case .intact(let frames) = verdict else {
            throw StorageError.rejected("the WAL of \(path) is not intact: \(verdict)")
        }
        return 32 + frames * frameBytes
    }

    /// All retained entries, verified from the compaction point on.
    static func contents(of store: LogStore) throws -> [LogEntry] {
        try store.entries(after: store.compactionPoint.position.index, limit: .max)
    }
}

/// A database and its WAL as they are on disk at one instant, as a process crash would leave them.
struct DiskImage {
    var main: [UInt8]
    var wal: [UInt8]
    /// The WAL index, which also survives a process crash; empty if there is none.
    var index: [UInt8] = []

    init(main: [UInt8], wal: [UInt8]) {
        self.main = main
        self.wal = wal
    }

    /// Captures the files while the database is open.
    init(of path: String, withIndex: Bool = false) throws {
        main = try Files.read(path)
        if withIndex { index = try Files.read(path + "-shm") }
        wal = Files.exists(path + "-wal") ? try Files.read(path + "-wal") : []
    }

    func restore(to path: String) throws {
        try? FileOperations.remove(path + "-shm")
        try Files.write(main, to: path)
        try Files.write(wal, to: path + "-wal")
        if !index.isEmpty { try Files.write(index, to: path + "-shm") }
    }
}

/// A state database with a state machine on top, as the apply thread has them.
final class StateFixture {
    let path: String
    let maxV2Events: Int
    private(set) var store: StateWriter
    private(set) var reader: StateReader
    private(set) var stateMachine: StateMachine
    private var frozen: WriteBuffer?
    private var removedHash = StateHash()
    private let maxHashedSubtreeNodes: Int?

    init(_ path: String, maxV2Events: Int = 1000, maxHashedSubtreeNodes: Int? = nil) throws {
        self.path = path
        self.maxHashedSubtreeNodes = maxHashedSubtreeNodes
        self.maxV2Events = maxV2Events
        store = try StateWriter(path, maxV2Events: maxV2Events)
        reader = try StateReader(path: path, as: .reader)
        stateMachine = try StateMachine(
            reader: reader, maxV2Events: maxV2Events, maxHashedSubtreeNodes: maxHashedSubtreeNodes)
    }

    /// Freezes the write buffer, unless one is already frozen.
    func freeze() { if frozen == nil { frozen = stateMachine.freeze() } }

    /// Commits the frozen buffer without notifying the state machine.
    func write() throws {
        guard let buffer = frozen else { return }
        removedHash = try store.write(buffer)
    }

    func completeFlush() {
        if frozen != nil { _ = stateMachine.completeFlush(removedHash: removedHash) }
        frozen = nil
    }

    func finishWriting() throws {
        try write()
        completeFlush()
    }

    func flush() throws {
        if frozen != nil { try finishWriting() }
        try stateMachine.flush(to: store)
    }

    /// Shuts down cleanly and reopens.
    func restart() throws {
        try flush()
        try store.close()
        store = try StateWriter(path, maxV2Events: maxV2Events)
        reader = try StateReader(path: path, as: .reader)
        let watched = stateMachine.watched
        stateMachine = try StateMachine(
            reader: reader, maxV2Events: maxV2Events, maxHashedSubtreeNodes: maxHashedSubtreeNodes)
        stateMachine.watched = watched
    }

    func close() throws {
        try flush()
        try store.close()
    }
}

/// The rows of some tables as text; by default the v2, state and member rows of a state database.
func dump(
    _ path: String, tables: [String] = ["nodes", "change_values", "event_only_values", "events", "state", "members"]
) throws
    -> [String]
{
    let connection = try Connection(path, as: .reader)
    var lines: [String] = []
    for table in tables {
        let columns =
            try connection.text(
                "SELECT group_concat('quote(\"' || name || '\")', ' || '','' || ') FROM pragma_table_info('\(table)')")
            ?? ""
        let rows = try connection.prepare("SELECT \(columns) FROM \(table) ORDER BY 1")
        while try rows.step() { lines.append("\(table): \(rows.text(0))") }
    }
    return lines
}

/// Generates random commands over few names, so that they collide: deep and hidden paths, directories, TTLs and
/// conditions.
struct CommandSource {
    var generator: SeededGenerator
    /// The time of the next entry, in seconds.
    private(set) var now: Int64 = 1_000
    private(set) var nextIndex: UInt64

    init(seed: UInt64, firstIndex: UInt64 = 1) {
        generator = SeededGenerator(seed: seed)
        nextIndex = firstIndex
    }

    mutating func chance(_ percent: Int) -> Bool { Int.random(in: 0..<100, using: &generator) < percent }

    mutating func path(maxDepth: Int = 4) -> TreePath {
        let names = ["a", "b", "c", "_h", "a0", "a!"]
        var path = TreePath.root
        for _ in 0..<Int.random(in: 1...maxDepth, using: &generator) {
            path = path.child(Array((names.randomElement(using: &generator) ?? "a").utf8))
        }
        return path
    }

    mutating func entry() -> LogEntry {
        now += Int64.random(in: 0...2, using: &generator)
        let operations: [Command.Operation] = [
            .set, .set, .set, .set, .create, .create, .createInOrder, .update, .compareAndSwap, .delete, .delete,
            .compareAndDelete, .expire,
        ]
        var command = Command(operations.randomElement(using: &generator) ?? .set, path())
        if command.operation == .delete { command.path = path(maxDepth: 2) }
        if command.operation != .delete, command.operation != .expire {
            // Mix inline values with long ones that go to the value log.
            let maxLength = chance(70) ? 12 : 300
            command.value = (0..<Int.random(in: 0...maxLength, using: &generator)).map { _ in
                UInt8.random(in: 0...255, using: &generator)
            }
            if chance(25) { command.expiration = (now + Int64.random(in: 0...40, using: &generator)) * 1_000_000_000 }
        }
        command.isDirectory = chance(35)
        command.isRecursive = chance(60)
        if [.set, .update, .compareAndSwap].contains(command.operation) { command.isRefresh = chance(10) }
        if [.compareAndSwap, .compareAndDelete].contains(command.operation), chance(50) {
            command.previousIndex = UInt64.random(in: 1...50, using: &generator)
        }
        if command.operation == .expire { command = Command(.expire, .root) }
        defer { nextIndex += 1 }
        return LogEntry(
            index: Index(nextIndex), term: 1,
            payload: CommandCodec.encode(command, time: now * 1_000_000_000, client: [], request: nextIndex))
    }
}
