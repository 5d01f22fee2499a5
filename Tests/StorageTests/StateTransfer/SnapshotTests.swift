import Codec
import Raft
import RaftLog
import Repair
import SQLite
import StateStore
import StateTransfer
import StorageFiles
import TestSupport
import Testing

/// A member's log and state database, opened as a server opens them.
private final class MemberDatabases {
    let directory: DataDirectory
    let log: LogStore
    let fixture: StateFixture

    init(_ path: String, create: Bool = true) throws {
        directory = DataDirectory(path: path)
        try FileOperations.makeDirectories(directory.member)
        if create { try Logs.createSmall(directory.log) }
        log = try LogStore(directory.log)
        fixture = try StateFixture(directory.stateDatabase)
    }

    /// Appends the entries, and applies them up to `applied`.
    func write(_ range: ClosedRange<UInt64>, applied: UInt64, term: Term = 1) throws {
        try log.write(nil, Logs.entries(range, term: term))
        for entry in try log.entries(after: fixture.stateMachine.applied.index, limit: .max)
        where entry.index.value <= applied {
            _ = try fixture.stateMachine.apply(entry)
        }
        try fixture.flush()
    }

    func snapshot(to path: String) throws -> CopyManifest {
        try FileOperations.remove(path)
        return try PreparedCopy(
            .snapshot(log: directory.log), of: directory.stateDatabase, identity: Logs.identity, at: path
        ).save()
    }
}

@Suite("Raft snapshots")
struct SnapshotTests {
    private let temporary: TemporaryDirectory
    private let sender: MemberDatabases
    private let file: String

    init() throws {
        temporary = try TemporaryDirectory()
        sender = try MemberDatabases(temporary.file("sender"))
        try sender.write(1...100, applied: 90, term: 2)
        file = temporary.file("snapshot")
    }

    @Test("The manifest has the position, checksum, hash and members, while the log is compacted up to it")
    func manifestDescribesSnapshotWhileLogIsCompacted() throws {
        let link = try sender.log.entries(after: 89, limit: 1)[0].position
        _ = try sender.log.compactStep(upTo: 50)
        let manifest = try sender.snapshot(to: file)
        #expect(manifest.applied == link && manifest.cluster == Logs.identity.cluster)
        #expect(manifest.stateHash == sender.fixture.stateMachine.tree.table.hash.hex)
        #expect(manifest.configuration == Configuration(voters: []))
        #expect(try SnapshotFile.verify(file, cluster: Logs.identity.cluster) == manifest)
        #expect(try BackupFile.verify(file).link == manifest.link, "a snapshot is a backup too")
        _ = try sender.log.compactStep(upTo: 90)
        #expect(try sender.snapshot(to: file).link == manifest.link, "a snapshot at the compaction point is allowed")
        _ = try sender.log.compactStep(upTo: 91)
        guard case .rejected = try #require(throws: StorageError.self, performing: { try sender.snapshot(to: file) })
        else {
            Issue.record("expected a rejection")
            return
        }
        #expect(!Files.exists(file) && !Files.exists(file + ".partial"))
    }

    @Test(
        "A tampered snapshot is rejected, and nothing in it runs",
        arguments: [
            "UPDATE backup SET applied_index = 91", "UPDATE backup SET applied_term = 1",
            "UPDATE backup SET log_checksum = -1",
            "UPDATE backup SET log_checksum = NULL",
            "UPDATE backup SET state_hash = '00'", "UPDATE backup SET schema = 3", "UPDATE state SET keys_index = 7",
            "UPDATE nodes SET value = 'x' WHERE name = '7'", "DELETE FROM nodes WHERE name = '7'",
            "UPDATE backup SET nodes = nodes + 1", "DELETE FROM backup", "DROP TABLE backup",
            "CREATE TRIGGER trap AFTER INSERT ON nodes BEGIN DELETE FROM nodes; END", "CREATE TABLE extra(x)",
            "UPDATE backup SET applied_index = 9223372036854775807",
            "UPDATE members SET id = 'zz'; INSERT INTO members VALUES ('zz','','','',0,0,'')",
            "INSERT INTO schema_migrations VALUES (99, 'future', '')",
        ])
    func tamperedSnapshotIsRejected(sql: String) throws {
        _ = try sender.snapshot(to: file)
        let connection = try Connection(file, as: .scratch)
        try connection.execute(sql)
        connection.close()
        #expect(throws: StorageError.self) { try SnapshotFile.verify(file, cluster: Logs.identity.cluster) }
    }

    @Test func snapshotWithoutPageChecksumsIsRejected() throws {
        let directory = DataDirectory(path: temporary.file("old"))
        try FileOperations.makeDirectories(directory.member)
        // The first write decides whether pages have room for checksums.
        let empty = try Connection(directory.stateDatabase, as: .scratch)
        try empty.execute(ConnectionProfile.incrementalVacuumPragma + "; CREATE TABLE first(x); DROP TABLE first")
        empty.close()
        let old = try MemberDatabases(directory.path)
        try old.write(1...100, applied: 90)
        let error = #expect(throws: StorageError.self) {
            _ = try old.snapshot(to: file)
            _ = try SnapshotFile.verify(file, cluster: Logs.identity.cluster)
        }
        #expect(error?.description.contains("no page checksums") == true)
    }

    @Test("Another cluster's snapshot, a truncated one and a missing one are rejected", arguments: [0, 1, 2])
    func foreignTruncatedOrMissingSnapshotIsRejected(variant: Int) throws {
        _ = try sender.snapshot(to: file)
        if variant == 1 { try Files.write(Array(Files.read(file).dropLast(9000)), to: file) }
        if variant == 2 { try FileOperations.remove(file) }
        #expect(throws: StorageError.self) {
            try SnapshotFile.verify(file, cluster: variant == 0 ? ClusterID(1) : Logs.identity.cluster)
        }
    }

    /// Heals a member that has written `entries` in `term`, committed those up to `commit`, voted, and lost its state
    /// database.
    private func heal(_ entries: ClosedRange<UInt64>, term: Term, commit: Index = 10, compacted: Index = 10) throws
        -> LogStore
    {
        let directory = DataDirectory(path: temporary.file("corrupt"))
        try FileOperations.makeDirectories(directory.transfer)
        try Logs.createSmall(directory.log)
        let log = try LogStore(directory.log)
        try log.write(HardState(term: 5, vote: MemberID(3), commit: commit), Logs.entries(entries, term: term))
        _ = try log.compactStep(upTo: compacted)
        try log.close()
        let repair = try StateRepair(directory)
        try repair.install(repair.accept(sender.snapshot(to: repair.replacementPath)), reason: "lost")
        repair.close()
        #expect(try dump(directory.stateDatabase) == dump(sender.directory.stateDatabase))
        return try LogStore(directory.log)
    }

    @Test(arguments: [(120, 2, 120), (90, 2, 90), (40, 2, 90), (120, 1, 90)] as [(UInt64, UInt64, UInt64)])
    func healingKeepsTermVoteAndMatchingEntries(last: UInt64, term: UInt64, lastAfterwards: UInt64) throws {
        let log = try heal(1...last, term: Term(term))
        #expect(log.hardState.term == 5 && log.hardState.vote == MemberID(3))
        #expect(try log.tail.position.index.value == lastAfterwards && log.pendingInstallation() == nil)
    }

    @Test(arguments: [(1, 10), (2, 95)] as [(UInt64, UInt64)])
    func healingRejectsSnapshotThatContradictsOrPrecedesTheLog(term: UInt64, compacted: UInt64) throws {
        #expect(throws: StorageError.self) {
            try heal(1...120, term: Term(term), commit: 100, compacted: Index(compacted))
        }
        #expect(try LogStore(temporary.file("corrupt/member/log.db")).tail.position.index == 120)
    }

    @Test("A crash at any point of an installation leaves the old or the new state, and the next start finishes it")
    func crashDuringInstallLeavesOldOrNewState() throws {
        let receiver = try MemberDatabases(temporary.file("receiver"))
        try receiver.write(1...20, applied: 15)
        try receiver.log.write(HardState(term: 5, vote: MemberID(3), commit: 12), [])
        let oldDump = try dump(receiver.directory.stateDatabase)
        let newDump = try dump(sender.directory.stateDatabase)
        let manifest = try sender.snapshot(to: file)
        // The old WAL has frames that must not be applied to the new file.
        #expect(Files.size(receiver.directory.stateDatabase + "-wal") > 0)

        let crashes = CrashImages(
            of: [
                receiver.directory.log, receiver.directory.stateDatabase, receiver.directory.incomingStateDatabase,
                file,
            ],
            into: temporary)
        try crashes.observe {
            try SnapshotInstall.stage(file, in: receiver.directory)
            try receiver.log.beginInstall(at: manifest.link, stateHash: manifest.stateHash)
            try SnapshotInstall.swap(in: receiver.directory)
            try receiver.log.finishInstall()
        }
        #expect(
            crashes.names == [
                "install.staged", "install.before-commit", "install.log-reset", "install.old-removed",
                "install.swapped",
                "install.finished",
            ])
        for (number, image) in crashes.images.enumerated() {
            let data = DataDirectory(path: temporary.file("after-\(number)"))
            try FileOperations.makeDirectories(data.path)
            try FileOperations.rename(FileOperations.directoryOf(image.files[0]), to: data.member)
            let isNew = number >= 2
            if isNew, number < 5 {
                #expect(throws: StorageError.self, "an offline tool rejects a pending installation") {
                    try DirectoryReader(data)
                }
            }
            let log = try LogStore(data.log)
            let resumed = try SnapshotInstall.resume(in: data, log: log)
            #expect(resumed == (isNew && number < 5 ? manifest.applied : nil), "\(image.name)")
            #expect(try SnapshotInstall.resume(in: data, log: log) == nil, "a second resume does nothing")
            #expect(!Files.exists(data.incomingStateDatabase))
            let fixture = try StateFixture(data.stateDatabase)
            try Verification.quickCheck(log: log, stateWriter: fixture.store)
            #expect(try dump(data.stateDatabase) == (isNew ? newDump : oldDump), "\(image.name)")
            if isNew {
                #expect(log.compactionPoint == manifest.link && log.tail == manifest.link)
                #expect(log.hardState == HardState(term: 5, vote: MemberID(3), commit: 90))
                // The receiver continues with the same checksum chain as the sender.
                try log.write(nil, sender.log.entries(after: 90, limit: .max))
                #expect(log.tail == sender.log.tail)
                for entry in try log.entries(after: 90, limit: .max) { _ = try fixture.stateMachine.apply(entry) }
                try fixture.flush()
                try Verification.quickCheck(log: log, stateWriter: fixture.store)
                #expect(FullVerification(data).findings.isEmpty)
            } else {
                #expect(log.tail.position.index == 20 && log.hardState.commit == 12)
                try log.write(nil, [Logs.entry(21)])
            }
        }
    }

    @Test("An installation resumes after a crash that left a hot journal beside the swapped file")
    func installResumesDespiteHotJournal() throws {
        let manifest = try sender.snapshot(to: file)
        let data = try MemberDatabases(temporary.file("receiver")).directory
        let log = try LogStore(data.log)
        try SnapshotInstall.stage(file, in: data)
        try log.beginInstall(at: manifest.link, stateHash: manifest.stateHash)
        try SnapshotInstall.swap(in: data)
        let interrupted = try Connection(data.stateDatabase, as: .scratch)
        for sql in ["PRAGMA journal_mode=DELETE", "BEGIN", "PRAGMA user_version=0"] { try interrupted.execute(sql) }
        let journal = try Files.read(data.stateDatabase + "-journal")
        interrupted.close()
        try Files.write(journal, to: data.stateDatabase + "-journal")
        #expect(throws: StorageError.self, "a reader cannot roll back") {
            try StateReader(path: data.stateDatabase, as: .reader)
        }

        #expect(try SnapshotInstall.resume(in: data, log: log) == manifest.applied)
        try Verification.quickCheck(log: log, stateWriter: StateFixture(data.stateDatabase).store)
    }

    @Test("Installing a snapshot with a newer term adopts that term and clears the vote")
    func installAdoptsNewerTermAndClearsVote() throws {
        let receiver = try MemberDatabases(temporary.file("receiver"))
        try sender.log.write(HardState(term: 9), [Logs.entry(101, term: 9)])
        for entry in try sender.log.entries(after: 90, limit: .max) { _ = try sender.fixture.stateMachine.apply(entry) }
        try sender.fixture.flush()
        try receiver.log.write(HardState(term: 5, vote: MemberID(3)), [])
        let manifest = try sender.snapshot(to: file)
        try receiver.log.beginInstall(at: manifest.link, stateHash: manifest.stateHash)
        #expect(receiver.log.hardState == HardState(term: 9, vote: .none, commit: 101))
        #expect(throws: StorageError.self, "a snapshot at or below the commit index is rejected") {
            try receiver.log.beginInstall(at: manifest.link, stateHash: manifest.stateHash)
        }
    }

    @Test("A staged file without an install record is discarded; a record without its file is corruption")
    func unrecordedStagedFileIsDiscardedAndMissingOneIsCorruption() throws {
        let receiver = try MemberDatabases(temporary.file("receiver"))
        let manifest = try sender.snapshot(to: file)
        try SnapshotInstall.stage(file, in: receiver.directory)
        #expect(try SnapshotInstall.resume(in: receiver.directory, log: receiver.log) == nil)
        #expect(!Files.exists(receiver.directory.incomingStateDatabase))
        try receiver.log.beginInstall(at: manifest.link, stateHash: manifest.stateHash)
        #expect(throws: StorageError.self) { try SnapshotInstall.resume(in: receiver.directory, log: receiver.log) }
    }
}
