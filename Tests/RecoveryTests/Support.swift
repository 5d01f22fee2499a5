import Codec
import Foundation
import Members
import Raft
import RaftLog
import SQLite
import StateStore
import StorageFiles
import TestSupport
import Testing
import V2Store

/// A temporary directory for one test, removed when the test ends.
final class TestDirectory {
    let path: String

    init() {
        // Prefer tmpfs, because these tests write gigabytes.
        let memory = "/dev/shm"
        let root = access(memory, W_OK) == 0 ? memory : FileManager.default.temporaryDirectory.path
        path = root + "/etclite-recovery-\(UUID().uuidString)"
        try? FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
    }

    deinit { try? FileManager.default.removeItem(atPath: path) }

    func callAsFunction(_ name: String) -> String { path + "/" + name }
}

/// A data directory generated from a seed with the server's storage code, and an in-memory model of its contents.
struct SampleDirectory {
    struct SampleOptions {
        var seed: UInt64 = 1
        var entries = 300
        /// The number of trailing entries that are in the log but not in the state database.
        var unapplied = 40
        /// The index up to which the log is compacted.
        var compactedUpTo: UInt64?
        /// Leaves the WAL files without a final checkpoint, as a killed process does.
        var killed = false
        var maxV2Events = 1000
        /// If false, the log's WAL has no preallocated space, which every reader would scan.
        var isWALPreallocated = true
        /// With a second voter, the last ten entries are not known to be committed.
        var hasSecondVoter = false
    }

    static let member = MemberID(0x8e9e_05c5_2164_694d)
    static let cluster = ClusterID(0xcdf8_1818_e3e9_6666)
    static let startTime: Int64 = 1_700_000_000_000_000_000

    let path: String
    var model = KeyTree(table: MemoryNodeTable(), index: 0)
    var hash = StateHash()
    var last: UInt64 = 0

    var directory: DataDirectory { DataDirectory(path: path) }

    init(_ path: String, _ options: SampleOptions = SampleOptions()) throws {
        self.path = path
        let building = options.killed ? path + ".running" : path
        let directory = DataDirectory(path: building)
        try FileOperations.makeDirectories(directory.member)
        try LogStore.create(
            directory.log,
            identity: Identity(member: SampleDirectory.member, cluster: SampleDirectory.cluster, origin: "new cluster"))
        if !options.isWALPreallocated {
            let connection = try Connection(directory.log, as: .durableWriter)
            try connection.execute("VACUUM")
            try connection.checkpoint(.truncate)
            connection.close()
        }
        let log = try LogStore(directory.log)
        let tree = try StateWriter(directory.stateDatabase, maxV2Events: options.maxV2Events)
        let stateMachine = try StateMachine(reader: tree.reader(), maxV2Events: options.maxV2Events)
        var generator = SeededGenerator(seed: options.seed)
        var batch: [LogEntry] = []
        for number in 1...UInt64(options.entries) {
            batch.append(
                LogEntry(
                    index: Index(number), term: Term(number <= 150 ? 2 : 3),
                    payload: payload(number, options, &generator)))
            guard batch.count == 10 || number == UInt64(options.entries) else { continue }
            try log.write(HardState(term: 3, vote: SampleDirectory.member, commit: log.tail.position.index), batch)
            try log.checkpointIfDue()
            for entry in batch where entry.index.value <= UInt64(options.entries - options.unapplied) {
                _ = try stateMachine.apply(entry)
            }
            if number % 50 == 0 { try stateMachine.flush(to: tree) }
            if number == 200, options.killed { _ = try tree.checkpointIfDue(force: true) }
            for entry in batch { applyToModel(entry) }
            batch = []
        }
        try stateMachine.flush(to: tree)
        last = UInt64(options.entries)
        for entry in model.table.all { hash.add(entry.path, entry.node) }
        if let cut = options.compactedUpTo { while try !log.compactStep(upTo: Index(cut)) {} }
        if options.killed { try copyAsKilled(from: directory) }
        try log.close()
        try tree.close()
        if options.killed { try FileManager.default.removeItem(atPath: building) }
    }

    private func copyAsKilled(from running: DataDirectory) throws {
        try FileOperations.makeDirectories(directory.member)
        for name in ["log.db", "log.db-wal", "tree.db", "tree.db-wal"] {
            try FileOperations.copy(running.member + "/" + name, to: directory.member + "/" + name)
        }
    }

    private mutating func applyToModel(_ entry: LogEntry) {
        guard let command = CommandCodec.decode(entry.payload) else {
            if entry.payload.kind == EntryKind.membership.rawValue { _ = model.skipIndex() }
            return
        }
        let time = entry.payload.time
        if command.operation == .expire {
            _ = model.expire(at: time, watched: WatchedPaths())
        } else {
            _ = model.apply(command, at: time, watched: WatchedPaths())
        }
    }

    private func payload(_ number: UInt64, _ options: SampleOptions, _ generator: inout SeededGenerator) -> EntryPayload
    {
        let time = SampleDirectory.startTime + Int64(number) * 1_000_000_000
        switch number {
        case 1, 151: return .empty
        case 2:
            return MembershipCodec.encode(
                .add(Member(id: SampleDirectory.member, peerURLs: ["http://localhost:2380"])), time: time, request: 0)
        case 3:
            return MembershipCodec.encode(
                .publish(SampleDirectory.member, name: "default", clientURLs: ["http://localhost:2379"]), time: time,
                request: 0)
        case 5 where options.hasSecondVoter:
            return MembershipCodec.encode(
                .add(Member(id: MemberID(2), peerURLs: ["http://b:2380"])), time: time, request: 0)
        case 4: return MembershipCodec.encode(.clusterVersion("2.3.0"), time: time, request: 0)
        default:
            return CommandCodec.encode(
                Self.command(time, &generator), time: time, client: Array("127.0.0.1:\(4000 + number)".utf8),
                request: number)
        }
    }

    static func command(_ time: Int64, _ generator: inout SeededGenerator) -> Command {
        let names = ["a", "b", "_hidden", "c", "ü"]
        var path = ""
        for _ in 0...Int.random(in: 0...2, using: &generator) {
            path += "/" + (names.randomElement(using: &generator) ?? "a")
        }
        let number = UInt64.random(in: 0...999_999, using: &generator)
        // One value in four is too long to be stored inline in its node's row.
        let value =
            Array("value \(number)".utf8) + Array(repeating: UInt8(ascii: "+"), count: number % 4 == 0 ? 300 : 0)
        var command = Command(.set, TreePath(path))
        switch Int.random(in: 0..<20, using: &generator) {
        case 0..<10: command.value = value
        case 10:
            command.value = value
            command.expiration = time + Int64.random(in: 1...50, using: &generator) * 1_000_000_000
        case 11: command.isDirectory = true
        case 12, 13:
            command.operation = .createInOrder
            command.value = value
        case 14:
            command.operation = .update
            command.value = value
        case 15: command.operation = .delete
        case 16:
            command.operation = .delete
            command.isDirectory = true
            command.isRecursive = true
        case 17:
            command.operation = .compareAndSwap
            command.value = value + [0, 255]
            command.previousIndex = UInt64.random(in: 1...60, using: &generator)
        case 18: command = Command(.expire, .root)
        default:
            command.operation = .create
            command.value = value
        }
        return command
    }
}

/// The files of a `SampleDirectory`, for tests that need many copies of it.
struct SampleImage: Sendable {
    private let files: [String: Data]

    init(compactedUpTo: UInt64? = nil) throws {
        let scratch = TestDirectory()
        let sample = try SampleDirectory(scratch("d"), .init(compactedUpTo: compactedUpTo, isWALPreallocated: false))
        files = withExtendedLifetime(scratch) { contents(sample.directory.member) }
    }

    func copy(to path: String) throws -> DataDirectory {
        let directory = DataDirectory(path: path)
        try FileOperations.makeDirectories(directory.member)
        for (name, bytes) in files { try Files.write(Array(bytes), to: directory.member + "/" + name) }
        return directory
    }
}

/// Returns the contents of every file under `path`, except the `-shm` files that SQLite creates to read a WAL.
func contents(_ path: String) -> [String: Data] {
    var contents: [String: Data] = [:]
    for name in FileManager.default.enumerator(atPath: path)?.compactMap({ $0 as? String }) ?? []
    where !name.hasSuffix("-shm") {
        contents[name] = FileManager.default.contents(atPath: path + "/" + name) ?? Data()
    }
    return contents
}
