import Raft
import Storage
import TestSupport
import Testing

@Suite("Copies that an earlier release left behind")
struct LeftoverCopyTests {
    private let temporary: TemporaryDirectory
    private let directory: DataDirectory

    init() throws {
        temporary = try TemporaryDirectory()
        directory = DataDirectory(path: temporary.file("data"))
        try FileOperations.makeDirectories(directory.member)
    }

    private func makeStateDatabase(_ path: String, applied: Index) throws {
        let store = try StateWriter(path, historyEvents: 10)
        var buffer = WriteBuffer()
        buffer.state = store.state
        buffer.state.applied = LogPosition(index: applied, term: 1)
        try store.write(buffer)
        try store.closeAsFile()
    }

    @Test("A partial copy of the log is removed, and a complete one replaces the log")
    func completeLogCopyIsInstalled() throws {
        for suffix in ["", "-wal", "-shm", ".next.partial", ".next.partial-wal"] {
            try Files.write([1], to: directory.log + suffix)
        }
        try FileReplacement.resumeLog(in: directory)
        #expect(FileOperations.names(in: directory.member) == ["log.db", "log.db-shm", "log.db-wal"])
        try Files.write([2], to: directory.log + ".next")
        try FileReplacement.resumeLog(in: directory)
        #expect(try FileOperations.names(in: directory.member) == ["log.db"] && Files.read(directory.log) == [2])
    }

    @Test(
        "A copy of the state database is used only if the log reaches back to it",
        arguments: [(5, 10), (10, 10), (11, 20)] as [(UInt64, UInt64)])
    func stateCopyOlderThanLogIsDiscarded(compactedUpTo: UInt64, applied: UInt64) throws {
        try LogStore.create(directory.log, identity: Logs.identity, hardState: HardState(term: 1), entries: Logs.entries(1...20))
        let log = try LogStore(directory.log)
        _ = try log.compactStep(upTo: Index(compactedUpTo))
        try makeStateDatabase(directory.stateDatabase, applied: 20)
        try makeStateDatabase(directory.stateDatabase + ".next", applied: 10)
        try FileReplacement.resumeState(in: directory, log: log)
        #expect(try StateWriter(directory.stateDatabase, historyEvents: 10).state.applied.index == Index(applied))
        #expect(!FileOperations.exists(directory.stateDatabase + ".next"))
    }
}
