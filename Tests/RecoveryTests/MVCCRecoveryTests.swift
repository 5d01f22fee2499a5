import Codec
import MVCC
import Presentation
import Raft
import RaftLog
import Recovery
import SQLite
import StateStore
import StateTransfer
import StorageFiles
import TestDoubles
import TestSupport
import Testing

private func bytes(_ text: String) -> [UInt8] { Array(text.utf8) }

private func put(_ key: String, _ value: String, lease: Int64 = 0) -> MVCCCommand {
    var request = PutRequest(key: bytes(key), value: bytes(value))
    request.lease = lease
    return .operation(.put(request))
}

private func delete(_ key: String) -> MVCCCommand { .operation(.delete(DeleteRequest(KeyRange(bytes(key))))) }

/// Changes 1 to 7, at revisions 2 to 8.
private let history: [MVCCCommand] = [
    .grant(lease: 7, seconds: 60), .grant(lease: 8, seconds: 90), put("a", "1"), put("a", "2"),
    put("long", String(repeating: "o", count: 300)), put("long", String(repeating: "n", count: 300)),
    put("gone", "x"), delete("gone"), put("leased", "l", lease: 7),
]

/// - Parameter unapplied: Commands that follow `stored` in the log but are not in the state database.
private func makeDirectory(_ path: String, _ stored: [MVCCCommand], unapplied: [MVCCCommand] = []) throws
    -> DataDirectory
{
    let directory = DataDirectory(path: path)
    try FileOperations.makeDirectories(directory.member)
    try LogStore.create(
        directory.log,
        identity: Identity(member: SampleDirectory.member, cluster: SampleDirectory.cluster, origin: "new cluster")
    )
    var entries: [LogEntry] = []
    for command in stored + unapplied {
        let number = UInt64(entries.count + 1)
        let payload = MVCCCodec.encode(command, time: SampleDirectory.startTime, client: [], request: number)
        entries.append(LogEntry(index: Index(number), term: 1, payload: payload))
    }
    let log = try LogStore(directory.log)
    try log.write(HardState(term: 1, commit: Index(UInt64(entries.count))), entries)
    let tree = try StateWriter(directory.stateDatabase, maxV2Events: 1000)
    let stateMachine = try StateMachine(reader: tree.reader(), maxV2Events: 1000)
    for entry in entries.prefix(stored.count) { _ = try stateMachine.apply(entry) }
    try stateMachine.flush(to: tree)
    try log.close()
    try tree.close()
    return directory
}

@Suite("Listing v3 keys")
struct MVCCListingTests {
    private let scratch = TestDirectory()

    @Test(
        "ls and get list v3 keys across several pages, with the log tail applied", arguments: ["directory", "backup"])
    func listingPagesThroughKeysAndIncludesLogTail(source: String) throws {
        let stored = history + (0..<1100).map { put("k/\($0)", "\($0)") }
        let unapplied = [put("a", "3"), delete("k/5"), put("k/5a", "new"), put("k0", "behind")]
        let directory = try makeDirectory(scratch("directory"), stored, unapplied: unapplied)
        if source == "backup" { _ = try Backup.make(of: directory.path, to: scratch(source)) }
        var model = MVCCStore(table: MemoryMVCCTable())
        for command in stored + unapplied { _ = model.apply(command) }
        let listing = try KeyListing(scratch(source))
        for (prefix, withValues) in [("", true), ("k/", false), ("k/5", true), ("gone", true), ("z", false)] {
            let all = model.table.states(in: KeyRange([], .open), at: nil, limit: .none, withValues: withValues)
            let expected = all.filter { $0.key.starts(with: prefix.utf8) }
            var found: [KeyValue] = []
            try listing.visitKeys(prefix: bytes(prefix), withValues: withValues) { found.append($0) }
            #expect(found == expected, "\(prefix)")
            #expect(try listing.hasKeys(prefix: bytes(prefix)) != expected.isEmpty, "\(prefix)")
        }
        for key in ["a", "long", "leased", "gone", "k/5", "k/5a", "k/"] {
            #expect(
                try listing.state(of: bytes(key)) == model.table.state(of: bytes(key), at: nil, withValue: true),
                "\(key)")
        }
    }

    @Test("A printable key is formatted as text, and every formatted key parses back")
    func keyFormatRoundTrips() {
        let cases: [([UInt8], String)] = [
            (bytes("/a b/ü\\"), "/a b/ü\\"), ([0, 255], "X'00FF'"), ([0xc3], "X'C3'"), (bytes("a\n"), "X'610A'"),
            (bytes("\u{9b}"), "X'C29B'"),
            (bytes("X'61'"), "X'5827363127'"), (bytes("X'"), "X'"), (bytes("X'6'"), "X'6'"), (bytes("X'+1'"), "X'+1'"),
        ]
        for (key, text) in cases {
            #expect(KeyFormat.format(key) == text)
            #expect(KeyFormat.parse(text) == key)
        }
    }
}

@Suite("Corruption of the MVCC store")
struct MVCCCorruptionDetectionTests {
    private let scratch = TestDirectory()

    static let edits: [(String, String)] = [
        ("DELETE FROM revisions WHERE change = 2", "1 keys in newest do not match"),
        ("DELETE FROM revisions WHERE change = 4", "1 keys in newest do not match"),
        ("DELETE FROM revisions WHERE change = 5", "1 changes after the compaction revision are missing"),
        ("DELETE FROM revisions WHERE change = 6", "1 keys in deleted have no deletion"),
        ("UPDATE revisions SET value = zeroblob(300) WHERE change = 4", "state_hash"),
        ("UPDATE revisions SET version = 9 WHERE change = 2", "1 keys in newest do not match"),
        ("UPDATE revisions SET revision = 5 WHERE change = 1", "1 changes are not in revision order"),
        ("UPDATE revisions SET key = x'00' WHERE change = 1", "1 changes belong to keys that are neither"),
        ("UPDATE revisions SET change = 99, revision = 98 WHERE change = 1", "up to revision 98 and change 99"),
        ("DELETE FROM newest WHERE change = 2", "state_hash"),
        ("UPDATE newest SET value = x'00' WHERE change = 2", "state_hash"),
        ("UPDATE newest SET change = 1 WHERE change = 2", "1 keys in newest do not match"),
        ("DELETE FROM deleted", "2 changes belong to keys that are neither"),
        ("UPDATE deleted SET change = 5", "1 keys in deleted have no deletion"),
        (
            "UPDATE revisions SET version = 0 WHERE change = 1; INSERT INTO deleted VALUES (x'61', 1)",
            "1 keys are both live and deleted"
        ),
        ("DELETE FROM leases WHERE id = 8", "table state, checksum"),
        ("UPDATE leases SET ttl = 61 WHERE id = 7", "table state, checksum"),
        (
            "DELETE FROM leases WHERE id = 7; UPDATE state SET checksum = NULL",
            "1 keys have a lease that does not exist"
        ),
        ("UPDATE state SET compacted = 9, checksum = NULL", "the compaction revision is above"),
    ]

    private func edit(_ file: String, as profile: ConnectionProfile, _ sql: String) throws {
        let connection = try Connection(file, as: profile)
        defer { connection.close() }
        try connection.execute(sql)
    }

    private func errorText(_ body: () throws -> Void) -> String {
        do { try body() } catch { return "\(error)" }
        return "no error"
    }

    @Test func checkCountsAllKeysWhoseRowsAreMissing() throws {
        let directory = try makeDirectory(scratch("d"), history)
        try edit(directory.stateDatabase, as: .stateWriter, "DELETE FROM revisions WHERE change IN (2, 4)")
        #expect(try Check.run(directory.path).findings.description.contains("2 keys in newest do not match"))
    }

    @Test("Deleted or modified rows are detected in a directory and a backup", arguments: edits)
    func modifiedRowsAreDetectedInDirectoryAndBackup(sql: String, expected: String) throws {
        let directory = try makeDirectory(scratch("d"), history)
        let backup = scratch("backup")
        _ = try Backup.make(of: directory.path, to: backup)
        try edit(directory.stateDatabase, as: .stateWriter, sql)
        try edit(backup, as: .scratch, sql)
        let messages: [String] = [
            try Check.run(directory.path).findings.description,
            errorText { _ = try Restore(name: nil, peerURLs: nil, token: "t").run(backup, into: scratch("new")) },
            errorText { _ = try KeyListing(backup) },
        ]
        for text in messages { #expect(text.contains(expected), "\(messages)") }
        #expect(!Files.exists(scratch("new")))
    }

    @Test("A flipped bit is detected in every table", arguments: ["revisions", "newest", "deleted", "leases"])
    func bitFlipIsDetectedInEveryTable(table: String) throws {
        let directory = try makeDirectory(scratch("d"), history)
        #expect(try Check.run(directory.path).findings == [])
        let connection = try Connection(directory.stateDatabase, as: .immutable)
        let page = try #require(try connection.integer("SELECT rootpage FROM sqlite_schema WHERE name = '\(table)'"))
        connection.close()
        var file = try Files.read(directory.stateDatabase)
        // Rows fill a page from its end, just before the page checksum.
        file[Int(page) * 4096 - 9] ^= 1
        try Files.write(file, to: directory.stateDatabase)
        for suffix in ["-wal", "-shm"] { try FileOperations.remove(directory.stateDatabase + suffix) }
        #expect(try Check.run(directory.path).findings != [])
    }

    @Test("An unfinished MVCC compaction passes verification after every step", arguments: [7, 8] as [Int64])
    func unfinishedCompactionPassesVerification(revision: Int64) throws {
        let directory = try makeDirectory(scratch("d"), history + [MVCCCommand.compact(revision: revision)])
        let tree = try StateWriter(directory.stateDatabase, maxV2Events: 1000)
        var slices = 0
        repeat {
            try PreparedCopy(
                .base, of: directory.stateDatabase,
                identity: Identity(member: .none, cluster: ClusterID(0), origin: "test"),
                at: scratch("backup\(slices)")
            ).save()
            slices += 1
        } while try tree.compactStep(maxChanges: 1)
        try tree.close()
        #expect(slices > 5)
        #expect(try Check.run(directory.path).findings == [])
    }
}

@Suite("The reads and the progress of a check")
struct CheckCostTests {
    private let scratch = TestDirectory()

    /// More values than SQLite's cache holds, written in another order than that of their keys.
    private static let scattered = (0..<6000).map { put("k/\($0 * 7919 % 6000)", String(repeating: "v", count: 1200)) }

    private func bytesRead(by body: () throws -> Void) throws -> Int {
        func total() throws -> Int {
            let text = String(decoding: FileOperations.readSmallFile("/proc/thread-self/io") ?? [], as: UTF8.self)
            return try #require(text.firstMatch(of: /rchar: (\d+)/).flatMap { Int($0.1) })
        }
        let before = try total()
        try body()
        return try total() - before
    }

    @Test func restoreChecksOnceAndTheHashReadsEachValuePageOnce() throws {
        let backup = scratch("backup")
        _ = try Backup.make(of: makeDirectory(scratch("d"), Self.scattered).path, to: backup)
        let size = try #require(FileOperations.size(backup))
        let check = try bytesRead { _ = try BackupFile.verify(backup) }
        let restore = try bytesRead {
            _ = try Restore(name: nil, peerURLs: nil, token: "t").run(backup, into: scratch("new"))
        }
        #expect(restore < size + 2 * check)
        let hash = try bytesRead { _ = try StateSummary(StateReader(path: backup, as: .immutable)) }
        #expect(hash < size * 5 / 4)
    }

    @Test(arguments: [
        "UPDATE revisions SET value = zeroblob(300) WHERE change = 3", "DELETE FROM revisions WHERE change = 2",
        "UPDATE newest SET change = 5 - change WHERE change > 1",
    ])
    func hashCoversTheLongValuesAfterTheTrustedChange(sql: String) throws {
        let commands = ["a", "b", "c"].map { put($0, String(repeating: $0, count: 300)) }
        let file = try makeDirectory(scratch("d"), commands).stateDatabase
        try Connection.execute(sql, in: file, as: .stateWriter)
        let reader = try StateReader(path: file, as: .reader)
        try StateSummary(reader, trustingValuesUpTo: 3).require(reader.state(), file: file)
        #expect(throws: StorageError.self) {
            try StateSummary(reader, trustingValuesUpTo: 1).require(reader.state(), file: file)
        }
    }

    @Test func checkLogsEvery30SecondsWithinOneStatement() throws {
        let reader = try StateReader(path: makeDirectory(scratch("d"), history).stateDatabase, as: .immutable)
        var lines: [String] = []
        var time = Duration.zero
        let slowDisk = { () -> Duration in
            time += .seconds(10)
            return time
        }
        let log = ProgressLog("checking", elapsed: slowDisk) { lines.append($0) }
        _ = try StateCheck.run(reader, tolerating: nil, log: log)
        let expected = [
            "checking for 30 s; step 1 of 3 (structure), pages read: 3",
            "checking for 60 s; step 1 of 3 (structure), pages read: 6",
        ]
        #expect(Array(lines.prefix(2)) == expected)
    }
}
