import Codec
import Foundation
import Raft
import RaftLog
import Recovery
import SQLite
import StateStore
import StorageFiles
import TestSupport
import Testing
import V2Store

/// A query that never terminates. A file in which it replaces a table must be rejected before the query runs.
private let endlessQuery = "WITH RECURSIVE r(x) AS (VALUES(1) UNION ALL SELECT x + 1 FROM r) SELECT x AS number FROM r"

@Suite("Hostile files are rejected with an error and never cause a crash")
struct HostileFileTests {
    private static let sample = Result { try SampleImage() }
    private static let compactedSample = Result { try SampleImage(compactedUpTo: 200) }

    /// Runs every operation that reads a directory, and returns the errors and findings.
    @discardableResult
    private func runAllCommands(_ path: String, _ scratch: TestDirectory) -> [String] {
        var errors: [String] = []
        func attempt(_ body: () throws -> Void) {
            do { try body() } catch { errors.append("\(error)") }
        }
        attempt { _ = try DirectoryStatus(path) }
        attempt { try LogListing().visit(path) { _ in true } }
        attempt { try KeyListing(path).visit(.root, recursive: true, hidden: true) { _, _ in } }
        attempt { errors += try Check.run(path).findings.map(\.description) }
        attempt { _ = try Backup.make(of: path, to: scratch("x-backup")) }
        attempt { _ = try Replay().run(path, into: scratch("x-replay")) }
        attempt { _ = try Compaction.run(path, into: scratch("x-compact")) }
        for name in ["x-backup", "x-replay", "x-compact"] { try? FileManager.default.removeItem(atPath: scratch(name)) }
        return errors
    }

    private func edit(_ file: String, _ sql: String) throws {
        let connection = try Connection(file, as: .scratch)
        try connection.execute(sql)
        connection.close()
    }

    @Test("Every command accepts the sample that the other tests edit")
    func uneditedSampleIsAccepted() throws {
        let scratch = TestDirectory()
        #expect(runAllCommands(try Self.sample.get().copy(to: scratch("d")).path, scratch) == [])
    }

    @Test(
        "Invalid rows or schema in the log are rejected",
        arguments: [
            "UPDATE identity SET member_id = 'xyz'", "UPDATE identity SET member_id = ''",
            "UPDATE identity SET cluster_id = '-1'",
            "DELETE FROM identity", "DELETE FROM hard_state", "UPDATE hard_state SET vote = 'zz'",
            "UPDATE hard_state SET vote = '1'",
            "UPDATE hard_state SET checksum = 0", "UPDATE hard_state SET \"commit\" = -1",
            "UPDATE hard_state SET \"commit\" = 9223372036854775807", "UPDATE hard_state SET term = -5",
            "UPDATE hard_state SET term = 0", "UPDATE log SET \"index\" = -1 WHERE \"index\" = 7",
            "UPDATE log SET \"index\" = 9223372036854775807 WHERE \"index\" = 300",
            "UPDATE log SET \"index\" = 9223372036854775807 WHERE \"index\" = 7",
            "DELETE FROM log WHERE \"index\" = 100",
            "UPDATE log SET term = -1 WHERE \"index\" = 9", "UPDATE log SET checksum = -1 WHERE \"index\" = 9",
            "UPDATE log SET kind = 256 WHERE \"index\" = 9", "UPDATE log SET kind = -1",
            "UPDATE log SET version = 9 WHERE \"index\" = 300",
            "UPDATE log SET request = -1 WHERE \"index\" = 12",
            "UPDATE log SET time = -9223372036854775808 WHERE \"index\" = 12",
            "INSERT INTO snapshots VALUES (9223372036854775807, 9223372036854775807, 0, '', 0)",
            "INSERT INTO snapshots VALUES (-9, -9, -9, '', 0)",
            "INSERT INTO snapshots VALUES (100, 3, 4294967296, '', 0)",
            "INSERT INTO schema_migrations VALUES (99, 'from the future', '')",
            "INSERT INTO schema_migrations VALUES (9223372036854775807, '', '')", "DELETE FROM schema_migrations",
            "DROP TABLE schema_migrations", "DROP TABLE hard_state", "DROP TABLE log",
            "DROP TABLE log; CREATE VIEW log AS \(endlessQuery)",
            "DROP TABLE schema_migrations; CREATE VIEW schema_migrations AS \(endlessQuery)",
            "DROP TABLE identity; CREATE VIEW identity AS \(endlessQuery)",
            "ALTER TABLE log RENAME COLUMN time TO thyme",
            "CREATE TRIGGER t AFTER INSERT ON log BEGIN DELETE FROM log; END",
        ])
    func invalidLogRowsAreRejected(sql: String) throws {
        let scratch = TestDirectory()
        let sample = try Self.sample.get().copy(to: scratch("d"))
        try edit(sample.log, sql)
        #expect(!runAllCommands(sample.path, scratch).isEmpty)
        // Opening the log as a server does must not crash either.
        _ = try? LogStore.hasIdentity(sample.log)
        _ = try? LogStore(sample.log)
    }

    @Test(
        "Invalid nodes, events or state rows are rejected",
        arguments: [
            "UPDATE state SET applied_index = -1", "UPDATE state SET applied_index = 9223372036854775807",
            "UPDATE state SET applied_index = 5", "UPDATE state SET applied_term = 9",
            "UPDATE state SET keys_index = -1",
            "UPDATE state SET keys_index = 9223372036854775807", "UPDATE state SET keys_index = 0",
            "UPDATE state SET history_events = -1",
            "UPDATE state SET state_hash = 'zz'", "UPDATE state SET state_hash = ''", "DELETE FROM state",
            "UPDATE nodes SET created = -1", "UPDATE nodes SET modified = 9223372036854775807",
            "UPDATE nodes SET expiration = -9223372036854775808", "UPDATE nodes SET expiration = 9223372036854775807",
            "UPDATE nodes SET value = 'other'", "UPDATE nodes SET dir = 1", "UPDATE nodes SET dir = 0",
            "INSERT INTO nodes VALUES ('', '', 1, '', 1, 1, NULL, NULL)",
            "INSERT INTO nodes VALUES ('x', 'y', 0, '', 1, 1, 1, NULL)",
            "INSERT INTO nodes VALUES ('/', '/', 1, '', 1, 1, 1, NULL)",
            "INSERT INTO nodes VALUES ('/a/', '', 1, '', 1, 1, 1, NULL)",
            "INSERT INTO nodes VALUES ('/no/such/parent', 'y', 0, 'v', 1, 1, NULL, NULL)",
            "DELETE FROM nodes WHERE parent = ''",
            "UPDATE events SET action = 77", "UPDATE events SET action = -1",
            "UPDATE events SET \"index\" = -\"index\"",
            "UPDATE events SET \"index\" = 9223372036854775807 WHERE \"index\" = 20",
            "DELETE FROM events WHERE \"index\" = 20",
            "UPDATE events SET path = 'no slash'", "UPDATE events SET value = value || 'x'",
            "UPDATE members SET id = 'zz'",
            "DELETE FROM members", "UPDATE members SET id = '1'", "DROP TABLE events", "DROP VIEW v2_keys",
            "DROP TABLE nodes; CREATE VIEW nodes AS SELECT 1",
            "DROP TABLE state; CREATE VIEW state AS \(endlessQuery)", "CREATE TABLE mine(x)",
            "INSERT INTO schema_migrations VALUES (99, 'from the future', '')",
        ])
    func invalidStateRowsAreRejected(sql: String) throws {
        let scratch = TestDirectory()
        let sample = try Self.sample.get().copy(to: scratch("d"))
        try edit(sample.stateDatabase, sql)
        #expect(!runAllCommands(sample.path, scratch).isEmpty)
        let compacted = try Self.compactedSample.get().copy(to: scratch("cut"))
        try edit(compacted.stateDatabase, sql)
        runAllCommands(compacted.path, scratch)
        _ = try? StateWriter(compacted.stateDatabase, maxV2Events: 1000)
    }

    @Test("A huge event history limit is harmless")
    func hugeHistoryLimitIsHarmless() throws {
        let scratch = TestDirectory()
        let sample = try SampleDirectory(scratch("d"))
        try edit(sample.directory.stateDatabase, "UPDATE state SET history_events = 9223372036854775807")
        #expect(runAllCommands(sample.path, scratch).isEmpty)
        #expect(try DirectoryStatus(sample.path).stateHash == sample.hash)
    }

    @Test("Entries with a valid checksum and a malformed payload cause no crash")
    func malformedPayloadWithValidChecksumDoesNotCrash() throws {
        let seed = UInt64.random(in: 0...UInt64.max)
        var generator = SeededGenerator(seed: seed)
        func bytes(_ count: ClosedRange<Int>) -> [UInt8] {
            (0..<Int.random(in: count, using: &generator)).map { _ in .random(in: 0...255, using: &generator) }
        }
        for round in 0..<Soak.count(8, soak: 28) {
            let scratch = TestDirectory()
            let sample = try SampleDirectory(scratch("d"), .init(entries: 30, unapplied: 5))
            let log = try LogStore(sample.directory.log)
            var malformed: [LogEntry] = []
            for number in 1...20 as ClosedRange<UInt64> {
                let paths = [
                    "", "/", "//", "no slash", "/a/", "/a//b", "/..", "/a/./b", "/_x", "/\0",
                ].map { Array($0.utf8) }
                var payload = EntryPayload(
                    rawKind: round % 3 == 0 ? .random(in: 0...3, using: &generator) : 1,
                    version: round % 5 == 0 ? 2 : 1,
                    operation: .random(in: 0...9, using: &generator),
                    path: paths.randomElement(using: &generator) ?? [],
                    value: bytes(0...20), options: [], time: .random(in: .min ... .max, using: &generator),
                    client: bytes(0...5), request: .random(in: 0...UInt64.max, using: &generator))
                if round % 4 == 0 { payload.options = bytes(0...20) }
                if round % 7 == 0 { payload.options = [8] + [UInt8](repeating: 0xff, count: 7) + [0x7f] }
                malformed.append(LogEntry(index: Index(30 + number), term: 3, payload: payload))
            }
            try log.write(nil, malformed)
            try log.close()
            withLoggedSeed(seed) { runAllCommands(sample.path, scratch) }
        }
    }

    @Test("An entry that sets a path without a leading slash is rejected")
    func entryWithRelativePathIsRejected() throws {
        let scratch = TestDirectory()
        let sample = try SampleDirectory(scratch("d"), .init(entries: 30, unapplied: 5))
        let log = try LogStore(sample.directory.log)
        let payload = CommandCodec.encode(Command(.set, TreePath("no slash")), time: 1, client: [], request: 1)
        try log.write(HardState(term: 3, commit: 31), [LogEntry(index: 31, term: 3, payload: payload)])
        try log.close()
        #expect(runAllCommands(sample.path, scratch).contains { $0.contains("does not begin with a slash") })
    }

    private func withLoggedSeed(_ seed: UInt64, _ body: () -> Void) {
        // Print the seed first, because a trap would end the process.
        print("hostile entries, seed \(seed)")
        body()
    }

    @Test(
        "Files overwritten with random bytes cause no crash",
        arguments: ["log.db", "tree.db", "log.db-wal", "tree.db-wal"])
    func randomFileContentsDoNotCrash(name: String) throws {
        let seed = UInt64.random(in: 0...UInt64.max)
        print("random bytes in \(name), seed \(seed)")
        var generator = SeededGenerator(seed: seed)
        let scratch = TestDirectory()
        let sample = try SampleDirectory(scratch("d"), .init(entries: 60, unapplied: 5, killed: true))
        let file = sample.directory.member + "/" + name
        let original = try #require(FileManager.default.contents(atPath: file))
        for round in 0..<Soak.count(3, soak: 12) {
            let count = Int.random(in: 0...20_000, using: &generator)
            var bytes = Data((0..<count).map { _ in .random(in: 0...255, using: &generator) })
            // With a valid header, parsing gets further.
            if round % 2 == 0 { bytes = original.prefix(Int.random(in: 16...200, using: &generator)) + bytes }
            if round % 5 == 0 {
                bytes = original
                for _ in 0..<50 {
                    let position = Int.random(in: 16..<bytes.count, using: &generator)
                    bytes[position] = .random(in: 0...255, using: &generator)
                }
            }
            for shm in ["log.db-shm", "tree.db-shm"] {
                try? FileManager.default.removeItem(atPath: sample.directory.member + "/" + shm)
            }
            try bytes.write(to: URL(fileURLWithPath: file))
            runAllCommands(sample.path, scratch)
        }
    }

    @Test(
        "Symlinks, directories and FIFOs in place of database files are rejected",
        arguments: ["log.db", "tree.db", "log.db-wal", "tree.db-wal"])
    func nonRegularFilesAreRejected(name: String) throws {
        let files = FileManager.default
        for kind in 0..<4 {
            let scratch = TestDirectory()
            let sample = try SampleDirectory(scratch("d"), .init(entries: 40, killed: true))
            let file = sample.directory.member + "/" + name
            try files.moveItem(atPath: file, toPath: scratch("moved"))
            switch kind {
            case 0: try files.createSymbolicLink(atPath: file, withDestinationPath: scratch("moved"))
            case 1: try files.createDirectory(atPath: file, withIntermediateDirectories: true)
            case 2: mkfifo(file, 0o600)
            default: try files.createSymbolicLink(atPath: file, withDestinationPath: file)
            }
            #expect(!runAllCommands(sample.path, scratch).isEmpty, "\(name), kind \(kind)")
        }
    }

    @Test(
        "A tampered backup is rejected and leaves no directory",
        arguments: [
            "DROP TABLE backup", "DELETE FROM backup", "UPDATE backup SET applied_index = -1",
            "UPDATE backup SET nodes = -1",
            "UPDATE backup SET keys_index = 9223372036854775807", "UPDATE backup SET member_id = 'q'",
            "UPDATE backup SET time = 1",
            "UPDATE backup SET schema = 9223372036854775807", "UPDATE backup SET state_hash = ''",
            "UPDATE backup SET applied_term = 1",
            "UPDATE state SET keys_index = 9223372036854775807; UPDATE backup SET keys_index = 9223372036854775807",
            "UPDATE state SET applied_index = 9223372036854775807; UPDATE backup SET applied_index = 9223372036854775807",
            "DELETE FROM state", "UPDATE nodes SET value = 'x'", "DELETE FROM nodes WHERE name = 'a'",
            "CREATE TRIGGER t AFTER DELETE ON events BEGIN DELETE FROM nodes; END", "CREATE TABLE more(x)",
            "INSERT INTO schema_migrations VALUES (99, 'from the future', '')",
            "DROP TABLE backup; CREATE VIEW backup AS SELECT 1",
            "DROP VIEW v2_keys; CREATE VIEW v2_keys AS SELECT 1", "DROP INDEX nodes_expiration",
        ])
    func tamperedBackupIsRejected(sql: String) throws {
        let scratch = TestDirectory()
        let sample = try Self.sample.get().copy(to: scratch("d"))
        _ = try Backup.make(of: sample.path, to: scratch("b"))
        try edit(scratch("b"), sql)
        let restore = Restore(name: "n", peerURLs: ["http://localhost:2380"], bump: 0)
        #expect(throws: StorageError.self) { try restore.run(scratch("b"), into: scratch("n")) }
        #expect(!FileManager.default.fileExists(atPath: scratch("n")))
        #expect(!FileManager.default.fileExists(atPath: scratch("n.partial")))
    }

    @Test("A file that is not a backup is rejected with an error that names it")
    func nonBackupFileIsRejectedWithItsPath() throws {
        let scratch = TestDirectory()
        let restore = Restore(name: "n", peerURLs: ["http://localhost:2380"], bump: 0)
        let sample = try SampleDirectory(scratch("d"))
        try Data("no database, but long enough to be taken for one".utf8).write(
            to: URL(fileURLWithPath: scratch("text")))
        try Data().write(to: URL(fileURLWithPath: scratch("empty")))
        mkfifo(scratch("pipe"), 0o600)
        let invalidFiles = ["text", "empty", "pipe", "missing"].map { scratch($0) }
        for file in invalidFiles + [sample.path, sample.directory.stateDatabase, sample.directory.log] {
            do {
                _ = try restore.run(file, into: scratch("n"))
                Issue.record("\(file) was restored")
            } catch { #expect(error.description.contains(file), "\(error)") }
        }
    }
}
