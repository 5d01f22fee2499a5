import Codec
import Raft
import SQLite
import StateTransfer
import StorageFiles
import TestSupport
import Testing
import V2Store

@Suite("Backup files")
struct BackupTests {
    private let directory: TemporaryDirectory
    private let fixture: StateFixture
    private let file: String

    init() throws {
        directory = try TemporaryDirectory()
        fixture = try StateFixture(directory.file("tree.db"))
        for entry in Logs.entries(1...200) { _ = try fixture.stateMachine.apply(entry) }
        try fixture.flush()
        file = directory.file("backup.db")
    }

    private func backUp() throws -> CopyManifest {
        try PreparedCopy(.base, of: fixture.path, identity: Logs.identity, at: file).save()
    }

    @Test("A backup is one file that records its origin and holds the state and its history")
    func backupRecordsOriginAndHoldsStateAndHistory() throws {
        let manifest = try backUp()
        #expect(manifest.member == Logs.identity.member && manifest.cluster == Logs.identity.cluster)
        #expect(manifest.applied == LogPosition(index: 200, term: 1))
        #expect(manifest.keysIndex == 200 && manifest.nodes == 201)
        #expect(manifest.time == 200_000_000_000)
        #expect(manifest.stateHash == fixture.stateMachine.tree.table.hash.hex)
        #expect(try BackupFile.verify(file) == manifest)
        #expect(try dump(file) == dump(fixture.path))
        #expect(!FileOperations.exists(file + ".partial") && !FileOperations.exists(file + "-wal"))
    }

    @Test func fileThatHasReplacedTheStateDatabaseIsNotCopied() throws {
        let lock = StateFileLock()
        let path = directory.file("member.db")
        for name in [path, directory.file("restored.db")] { try Connection(fixture.path, as: .copier).copy(to: name) }
        try lock.track(path)
        func copy() throws {
            _ = try PreparedCopy(.backup, of: path, identity: Logs.identity, at: file, lock: lock).open()
        }
        try copy()
        try FileOperations.rename(directory.file("restored.db"), to: path)
        let error = #expect(throws: StorageError.self) { try copy() }
        #expect(error?.writeStall == .removed)
        try lock.track(path)
        try copy()
    }

    @Test("Writes after a backup succeed and do not change it")
    func laterWritesSucceedAndAreNotInBackup() throws {
        let before = try dump(fixture.path)
        _ = try backUp()
        _ = try fixture.stateMachine.apply(Logs.entry(201))
        try fixture.flush()
        #expect(try dump(file) == before)
        #expect(try BackupFile.verify(file).applied.index == 200)
    }

    @Test("A cancelled backup or snapshot ends early and leaves no files")
    func cancelledCopyEndsEarlyAndLeavesNoFiles() throws {
        for entry in Logs.entries(201...3000) { _ = try fixture.stateMachine.apply(entry) }
        try fixture.flush()
        let cancellation = CancellationToken()
        cancellation.cancel()
        #expect(throws: StorageError.self) {
            try PreparedCopy(.base, of: fixture.path, identity: Logs.identity, at: file, cancellation: cancellation)
                .save()
        }
        #expect(throws: StorageError.self) {
            try PreparedCopy(
                .snapshot(log: ""), of: fixture.path, identity: Logs.identity, at: file, cancellation: cancellation
            ).save()
        }
        for suffix in ["", ".partial", "-wal", "-journal"] { #expect(FileOperations.kind(file + suffix) == nil) }
        _ = try backUp()
        #expect(throws: StorageError.self, "verification is cancelled too") {
            try BackupFile.verify(file, cancellation)
        }
    }

    @Test("An existing target file is rejected and left unchanged")
    func existingTargetIsRejectedAndKept() throws {
        try Files.write([1, 2, 3], to: file)
        let error = try #require(throws: StorageError.self) { try backUp() }
        #expect(error.description.contains(file))
        #expect(try Files.read(file) == [1, 2, 3])
    }

    @Test("A partial file from an earlier attempt is replaced")
    func leftoverPartialFileIsReplaced() throws {
        try Files.write([1, 2, 3], to: file + ".partial")
        _ = try backUp()
        #expect(!FileOperations.exists(file + ".partial"))
    }

    @Test("A corrupt state database produces no backup, not even a partial one")
    func corruptStateDatabaseLeavesNoBackup() throws {
        try fixture.close()
        var bytes = try Files.read(fixture.path)
        bytes[bytes.count - 100] ^= 1
        try Files.write(bytes, to: fixture.path)
        #expect(throws: StorageError.self) { try backUp() }
        #expect(!FileOperations.exists(file) && !FileOperations.exists(file + ".partial"))
    }

    @Test("A bit flip anywhere, or truncation, fails verification", arguments: Soak.seeds(1, soak: 3))
    func bitFlipOrTruncationFailsVerification(seed: UInt64) throws {
        _ = try backUp()
        let intact = try Files.read(file)
        var generator = SeededGenerator(seed: seed)
        let copy = directory.file("copy.db")
        func check(_ bytes: [UInt8], _ context: String) throws {
            try Files.write(bytes, to: copy)
            let error = try #require(throws: StorageError.self, "\(context), seed \(seed)") {
                try BackupFile.verify(copy)
            }
            #expect(error.description.contains(copy), "\(context), seed \(seed): \(error)")
        }
        for _ in 0..<60 {
            let offset = Int.random(in: intact.indices, using: &generator)
            var bytes = intact
            bytes[offset] ^= UInt8(1) << UInt8.random(in: 0..<8, using: &generator)
            try check(bytes, "byte \(offset)")
        }
        for size in [0, 10, 100, 4096, intact.count / 2, intact.count - 4096, intact.count - 1] {
            try check(Array(intact[..<size]), "\(size) bytes of \(intact.count)")
        }
        try check((0..<5000).map { _ in UInt8.random(in: 0...255, using: &generator) }, "noise")
    }

    @Test(
        "A backup edited through SQL no longer matches its metadata and is rejected",
        arguments: [
            ("UPDATE nodes SET value = 'x' WHERE name = '5'", "state_hash"),
            ("DELETE FROM nodes WHERE name = '5'", "state_hash"), ("UPDATE backup SET nodes = 0", "backup.nodes"),
            ("UPDATE backup SET applied_index = 199", "backup.applied_index"),
            ("UPDATE backup SET keys_index = 1", "backup.keys_index"),
            ("UPDATE backup SET state_hash = 'x'", "backup.state_hash"),
            ("UPDATE backup SET nodes = 5", "backup.nodes"),
            ("UPDATE state SET state_hash = '00000000000000000000000000000001'", "table state, checksum"),
            ("UPDATE state SET state_hash = 'short'", "table state"),
            ("UPDATE backup SET member_id = 'x y'", "table backup"),
            ("UPDATE backup SET applied_index = -4", "table backup"), ("DELETE FROM backup", "table backup"),
            ("DROP TABLE backup", "no table backup"), ("INSERT INTO schema_migrations VALUES (99, 'future', '')", "99"),
        ])
    func backupEditedWithSQLFailsVerification(sql: String, location: String) throws {
        _ = try backUp()
        let connection = try Connection(file, as: .scratch)
        try connection.execute(sql)
        connection.close()
        let error = try #require(throws: StorageError.self) { try BackupFile.verify(file) }
        #expect(error.description.contains(file) && error.description.contains(location), "\(error)")
    }

    @Test("A file that is not a backup is rejected with a message")
    func nonBackupFileIsRejectedWithMessage() throws {
        #expect(
            try #require(throws: StorageError.self) { try BackupFile.verify(directory.file("none")) }.description
                .contains("none")
        )
        try fixture.close()
        let text = try #require(throws: StorageError.self) { try BackupFile.verify(fixture.path) }.description
        #expect(text.contains("backup") && text.contains(fixture.path))
    }
}
