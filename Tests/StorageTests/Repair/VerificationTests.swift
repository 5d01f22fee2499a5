import Codec
import Glibc
import HistoryStore
import Raft
import RaftLog
import SQLite
import StateStore
import StateTransfer
import StorageFiles
import TestSupport
import Testing

@Suite("Start-up check of the log against the state database")
struct VerificationTests {
    private let directory: TemporaryDirectory
    private let log: LogStore

    init() throws {
        directory = try TemporaryDirectory()
        let path = directory.file("log.db")
        try Logs.createSmall(path)
        log = try LogStore(path)
        try log.write(nil, Logs.entries(1...10, term: 1) + Logs.entries(11...20, term: 2))
    }

    /// A state database that has applied `entries`.
    private func makeState(_ entries: [LogEntry]) throws -> StateWriter {
        let fixture = try StateFixture(directory.file("tree.db"))
        for entry in entries { _ = try fixture.stateMachine.apply(entry) }
        try fixture.flush()
        return fixture.store
    }

    private func corruptionLocation(_ state: StateWriter) -> String? {
        do {
            try Verification.quickCheck(log: log, stateWriter: state)
            return nil
        } catch .corrupted(let file, let location, _) {
            #expect(file == directory.file("tree.db"))
            return location
        } catch {
            return "\(error)"
        }
    }

    @Test("A state that is empty, lagging or up to date passes", arguments: [0, 1, 10, 11, 20])
    func stateAtOrBeforeEndOfLogPasses(applied: UInt64) throws {
        let entries = Logs.entries(1...10, term: 1) + Logs.entries(11...20, term: 2)
        #expect(corruptionLocation(try makeState(Array(entries.prefix(Int(applied))))) == nil)
    }

    @Test("A state ahead of the log is corruption: the log has lost entries")
    func stateAheadOfLogIsCorruption() throws {
        let entries = Logs.entries(1...10, term: 1) + Logs.entries(11...21, term: 2)
        #expect(corruptionLocation(try makeState(entries)) == "table state, applied_index")
    }

    @Test("A different term at the applied index is corruption")
    func differentTermAtAppliedIndexIsCorruption() throws {
        #expect(corruptionLocation(try makeState(Logs.entries(1...15, term: 1))) == "table state, applied_term")
    }

    @Test("A state before the compaction point is corruption; one at the compaction point passes")
    func stateBeforeCompactionPointIsCorruption() throws {
        _ = try log.compactStep(upTo: 5)
        #expect(corruptionLocation(try makeState(Logs.entries(1...4))) == "table state, applied_index")
        try FileOperations.remove(directory.file("tree.db"))
        try FileOperations.remove(directory.file("tree.db-wal"))
        try FileOperations.remove(directory.file("tree.db-shm"))
        #expect(corruptionLocation(try makeState(Logs.entries(1...5))) == nil)
    }
}

@Suite("Data directory")
struct DataDirectoryTests {
    private let directory: TemporaryDirectory
    private let path: String

    init() throws {
        directory = try TemporaryDirectory()
        path = directory.file("deep/er/data")
    }

    private func rejection(_ path: String) -> String? {
        do {
            let data = DataDirectory(path: path)
            _ = try data.openForServing()
            return nil
        } catch .rejected(let text) { return text } catch { return "not a rejection: \(error)" }
    }

    @Test("The directory is created with its parents and mode 0700, and unfinished copies are removed")
    func directoryIsCreatedPrivateAndTransferIsEmptied() throws {
        let data = DataDirectory(path: path + "///")
        #expect(data.path == path)
        #expect(!data.isInitialised)
        #expect(try data.openForServing() == [])
        var status = stat()
        #expect(stat(path, &status) == 0 && status.st_mode & 0o777 == 0o700)
        #expect(data.log == path + "/member/log.db" && data.stateDatabase == path + "/member/tree.db")
        try Files.write([1], to: data.transfer + "/backup-1.partial")
        try Files.write([1], to: path + "/stray")
        data.unlock(isClean: true)
        #expect(try data.openForServing() == ["stray"])
        #expect(!FileOperations.exists(data.transfer + "/backup-1.partial"))
        #expect(FileOperations.exists(path + "/stray"), "unknown files are left alone")
        try Logs.createSmall(data.log)
        #expect(data.isInitialised)
    }

    @Test("A second process is rejected with the pid of the first, until the lock is released")
    func secondProcessIsRejectedWithPIDOfFirst() throws {
        var first: DataDirectory? = DataDirectory(path: path)
        _ = try first?.openForServing()
        let text = try #require(rejection(path))
        #expect(text.contains("in use by process \(getpid())"), "\(text)")
        #expect(text.contains(path))
        #expect(rejection(path) != nil, "the failed attempt did not release the lock")
        first = nil
        #expect(rejection(path) == nil)
    }

    @Test(
        "An etcd directory is rejected with advice",
        arguments: ["member/wal/0.wal", "member/snap/db", "member/snap/0.snap"])
    func etcdDirectoryIsRejectedWithAdvice(name: String) throws {
        try FileOperations.makeDirectories(FileOperations.directoryOf(path + "/" + name))
        try Files.write([1], to: path + "/" + name)
        let text = try #require(rejection(path))
        #expect(text.contains("belongs to etcd") && text.contains("--data-dir"))
        #expect(!FileOperations.exists(path + "/member/lock"))
    }

    @Test("A proxy directory next to a member directory is rejected with etcd's message")
    func proxyAndMemberDirectoriesAreRejectedAsInEtcd() throws {
        try FileOperations.makeDirectories(path + "/proxy")
        #expect(rejection(path) == nil)
        #expect(rejection(path) == "invalid datadir. Both member and proxy directories exist.")
    }

    @Test("A path that is a file, or below one, is rejected by name")
    func pathAtOrBelowFileIsRejected() throws {
        let file = directory.file("file")
        try Files.write([1], to: file)
        #expect(try #require(rejection(file)).contains(file))
        #expect(try #require(rejection(file + "/data")).contains(file))
    }

    /// A directory can be opened like a file, but each read fails.
    @Test func readErrorIsNotTakenForAnEmptyWALOrEndMarker() throws {
        let log = directory.file("log.db")
        for name in [log + "-wal", LogFiles.endMarkerPath(of: log)] {
            try FileOperations.makeDirectories(name + "/entry")
        }
        #expect(throws: StorageError.self) { try WALFile.inspect(log + "-wal") }
        #expect(throws: StorageError.self) { try LogFiles.readEndMarker(of: log) }
        #expect(try WALFile.inspect(ofState: log).isCorrupted)
    }

    @Test func logWithUnreadableEndMarkerOpensOnlyWithANote() throws {
        let files = DataDirectory(path: path)
        try FileOperations.makeDirectories(files.member)
        try LogStore.create(files.log, identity: Identity(member: MemberID(1), cluster: ClusterID(1), origin: "test"))
        try FileOperations.makeDirectories(LogFiles.endMarkerPath(of: files.log) + "/entry")
        #expect(throws: StorageError.self) { try DirectoryReader.logOnly(files) }
        let source = DirectorySource(files)
        #expect(throws: Never.self) { try source.log.get() }
        #expect(source.freshness.lossNotice?.contains("cannot be verified") == true)
        #expect(throws: StorageError.self) { try source.freshness.requireCompleteLog() }
    }

    @Test func fullDiskWithoutBallastIsReportedAsFull() throws {
        let files = DataDirectory(path: path)
        try FileOperations.makeDirectories(files.member)
        symlink("/dev/full", files.lockFile)
        let error = #expect(throws: StorageError.self) { try files.lock() }
        #expect(error?.writeStall == .diskFull)
    }

    @Test(
        "A directory that this user cannot write to is rejected",
        .enabled(if: geteuid() != 0, "root may write everywhere"))
    func unwritableDirectoryIsRejected() throws {
        try FileOperations.makeDirectories(path + "/member")
        chmod(path + "/member", 0o500)
        defer { chmod(path + "/member", 0o700) }
        #expect(try #require(rejection(path)).contains("cannot write to member directory"))
    }
}
