import Codec
import Foundation
import MVCC
import Raft
import SQLite
import Synchronization
import TestDoubles
import TestSupport
import Testing
import V2Store

@testable import StateStore
@testable import StateTransfer
@testable import StorageFiles

@Suite("Streamed backups and snapshots")
final class StreamTests {
    private let directory: TemporaryDirectory
    private let fixture: StateFixture
    private let file: String
    private var lastIndex: UInt64 = 0

    init() throws {
        directory = try TemporaryDirectory()
        fixture = try StateFixture(directory.file("tree.db"), maxV2Events: 5)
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

    private func freeze() throws -> FrozenState { try #require(try fixture.store.freeze(savingIn: directory.path)) }

    private var savedFiles: [String] { FileOperations.names(in: directory.path).filter { $0.hasPrefix("frozen-") } }

    private func stream(_ frozen: FrozenState? = nil) throws -> CopySource {
        try PreparedCopy(.backup, of: fixture.path, frozen: frozen ?? freeze(), identity: Logs.identity, at: file)
            .open()
    }

    private func save() throws -> CopyManifest {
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
        let before = try dump(fixture.path)
        let source = try stream()
        try write(50...300)
        #expect(try fixture.store.checkpointIfDue(force: true) && fixture.store.truncateWAL())
        #expect(fixture.store.durable.index.value == lastIndex && savedFiles.count == 1)
        try source.write(to: file)
        #expect(try BackupFile.verify(file).applied.index == 100)
        #expect(try dump(file) == before)
        #expect(try source.read(4000, 9000) == Array(Files.read(file)[4000..<13000]))
        source.close()
        fixture.store.limitFreeze(at: .zero)
        #expect(savedFiles.isEmpty)
        #expect(try save().applied.index.value == lastIndex)
    }

    @Test func overlappingStreamsEachHaveTheirOwnState() throws {
        var streams: [(source: CopySource, contents: [String])] = []
        for round in 1...3 {
            streams.append((try stream(), try dump(fixture.path)))
            try write(round * 30...round * 100)
            #expect(try fixture.store.checkpointIfDue(force: true))
        }
        for (source, contents) in streams {
            try FileOperations.remove(file)
            try source.write(to: file)
            _ = try BackupFile.verify(file)
            #expect(try dump(file) == contents)
        }
    }

    @Test func streamThatIsOpenedAfterACheckpointHasTheFrozenState() throws {
        let before = try dump(fixture.path)
        let frozen = try freeze()
        try write(1...300)
        #expect(try fixture.store.checkpointIfDue(force: true))
        try stream(frozen).write(to: file)
        #expect(try BackupFile.verify(file).applied.index == 100 && dump(file) == before)
    }

    @Test func streamSurvivesTheTruncationOfTheFile() throws {
        let before = try dump(fixture.path)
        let source = try stream()
        let size = Files.size(fixture.path)
        for number in 1...100 { try apply(Command(.delete, TreePath("/key/\(number)"))) }
        try fixture.flush()
        try fixture.store.connection.execute("PRAGMA incremental_vacuum")
        #expect(try fixture.store.truncateWAL() && Files.size(fixture.path) < size)
        try source.write(to: file)
        #expect(try BackupFile.verify(file).applied.index == 100 && dump(file) == before)
    }

    @Test func readsConcurrentWithCheckpointsReturnTheFrozenBytes() throws {
        let source = try stream()
        let expected = try source.read(0, Int(source.size))
        let progress = Progress()
        let reader = Thread {
            while !progress.isDone.load(ordering: .relaxed) {
                if (try? source.read(0, Int(source.size))) != expected {
                    progress.differences.add(1, ordering: .relaxed)
                }
                progress.reads.add(1, ordering: .sequentiallyConsistent)
            }
        }
        reader.start()
        defer { progress.isDone.store(true, ordering: .relaxed) }
        for number in 1...100 {
            try write(number...number)
            #expect(try fixture.store.checkpointIfDue(force: true))
        }
        let reads = progress.reads.load(ordering: .sequentiallyConsistent)
        while progress.reads.load(ordering: .sequentiallyConsistent) < reads + 2 { usleep(1000) }
        #expect(progress.differences.load(ordering: .relaxed) == 0)
    }

    private final class Progress: Sendable {
        let isDone = Atomic(false)
        let reads = Atomic(0)
        let differences = Atomic(0)
    }

    @Test func pageThatCannotBeSavedEndsTheTransferButNotTheCheckpoint() throws {
        let frozen = try #require(try fixture.store.freeze(savingIn: directory.file("missing")))
        let source = try stream(frozen)
        try write(1...100)
        #expect(try fixture.store.checkpointIfDue(force: true))
        let error = try #require(throws: StorageError.self) { try source.read(0, 1) }
        #expect(error.description.contains("a page could not be saved") && !error.isCorruption)
    }

    /// A thaw in the middle of a read exposes pages that contradict the freelist and the pointer map that were read
    /// before.
    @Test func pagesOfAThawedFileNeverTrap() throws {
        for number in 20...60 { try apply(Command(.delete, TreePath("/key/\(number)"))) }
        try fixture.flush()
        let frozen = try freeze()
        let pages = try CleanPages(try frozen.connect())
        _ = try pages.read(1..<pages.pageCount + 1)
        try write(101...300)
        #expect(try fixture.store.checkpointIfDue(force: true))
        fixture.store.thaw(because: "of a test")
        let failures = (1...pages.pageCount).compactMap { number -> String? in
            guard case .failure(let error) = Result(catching: { try pages.read(number..<number + 1) }) else {
                return nil
            }
            return "\(error)"
        }
        #expect(failures.contains { $0.contains("the freelist is invalid") }, "\(failures)")
    }

    @Test func growingTransactionsAreNotMistakenForALongReader() throws {
        try fixture.store.setBudget(SpaceBudget(freeBytes: 0))
        for round in 1...4 {
            try write(round * 1000...round * 1000 + 300 + round * 30)
            #expect(try fixture.store.checkpointIfDue() && fixture.store.blockedWALBytes == 0)
        }
    }

    @Test func fileIsNotFrozenWhileAnotherReaderBlocksTheCheckpoint() throws {
        let reader = try ReadTransaction(on: fixture.path)
        try write(1...1)
        #expect(try fixture.store.freeze(savingIn: directory.path) == nil)
        withExtendedLifetime(reader) {}
    }

    @Test(arguments: [true, false])
    func idleStreamOrClosedDatabaseEndsTheTransfer(isIdle: Bool) throws {
        let source = try stream()
        fixture.store.limitFreeze(at: .zero)
        _ = try source.read(0, 1)
        fixture.store.limitFreeze(at: MonotonicTime(1_000_000_000_000))
        #expect(fixture.store.isFrozen)
        if isIdle { fixture.store.limitFreeze(at: MonotonicTime(2_000_000_000_000)) } else { try fixture.close() }
        let error = try #require(throws: StorageError.self) { try source.read(0, 1) }
        #expect(error.description.contains("the transfer was aborted") && !fixture.store.isFrozen)
    }

    /// Long keys and values of all sizes leave deleted bytes in free pages, in freeblocks and at the ends of overflow
    /// pages.
    @Test(arguments: Soak.seeds(2, soak: 20))
    func deletedKeysAndValuesAreNotInTheStream(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        func text(_ word: String, upTo count: Int) -> String {
            String(
                repeating: word, count: Int.random(in: 1...(Bool.random(using: &random) ? 15 : count), using: &random))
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
        _ = try BackupFile.verify(file)
    }

    @Test(arguments: [
        nil, "UPDATE newest SET version = 9", "UPDATE newest SET sum = sum + 1", "UPDATE nodes SET modified = 1",
    ])
    func streamedFileIsWrittenOnlyIfItsKeysMatchTheStateHash(corruption: String?) throws {
        let store = try MVCCFixture(directory.file("v3.db"))
        for bytes: UInt8 in [1, 200] {
            try store.apply(.operation(.put(PutRequest(key: [bytes], value: Array(repeating: 7, count: Int(bytes))))))
        }
        try store.fixture.flush()
        let writer = corruption?.contains("nodes") == true ? fixture.store : store.fixture.store
        if let corruption { try writer.connection.execute(corruption) }
        let frozen = try #require(try writer.freeze(savingIn: directory.path))
        do {
            try PreparedCopy(.base, of: frozen.path, frozen: frozen, identity: Logs.identity, at: file).save()
            #expect(try corruption == nil && BackupFile.verify(file).keys == 2)
        } catch let error as StorageError {
            #expect(corruption != nil && error.isCorruption && !FileOperations.exists(file), "\(error)")
        }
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

    @Test func backupOfAStateThatDoesNotMatchItsHashIsNotStreamed() throws {
        try fixture.store.connection.execute("UPDATE nodes SET modified = 1")
        #expect(throws: StorageError.self) { try stream() }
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
        let store = try StateWriter(fixture.path, maxV2Events: 5)
        let frozen = try #require(try store.freeze(savingIn: directory.path))
        try stream(frozen).write(to: file)
        #expect(try BackupFile.verify(file).applied.index == 100)
        #expect(try Files.read(file).firstRange(of: Array("SECRET".utf8)) == nil)
        #expect(try Connection(fixture.path, as: .reader).text("SELECT note FROM mine") == "SECRET")
    }
}
