import Codec
import Raft
import SQLite
import Storage
import TestSupport
import Testing
import V2Store

@Suite("Streamed backups and snapshots")
final class StreamTests {
    private let directory: TemporaryDirectory
    private let fixture: StateFixture
    private let file: String
    private var lastIndex: UInt64 = 0

    init() throws {
        directory = try TemporaryDirectory()
        fixture = try StateFixture(directory.file("tree.db"), historyEvents: 5)
        file = directory.file("backup.db")
        try write(1...100)
    }

    private func apply(_ command: Command) throws {
        lastIndex += 1
        let payload = CommandCodec.encode(command, time: Int64(lastIndex), client: [], request: lastIndex)
        _ = try fixture.stateMachine.apply(LogEntry(index: Index(lastIndex), term: 1, payload: payload))
    }

    private func set(_ path: String, _ value: String) throws {
        var command = Command(.set, TreePath(path))
        command.value = Array(value.utf8)
        try apply(command)
    }

    private func write(_ numbers: ClosedRange<Int>) throws {
        for number in numbers { try set("/key/\(number)", String(repeating: "\(number)", count: 500)) }
        try fixture.flush()
    }

    private func stream() throws -> CopySource {
        try BackupFile.stream(try #require(try fixture.store.freeze(mayBeOlder: false)), identity: Logs.identity).source
    }

    private func save() throws -> BackupManifest {
        try FileOperations.remove(file)
        try stream().write(to: file)
        return try BackupFile.verify(file)
    }

    /// As many reads as a transfer of 100 GB takes.
    @Test func sourceSurvivesVeryManyReads() throws {
        try Files.write([7], to: file)
        let source = try CopySource(consuming: file)
        #expect(try (0..<400_000).allSatisfy { _ in try source.read(0, 1) == [7] })
    }

    @Test func streamHasTheFrozenStateDespiteLaterWritesAndCheckpoints() throws {
        let (before, source) = (try dump(fixture.path), try stream())
        try write(50...300)
        #expect(try !fixture.store.checkpointIfDue(force: true) && !fixture.store.truncateWAL())
        #expect(fixture.store.blockedWALBytes == 0 && fixture.store.durable.index == 100)
        try source.write(to: file)
        #expect(try BackupFile.verify(file).applied.index == 100)
        #expect(try dump(file) == before)
        #expect(try source.read(4000, 9000) == Array(Files.read(file)[4000..<13000]))
        source.close()
        #expect(try fixture.store.checkpointIfDue(force: true))
        #expect(try save().applied.index.value == lastIndex)
    }

    @Test func frozenStateIsSharedOnlyIfItIsCurrentOrMayBeOlder() throws {
        let frozen = try #require(try fixture.store.freeze(mayBeOlder: false))
        #expect(try fixture.store.freeze(mayBeOlder: false) === frozen)
        try write(1...1)
        #expect(try fixture.store.freeze(mayBeOlder: false) == nil)
        #expect(try fixture.store.freeze(mayBeOlder: true) === frozen)
    }

    @Test func fileIsNotFrozenWhileAnotherReaderBlocksTheCheckpoint() throws {
        let reader = try ReadTransaction(on: fixture.path)
        try write(1...1)
        #expect(try fixture.store.freeze(mayBeOlder: true) == nil)
        withExtendedLifetime(reader) {}
    }

    @Test(arguments: [true, false])
    func idleStreamOrClosedDatabaseEndsTheTransfer(isIdle: Bool) throws {
        let source = try stream()
        fixture.store.limitFreeze(at: 0)
        _ = try source.read(0, 1)
        fixture.store.limitFreeze(at: 1_000_000_000_000)
        #expect(fixture.store.isFrozen)
        if isIdle { fixture.store.limitFreeze(at: 2_000_000_000_000) } else { try fixture.close() }
        let error = try #require(throws: StorageError.self) { try source.read(0, 1) }
        #expect(error.description.contains("the transfer was aborted") && !fixture.store.isFrozen)
    }

    /// Long keys and values of all sizes leave deleted bytes in free pages, in freeblocks and at the ends of overflow pages.
    @Test(arguments: Soak.seeds(2, soak: 20))
    func deletedKeysAndValuesAreNotInTheStream(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        func text(_ word: String, upTo count: Int) -> String {
            String(repeating: word, count: Int.random(in: 1...(Bool.random(using: &random) ? 15 : count), using: &random))
        }
        var secrets: [String] = []
        for number in 0..<120 {
            secrets.append("/mixed/\(number)" + text("SECRET", upTo: 400))
            try set(secrets[number], text("SECRET", upTo: 3000))
            try set("/mixed/\(number)" + text("public", upTo: 400), text("public", upTo: 3000))
        }
        try fixture.flush()
        for path in secrets { try apply(Command(.delete, TreePath(path))) }
        try write(1...10)
        for number in 0..<40 { try set("/later/\(number)" + text("public", upTo: 400), text("public", upTo: 1500)) }
        try write(1...10)
        _ = try save()
        #expect(try dump(file) == dump(fixture.path))
        #expect(try Files.read(fixture.path).firstRange(of: Array("SECRET".utf8)) != nil)
        #expect(try Files.read(file).firstRange(of: Array("SECRET".utf8)) == nil, "seed \(seed)")
        try SnapshotFile.verifyPages(file)
    }

    @Test func corruptPageIsNeverSent() throws {
        try fixture.restart()
        let source = try stream()
        var bytes = try Files.read(fixture.path)
        let offset = try #require(bytes.firstRange(of: Array(String(repeating: "77", count: 100).utf8))).lowerBound
        bytes[offset] ^= 1
        try Files.write(bytes, to: fixture.path)
        let error = try #require(throws: StorageError.self) { try source.write(to: file) }
        #expect(error.isCorruption)
    }

    @Test func flippedBitInAReceivedFileFailsThePageCheck() throws {
        _ = try save()
        var bytes = try Files.read(file)
        bytes[bytes.count / 2] ^= 1
        try Files.write(bytes, to: file)
        #expect(throws: StorageError.self) { try SnapshotFile.verifyPages(file) }
    }

    @Test func operatorsOwnObjectsAreLeftOutAndStayInTheDatabase() throws {
        try fixture.close()
        let connection = try Connection(fixture.path, as: .stateWriter)
        try connection.execute(
            """
            CREATE TABLE backup(note UNIQUE); INSERT INTO backup VALUES ('SECRET'); CREATE INDEX "a""b" ON nodes(modified);
            CREATE VIEW mine AS SELECT * FROM backup
            """)
        connection.close()
        let store = try StateWriter(fixture.path, historyEvents: 5)
        try BackupFile.stream(try #require(try store.freeze(mayBeOlder: false)), identity: Logs.identity).source.write(to: file)
        #expect(try BackupFile.verify(file).applied.index == 100)
        #expect(try Files.read(file).firstRange(of: Array("SECRET".utf8)) == nil)
        #expect(try Connection(fixture.path, as: .reader).text("SELECT note FROM mine") == "SECRET")
    }
}
