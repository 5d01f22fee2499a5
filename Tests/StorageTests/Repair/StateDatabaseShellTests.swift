import SQLite
import StateStore
import StorageFiles
import TestSupport
import Testing

@Suite(
    "The state database and the sqlite3 shell",
    .enabled(if: Shell.path != nil, "needs the sqlite3 command (apt-get install sqlite3)"))
struct StateDatabaseShellTests {
    private let directory: TemporaryDirectory
    /// The file of the running member.
    private let fixture: StateFixture
    /// The file of the member after it was killed or stopped.
    private let path: String

    private static let commands = [
        "SELECT count(*) FROM nodes", "VACUUM", "ANALYZE", "REINDEX", "PRAGMA optimize=0x10002", ".dump",
        "PRAGMA wal_checkpoint(TRUNCATE)", "PRAGMA journal_mode=DELETE", "PRAGMA incremental_vacuum",
        "PRAGMA user_version=1",
        "PRAGMA integrity_check", "UPDATE nodes SET value = 'other'",
    ]

    init() throws {
        directory = try TemporaryDirectory()
        try FileOperations.makeDirectories(directory.file("running"))
        fixture = try StateFixture(directory.file("running/tree.db"))
        path = directory.file("tree.db")
        try apply(1...100)
    }

    private func apply(_ indexes: ClosedRange<UInt64>) throws {
        for entry in Logs.entries(indexes) { _ = try fixture.stateMachine.apply(entry) }
        try fixture.flush()
    }

    /// Copies the files to `path` as a kill would leave them.
    private func copyFiles(_ suffixes: [String] = ["", "-wal", "-checkpoint"]) throws {
        for suffix in suffixes where Files.exists(fixture.path + suffix) {
            try Files.write(Files.read(fixture.path + suffix), to: path + suffix)
        }
    }

    private func corruptEvent(_ index: Int) throws {
        var bytes = try Files.read(path)
        let event = try #require(bytes.firstRange(of: Array("/key/\(index)value \(index)".utf8)))
        bytes[event.upperBound - 1] ^= 1
        try Files.write(bytes, to: path)
    }

    private func expectCorruption(_ body: () throws -> Void) {
        do {
            try body()
            Issue.record("no corruption was detected")
        } catch StorageError.corrupted {} catch { Issue.record(error) }
    }

    @Test(arguments: commands, [false, true])
    func stateIsUnchangedAfterShellCommand(command: String, isKilled: Bool) throws {
        let rows = try dump(fixture.path)
        if !isKilled { try fixture.close() }
        try copyFiles()
        _ = try Shell.run(path, command)
        try StateWriter(path, maxV2Events: 1000).close()
        try StateWriter.verify(path)
        #expect(try dump(path) == rows)
    }

    @Test(arguments: commands)
    func corruptEventIsNeverServedAfterShellCommand(command: String) throws {
        try fixture.close()
        try copyFiles()
        try corruptEvent(50)
        _ = try Shell.run(path, command)
        for _ in 1...2 {
            expectCorruption { try StateWriter.verify(path) }
            expectCorruption { try StateWriter(path, maxV2Events: 1000).reader().events(from: 0) { _ in true } }
        }
    }

    @Test func startAfterShellCheckpointDoesNotReadWholeFile() throws {
        #expect(try fixture.store.checkpointIfDue(force: true))
        try apply(101...400)
        try copyFiles()
        #expect(try Shell.run(path, "SELECT count(*) FROM events") == "400\n")
        #expect(!Files.exists(path + "-wal"))
        // A full verification would find this.
        try corruptEvent(200)
        #expect(try StateWriter(path, maxV2Events: 1000).state == fixture.store.state)
    }

    @Test(arguments: [false, true])
    func startVerifiesFileWhoseWALWasDeletedAfterPartialCheckpoint(isInterrupted: Bool) throws {
        try apply(101...400)
        #expect(try fixture.store.checkpointIfDue(force: true))
        let reader = try Connection(fixture.path, as: .reader)
        try apply(401...410)
        try reader.execute("BEGIN; SELECT * FROM state")
        try apply(411...420)
        #expect(try !fixture.store.checkpointIfDue(force: true))
        try copyFiles(["", "-checkpoint"])
        if isInterrupted { try Files.write([], to: path + "-checkpoint") }
        reader.close()
        // Only a full verification finds this.
        try corruptEvent(200)
        for _ in 1...2 { expectCorruption { _ = try StateWriter(path, maxV2Events: 1000) } }
    }

    @Test func walOfUnsealedFileIsKeptAndFileIsSealed() throws {
        try fixture.close()
        let old = directory.file("old.db")
        try Connection(fixture.path, as: .copier).copy(to: old)
        let writer = try Connection(old, as: .stateWriter)
        #expect(writer.needsSeal)
        try writer.execute("UPDATE events SET time = 7")
        try DiskImage(of: old).restore(to: path)
        let store = try StateWriter(path, maxV2Events: 1000, wal: WALFile.inspect(path + "-wal"))
        let killed = directory.file("killed.db")
        try DiskImage(of: path).restore(to: killed)
        try store.close()
        #expect(try Shell.run(killed, "SELECT count(*) FROM events WHERE time = 7") == "100\n")
        #expect(try Shell.run(killed, "VACUUM").contains("readonly"))
        try StateWriter.verify(killed)
    }
}
