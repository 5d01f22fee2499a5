import Foundation
import History
import Raft
import RaftLog
import Recovery
import Repair
import SQLite
import StateStore
import StateTransfer
import StorageFiles
import Testing
import V2Store

@Suite("Backup, restore, replay and offline compaction")
struct OfflineRebuildTests {
    /// Opens a directory as a server does, and applies the whole log.
    private func start(_ path: String) throws -> (log: LogStore, tree: StateWriter, applier: StateMachine) {
        let directory = DataDirectory(path: path)
        _ = try directory.openForServing()
        let log = try LogStore(directory.log)
        let tree = try StateWriter(directory.stateDatabase, maxV2Events: 1000)
        try Verification.quickCheck(log: log, stateWriter: tree)
        let applier = try StateMachine(reader: tree.reader(), maxV2Events: 1000)
        for entry in try log.entries(after: applier.applied.index, limit: .max) { _ = try applier.apply(entry) }
        return (log, tree, applier)
    }

    private func expectSameTree(_ path: String, _ sample: SampleDirectory) throws {
        var found = MemoryNodeTable()
        try KeyListing(path).visit(.root, recursive: true, hidden: true) { path, node in found.put(node, at: path) }
        #expect(found == sample.model.table)
    }

    /// A file copy that spans a change of the leader has a log of term 2, and a later state of term 3.
    @Test func stateOfALaterTermDoesNotCommitTheEndOfAShorterLog() throws {
        let scratch = TestDirectory()
        let copy = try SampleDirectory(scratch("copy"), .init(entries: 140, hasSecondVoter: true))
        let later = try SampleDirectory(scratch("later"), .init(entries: 200, unapplied: 10, hasSecondVoter: true))
        try FileOperations.rename(later.directory.stateDatabase, to: copy.directory.stateDatabase)
        var replay = Replay()
        replay.to = .index(135)
        #expect(throws: StorageError.self) { try replay.run(copy.path, into: scratch("uncommitted")) }
        replay.to = .index(130)
        _ = try replay.run(copy.path, into: scratch("committed"))
    }

    @Test func divergedMemberIsNeitherBackedUpNorExported() throws {
        let scratch = TestDirectory()
        let sample = try SampleDirectory(scratch("d"))
        try MarkerFile.diverged.create(in: sample.directory)
        let errors = [
            #expect(throws: StorageError.self) { _ = try Backup.make(of: sample.path, to: scratch("backup")) },
            #expect(throws: StorageError.self) { _ = try Backup.make(ofStateIn: sample.path, to: scratch("backup")) },
            #expect(throws: StorageError.self) { _ = try EtcdExport.run(sample.path, to: scratch("backup")) },
        ]
        #expect(errors.allSatisfy { $0?.description.contains("back up another member") == true }, "\(errors)")
        #expect(!FileOperations.exists(scratch("backup")))
    }

    @Test func divergedMemberFailsCheckAndStaysMarkedInItsCopies() throws {
        let scratch = TestDirectory()
        let sample = try SampleDirectory(scratch("d"))
        try MarkerFile.diverged.create(in: sample.directory)
        _ = try Compaction.run(sample.path, into: scratch("compacted"))
        _ = try Replay().run(sample.path, into: scratch("replayed"))
        for name in ["d", "compacted", "replayed"] {
            let findings = FullVerification(DataDirectory(path: scratch(name))).findings
            #expect(findings.contains { "\($0)".contains("differs from the majority's") }, "\(name): \(findings)")
        }
    }

    @Test("A backup contains every acknowledged write and opens in plain SQLite", arguments: [false, true])
    func backupContainsAcknowledgedWritesAndOpensInSQLite(killed: Bool) throws {
        let scratch = TestDirectory()
        let sample = try SampleDirectory(scratch("d"), .init(killed: killed))
        let before = contents(sample.path)
        let manifest = try Backup.make(of: sample.path, to: scratch("b")).manifest
        #expect(contents(sample.path) == before)
        #expect(manifest.stateHash == sample.hash.hex)
        #expect(manifest.applied == LogPosition(index: 300, term: 3))
        #expect(manifest.keysIndex == sample.model.index)
        #expect(manifest.nodes == sample.model.table.count)
        #expect(try BackupFile.verify(scratch("b")) == manifest)
        #expect(Set(try FileManager.default.contentsOfDirectory(atPath: scratch.path)) == ["b", "d"])
        let connection = try Connection(scratch("b"), as: .immutable)
        #expect(try connection.integer("SELECT count(*) FROM v2_keys") == Int64(sample.model.table.count))
        // Byte 18 is 3 if the file is sealed, and byte 19 is 1 if it is not in WAL mode
        // (sqlite.org/fileformat2.html#the_database_header).
        #expect(try #require(FileManager.default.contents(atPath: scratch("b")))[18...19] == Data([3, 1]))
        let hot = try PreparedCopy(
            .base, of: sample.directory.stateDatabase,
            identity: Identity(member: manifest.member, cluster: manifest.cluster, origin: ""),
            at: scratch("hot")
        ).save()
        #expect(hot.applied.index == 260)
        #expect(try #require(FileManager.default.contents(atPath: scratch("hot")))[18...19] == Data([3, 1]))
        #expect(throws: StorageError.self) { try Backup.make(of: sample.path, to: scratch("b")) }
        #expect(throws: StorageError.self) { try Backup.make(of: sample.path, to: sample.directory.stateDatabase) }
    }

    @Test("A restored directory has new IDs and the same keys and indexes, and old watchers get error 401")
    func restoreKeepsKeysAndIndexesWithNewIdentity() throws {
        let scratch = TestDirectory()
        let sample = try SampleDirectory(scratch("d"))
        _ = try Backup.make(of: sample.path, to: scratch("b"))
        let restore = Restore(name: "new", peerURLs: ["http://10.0.0.1:2380"], bump: 0)
        let report = try restore.run(scratch("b"), into: scratch("n"))
        #expect(report.member.identity.member != SampleDirectory.member)
        #expect(report.member.identity.cluster != SampleDirectory.cluster)
        #expect(report.member.counters.keysIndex == sample.model.index)
        try expectSameTree(scratch("n"), sample)
        #expect(try Check.run(scratch("n")).findings == [])
        let server = try start(scratch("n"))
        #expect(server.log.identity == report.member.identity)
        #expect(server.applier.applied == LogPosition(index: 300, term: 3))
        #expect(server.applier.tree.index == sample.model.index)
        #expect(server.applier.members.map(\.id) == [report.member.identity.member])
        #expect(server.applier.members.map(\.peerURLs) == [["http://10.0.0.1:2380"]])
        guard
            case .cleared = try server.applier.searchEvents(
                of: TreePath("/a"), recursive: true, since: sample.model.index)
        else {
            Issue.record("a watcher of the old cluster must get an index-cleared error")
            return
        }
        guard
            case .nothing = try server.applier.searchEvents(
                of: TreePath("/a"), recursive: true, since: sample.model.index + 1)
        else {
            Issue.record("a watch at the next index must wait")
            return
        }
        var other = restore
        other.bump = 1000
        let bumped = try other.run(scratch("b"), into: scratch("other"))
        #expect(bumped.member.identity.member != report.member.identity.member)
        #expect(try KeyListing(scratch("other")).index == sample.model.index + 1000)
        other.bump = .max
        #expect(throws: StorageError.self) { try other.run(scratch("b"), into: scratch("far")) }
        #expect(throws: StorageError.self) { try restore.run(scratch("b"), into: scratch("n")) }
        #expect(!FileManager.default.fileExists(atPath: scratch("far.partial")))
    }

    @Test("A replay from the first entry reproduces the state and verifies it", arguments: [1, 2, 3] as [UInt64])
    func fullReplayReproducesAndVerifiesState(seed: UInt64) throws {
        let scratch = TestDirectory()
        let sample = try SampleDirectory(scratch("d"), .init(seed: seed))
        let before = contents(sample.path)
        let report = try Replay().run(sample.path, into: scratch("n"))
        #expect(contents(sample.path) == before)
        #expect(report.replay.start == .empty)
        #expect(report.replay.replayed == 300)
        #expect(report.isSameAsSource == true)
        #expect(report.state.hash == sample.hash)
        let check = try Check.run(scratch("n"))
        #expect(check.findings == [])
        #expect(check.isVerifiedByReplay)
        try expectSameTree(scratch("n"), sample)
        #expect(try start(scratch("n")).log.identity.member == SampleDirectory.member)
    }

    @Test("A replay up to an index reproduces the state at that index")
    func replayToIndexReproducesEarlierState() throws {
        let scratch = TestDirectory()
        let sample = try SampleDirectory(scratch("d"))
        let early = try SampleDirectory(scratch("early"), .init(entries: 120))
        let report = try Replay(to: 120).run(sample.path, into: scratch("n"))
        #expect(report.isSameAsSource == nil)
        #expect(report.state.hash == early.hash)
        try expectSameTree(scratch("n"), early)
        #expect(try DirectoryStatus(scratch("n")).last == 120)
        #expect(try Replay(to: 280).run(sample.path, into: scratch("m")).isSameAsSource == true)
        #expect(throws: StorageError.self) { try Replay(to: 0).run(sample.path, into: scratch("zero")) }
        #expect(throws: StorageError.self) { try Replay(to: 301).run(sample.path, into: scratch("o")) }
        #expect(throws: StorageError.self) { try Replay(to: .max).run(sample.path, into: scratch("o")) }
    }

    @Test("A replay rebuilds a corrupt state database")
    func replayRebuildsCorruptStateDatabase() throws {
        let scratch = TestDirectory()
        let sample = try SampleDirectory(scratch("d"))
        try Data("nonsense".utf8).write(to: URL(fileURLWithPath: sample.directory.stateDatabase))
        let report = try Replay().run(sample.path, into: scratch("n"))
        #expect(report.isSameAsSource == nil)
        #expect(report.state.hash == sample.hash)
    }

    @Test("A replay of a compacted log starts from the stored state")
    func replayOfCompactedLogStartsFromStoredState() throws {
        let scratch = TestDirectory()
        let sample = try SampleDirectory(scratch("d"), .init(compactedUpTo: 200))
        let report = try Replay().run(sample.path, into: scratch("n"))
        #expect(report.replay.start == .storedState(260))
        #expect(report.replay.replayed == 40)
        #expect(report.state.hash == sample.hash)
        #expect(try Check.run(scratch("n")).findings == [])
        try expectSameTree(scratch("n"), sample)
        #expect(throws: StorageError.self) { try Replay(to: 250).run(sample.path, into: scratch("m")) }
        #expect(throws: StorageError.self) { try Replay(to: 100).run(sample.path, into: scratch("m")) }
        #expect(!FileManager.default.fileExists(atPath: scratch("m.partial")))
    }

    @Test(
        "A compacted directory has the same state and identity, and only the entries that tree.db lacks",
        arguments: [nil, 100] as [UInt64?])
    func compactionKeepsStateAndIdentityAndDropsFlushedEntries(compactedUpTo: UInt64?) throws {
        let scratch = TestDirectory()
        let sample = try SampleDirectory(scratch("d"), .init(compactedUpTo: compactedUpTo, killed: true))
        let before = contents(sample.path)
        let report = try Compaction.run(sample.path, into: scratch("n"))
        #expect(contents(sample.path) == before)
        #expect(report.state.hash == sample.hash)
        #expect(report.compactedEntries == 260 - (compactedUpTo ?? 0))
        #expect(try #require(FileOperations.size(DataDirectory(path: scratch("n")).log)) < 200_000)
        let status = try DirectoryStatus(scratch("n"))
        #expect(status.entries == 40 && status.stored == 260)
        #expect(status.applied == LogPosition(index: 300, term: 3))
        #expect(status.identity.member == SampleDirectory.member)
        #expect(status.events == sample.model.index)
        try expectSameTree(scratch("n"), sample)
        #expect(try Check.run(scratch("n")).findings == [])
        #expect(try start(scratch("n")).applier.tree.index == sample.model.index)
        #expect(throws: StorageError.self) { try Compaction.run(sample.path, into: scratch("n")) }
        #expect(try Compaction.run(sample.path, into: scratch("below/missing/parents")).state.hash == sample.hash)
    }

    @Test("A partial directory left by a crash is removed, but unrelated files are kept")
    func partialDirectoryIsRemovedUnlessItHasUnrelatedFiles() throws {
        let scratch = TestDirectory()
        let sample = try SampleDirectory(scratch("d"))
        let files = FileManager.default
        try files.createDirectory(atPath: scratch("n.partial/member"), withIntermediateDirectories: true)
        try files.createDirectory(atPath: scratch("n.partial/scratch"), withIntermediateDirectories: true)
        _ = files.createFile(atPath: scratch("n.partial/member/tree.db"), contents: Data("half".utf8))
        _ = try Compaction.run(sample.path, into: scratch("n"))
        #expect(!files.fileExists(atPath: scratch("n.partial")))
        try files.createDirectory(atPath: scratch("m.partial"), withIntermediateDirectories: true)
        _ = files.createFile(atPath: scratch("m.partial/mine"), contents: Data("keep".utf8))
        #expect(throws: StorageError.self) { try Compaction.run(sample.path, into: scratch("m")) }
        #expect(files.contents(atPath: scratch("m.partial/mine")) == Data("keep".utf8))
    }

    @Test("A corrupt or truncated incoming backup leaves no files")
    func corruptIncomingBackupLeavesNoFiles() throws {
        let scratch = TestDirectory()
        let sample = try SampleDirectory(scratch("d"))
        let manifest = try Backup.make(of: sample.path, to: scratch("b")).manifest
        let bytes = [UInt8](try #require(FileManager.default.contents(atPath: scratch("b"))))
        func receive(_ bytes: [UInt8], _ hash: String?) throws -> CopyManifest {
            let incoming = try IncomingBackup(to: scratch("c"))
            try Array(bytes.prefix(1000)).withUnsafeBytes(incoming.append)
            try Array(bytes.dropFirst(1000)).withUnsafeBytes(incoming.append)
            return try incoming.finish(stateHash: hash)
        }
        #expect(throws: StorageError.self) { try receive(Array(bytes.dropLast(4096)), nil) }
        #expect(throws: StorageError.self) { try receive(bytes, "another hash") }
        #expect(throws: StorageError.self) { try receive([], nil) }
        #expect(Set(try FileManager.default.contentsOfDirectory(atPath: scratch.path)) == ["b", "d"])
        #expect(try receive(bytes, manifest.stateHash) == manifest)
        #expect(throws: StorageError.self) { try IncomingBackup(to: scratch("c")) }
    }

    @Test("An existing backup is replaced only by a complete new one")
    func onlyVerifiedBackupReplacesExistingFile() throws {
        let scratch = TestDirectory()
        let manifest = try Backup.make(of: SampleDirectory(scratch("d")).path, to: scratch("b")).manifest
        let bytes = [UInt8](try #require(FileManager.default.contents(atPath: scratch("b"))))
        #expect(FileManager.default.createFile(atPath: scratch("c"), contents: Data("the last one".utf8)))
        func receive(_ bytes: [UInt8]) throws -> CopyManifest {
            let incoming = try IncomingBackup(to: scratch("c"), isReplacing: true)
            try bytes.withUnsafeBytes(incoming.append)
            return try incoming.finish()
        }
        #expect(throws: StorageError.self) { try receive(Array(bytes.dropLast(4096))) }
        #expect(FileManager.default.contents(atPath: scratch("c")) == Data("the last one".utf8))
        #expect(try receive(bytes) == manifest)
        // Sealing rewrites the first page.
        #expect(FileManager.default.contents(atPath: scratch("c"))?.dropFirst(4096) == Data(bytes).dropFirst(4096))
        #expect(try Backup.inspect(of: scratch("c")) == manifest)
    }

    @Test(arguments: [true, false])
    func overlappingDownloadsToOneNameLeaveOneWholeBackup(isReplacing: Bool) throws {
        let scratch = TestDirectory()
        let manifest = try Backup.make(of: SampleDirectory(scratch("d")).path, to: scratch("b")).manifest
        let bytes = [UInt8](try #require(FileManager.default.contents(atPath: scratch("b"))))
        do {
            let first = try IncomingBackup(to: scratch("c"), isReplacing: isReplacing)
            try bytes.withUnsafeBytes(first.append)
            let second = try IncomingBackup(to: scratch("c"), isReplacing: isReplacing)
            #expect(try first.finish() == manifest)
            try Array(bytes.prefix(1000)).withUnsafeBytes(second.append)
            #expect(try Backup.inspect(of: scratch("c")) == manifest)
            try Array(bytes.dropFirst(1000)).withUnsafeBytes(second.append)
            #expect((try? second.finish()) == (isReplacing ? manifest : nil))
        }
        #expect(try Backup.inspect(of: scratch("c")) == manifest)
        #expect(FileOperations.names(in: scratch.path) == ["b", "c", "d"])
    }

    @Test("An unreadable log still allows a state-only backup; replay rejects a log that lacks applied entries")
    func corruptLogAllowsStateOnlyBackupButNoReplay() throws {
        let scratch = TestDirectory()
        let sample = try SampleDirectory(scratch("d"), SampleDirectory.SampleOptions(killed: true))
        let wal = sample.directory.log + "-wal"
        var bytes = [UInt8](try #require(FileManager.default.contents(atPath: wal)))
        bytes[20_000] ^= 4
        #expect(FileManager.default.createFile(atPath: wal, contents: Data(bytes)))
        let error = #expect(throws: StorageError.self) { try Backup.make(of: sample.path, to: scratch("b")) }
        #expect(error?.description.contains("etcliteutl salvage") == true, "\(error?.description ?? "")")
        let manifest = try Backup.make(ofStateIn: sample.path, to: scratch("b")).manifest
        #expect(manifest.applied.index == 260 && manifest.member == SampleDirectory.member)
        try FileManager.default.removeItem(atPath: wal)
        #expect(throws: StorageError.self) { try Replay().run(sample.path, into: scratch("r")) }
    }
}
