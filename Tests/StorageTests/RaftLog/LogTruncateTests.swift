import Codec
import Raft
import RaftLog
import SQLite
import StateTransfer
import StorageFiles
import Synchronization
import TestSupport
import Testing

@Suite("Log truncation")
struct LogTruncateTests {
    private let directory: TemporaryDirectory
    private let path: String

    init() throws {
        directory = try TemporaryDirectory()
        path = directory.file("log.db")
        try Logs.createSmall(path)
    }

    @Test("A conflicting suffix is replaced in one commit, and the checksum chain continues from the remaining log")
    func conflictingSuffixIsReplacedInOneCommit() throws {
        let store = try LogStore(path)
        try store.write(nil, Logs.entries(1...10, term: 3))
        try store.write(HardState(term: 6, commit: 4), truncateFrom: 6, Logs.entries(6...7, term: 6))
        let expected = Logs.entries(1...5, term: 3) + Logs.entries(6...7, term: 6)
        #expect(try Logs.contents(of: store) == expected)
        #expect(store.tail.position == LogPosition(index: 7, term: 6) && store.hardState.term == 6)
        try store.write(nil, truncateFrom: 6, [])
        #expect(store.tail.position == LogPosition(index: 5, term: 3))
        try store.write(nil, truncateFrom: 6, [])
        #expect(store.tail.position == LogPosition(index: 5, term: 3), "truncating past the end has no effect")
        try store.close()
        let reopened = try LogStore(path)
        #expect(try Logs.contents(of: reopened) == Logs.entries(1...5, term: 3))
        try reopened.write(HardState(term: 7), [Logs.entry(6, term: 7)])
        #expect(try Logs.contents(of: LogStore(path)).count == 6)
    }

    @Test("A later truncation removes an earlier append in the same commit")
    func laterTruncateRemovesEarlierAppendInSameCommit() throws {
        let store = try LogStore(path)
        try store.write(nil, Logs.entries(1...3))
        try store.write([
            LogChange(hardState: HardState(term: 6), entries: Logs.entries(4...9, term: 2)),
            LogChange(truncateFrom: 5, entries: Logs.entries(5...6, term: 3)),
            LogChange(hardState: HardState(term: 7), truncateFrom: 3),
            LogChange(entries: [Logs.entry(3, term: 4)]),
        ])
        #expect(try Logs.contents(of: store) == Logs.entries(1...2) + [Logs.entry(3, term: 4)])
        #expect(store.hardState == HardState(term: 7))
    }

    @Test("The log can be truncated down to the compaction point, and no further")
    func truncationStopsAtCompactionPoint() throws {
        let store = try LogStore(path)
        try store.write(nil, Logs.entries(1...20))
        _ = try store.compactStep(upTo: 12)
        #expect(throws: StorageError.self) { try store.write(nil, truncateFrom: 12, []) }
        try store.write(nil, truncateFrom: 13, [])
        #expect(store.tail == store.compactionPoint)
        try store.write(nil, Logs.entries(13...14, term: 2))
        #expect(try Logs.contents(of: LogStore(path)).map(\.index) == [13, 14])
    }

    @Test("Entries known to be committed from the hard state, the owner or the state database are never truncated")
    func committedEntriesAreNeverTruncated() throws {
        let store = try LogStore(path)
        try store.write(HardState(term: 5, commit: 3), Logs.entries(1...20))
        #expect(throws: StorageError.self) { try store.write(nil, truncateFrom: 3, []) }
        store.advanceCommitIndex(7)
        #expect(throws: StorageError.self) { try store.write(nil, truncateFrom: 7, []) }
        let fixture = try StateFixture(directory.file("tree.db"))
        for entry in Logs.entries(1...9) { _ = try fixture.stateMachine.apply(entry) }
        try fixture.flush()
        try Verification.quickCheck(log: store, stateWriter: fixture.store)
        #expect(throws: StorageError.self) { try store.write(nil, truncateFrom: 9, []) }
        #expect(store.tail.position.index == 20)
        try store.write(nil, truncateFrom: 10, Logs.entries(10...11, term: 4))
        try Verification.quickCheck(log: store, stateWriter: fixture.store)
        #expect(store.tail.position.index == 11)
    }

    @Test("A crash before the commit leaves the old suffix, and a crash after it the new one")
    func crashLeavesOldOrNewSuffix() throws {
        let store = try LogStore(path)
        try store.write(nil, Logs.entries(1...10))
        let crashes = CrashImages(of: [path], into: directory)
        try crashes.observe { try store.write(nil, truncateFrom: 6, Logs.entries(6...6, term: 2)) }
        #expect(
            crashes.names == [
                "log.append.begin", "log.truncate.deleted", "log.append.before-commit", "log.append.after-commit",
            ])
        for (name, files) in crashes.images {
            let contents = try Logs.contents(of: LogStore(files[0]))
            let isNew = name == "log.append.after-commit"
            #expect(
                contents == (isNew ? Logs.entries(1...5) + [Logs.entry(6, term: 2)] : Logs.entries(1...10)), "\(name)")
        }
    }
}

/// Copies files and their WALs at each failpoint, to capture what a process crash at that point would leave.
final class CrashImages: Sendable {
    private let paths: [String]
    private let directory: TemporaryDirectory
    private let captured = Mutex<[(name: String, files: [String])]>([])

    init(of paths: [String], into directory: TemporaryDirectory) {
        self.paths = paths
        self.directory = directory
    }

    var images: [(name: String, files: [String])] { captured.withLock { $0 } }
    var names: [String] { images.map(\.name) }

    /// Runs `body`. Each image gets its own directory, in which the files keep their names.
    func observe(_ body: () throws -> Void) throws {
        try Failpoint.$observer.withValue({ [self] name in capture(name) }, operation: body)
    }

    private func capture(_ name: String) {
        captured.withLock { images in
            let target = directory.file("crash-\(images.count)")
            var files: [String] = []
            do {
                try FileOperations.makeDirectories(target)
                for path in paths {
                    let file = target + "/" + (path.split(separator: "/").last.map(String.init) ?? "")
                    files.append(file)
                    for suffix in ["", "-wal", "-shm"] where Files.exists(path + suffix) {
                        try Files.write(Files.read(path + suffix), to: file + suffix)
                    }
                }
            } catch {
                Issue.record("\(name): \(error)")
            }
            images.append((name, files))
        }
    }
}
