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
            errorText { _ = try Restore(name: nil, peerURLs: nil, bump: 0).run(backup, into: scratch("new")) },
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
            let text = String(decoding: FileOperations.readSmallFile("/proc/self/io") ?? [], as: UTF8.self)
            return try #require(text.firstMatch(of: /rchar: (\d+)/).flatMap { Int($0.1) })
        }
        let before = try total()
        try body()
        return try total() - before
    }

    /// SQLite's check reads each page twice, and ours once. Reading the pages for a copy is the fourth pass.
    @Test func eachCommandChecksOnceInThreePasses() throws {
        func measure(keys: Int) throws -> [String: Int] {
            let directory = try makeDirectory(scratch("d\(keys)"), Array(Self.scattered.prefix(keys))).path
            let backup = directory + ".db"
            return [
                "backup": try bytesRead { _ = try Backup.make(of: directory, to: backup) },
                "size": try #require(FileOperations.size(backup)),
                "compact": try bytesRead { _ = try Compaction.run(directory, into: directory + ".compacted") },
                "restore": try bytesRead {
                    _ = try Restore(name: nil, peerURLs: nil, bump: 0).run(backup, into: directory + ".restored")
                },
                "etcdctl's backup": try bytesRead { _ = try Restore.backUp(directory, into: directory + ".new") },
                "hash": try bytesRead { _ = try StateSummary(StateReader(path: backup, as: .immutable)) },
            ]
        }
        // The difference leaves out what a store of any size costs.
        let growth = try measure(keys: 6000).merging(measure(keys: 2000), uniquingKeysWith: -)
        let passes = growth.mapValues { Double($0) / Double(growth["size", default: 0]) }
        #expect(passes.filter { $0.value > 4.5 } == [:])
        #expect(passes["hash", default: 0] < 1.25)
    }

    /// Compaction has passed the changes 1 to 4. Of those, it has deleted 1, change 3 is superseded by 8, and 2 and 4 are
    /// live. Change 6 deletes the key of 5, and 9 supersedes 7.
    private func makeCompactedState() throws -> String {
        let commands = [
            put("a", "1"), put("a", "2"), put("b", "1"), put("huge", String(repeating: "h", count: 9000)),
            put("gone", "x"), delete("gone"), put("c", "1"), put("b", String(repeating: "l", count: 300)),
            put("c", "2"),
            .compact(revision: 6),
        ]
        let file = try makeDirectory(scratch("d"), commands).stateDatabase
        let tree = try StateWriter(file, maxV2Events: 1000)
        while try tree.compactStep(maxChanges: 10) {}
        try tree.close()
        return file
    }

    @Test(arguments: [
        "UPDATE newest SET change = 7 WHERE change = 9", "UPDATE newest SET lease = 1 WHERE change = 2",
        "UPDATE revisions SET revision = 2 WHERE change = 2", "UPDATE revisions SET created = 1 WHERE change = 9",
        "UPDATE revisions SET version = 7 WHERE change = 9", "UPDATE revisions SET key = x'00' WHERE change = 2",
        "UPDATE revisions SET value = x'33' WHERE change = 9",
        "UPDATE revisions SET value = zeroblob(300) WHERE change = 8",
        "UPDATE revisions SET value = zeroblob(9000) WHERE change = 4", "DELETE FROM revisions WHERE change = 2",
        "UPDATE revisions SET key = x'00' WHERE change = 7", "DELETE FROM revisions WHERE change = 7",
        "UPDATE revisions SET version = 1 WHERE change = 6", "DELETE FROM deleted",
        "INSERT INTO deleted VALUES (x'00', 3)", "UPDATE revisions SET previous = 0 WHERE change = 8",
        "UPDATE revisions SET jump = 3 WHERE change = 3", "UPDATE revisions SET revision = 99 WHERE change = 3",
        "UPDATE revisions SET revision = 1 WHERE change = 7",
        "UPDATE newest SET created = -1 WHERE change = 9; UPDATE revisions SET created = -1 WHERE change = 9",
        "UPDATE deleted SET key = x'61'; UPDATE revisions SET key = x'61' WHERE change IN (5, 6)",
    ])
    func fastPassDoubtsWhatTheJoinRejects(sql: String) throws {
        let file = try makeCompactedState()
        #expect(try FastPass(StateReader(path: file, as: .reader)) != nil)
        try Connection.execute(sql, in: file, as: .stateWriter)
        let reader = try StateReader(path: file, as: .reader)
        #expect(try reader.findMVCCProblem(reader.state(), after: nil) != nil)
        #expect(try FastPass(reader) == nil)
    }

    @Test func joinAcceptsWhatTheFastPassOnlyDoubts() throws {
        let file = try makeCompactedState()
        try Connection.execute("UPDATE revisions SET previous = 0 WHERE change = 9", in: file, as: .stateWriter)
        #expect(try FastPass(StateReader(path: file, as: .reader)) == nil)
        try StateCheck.run(file)
    }

    @Test func compactFailsForTablesThatDisagreeAlthoughTheStateHashIsRight() throws {
        let file = try makeCompactedState()
        try Connection.execute("DELETE FROM revisions WHERE change = 7", in: file, as: .stateWriter)
        let error = #expect(throws: StorageError.self) { try Compaction.run(scratch("d"), into: scratch("new")) }
        #expect(error?.isCorruption == true && error?.description.hasPrefix(file) == true)
        #expect(!FileOperations.exists(scratch("new")) && !FileOperations.exists(scratch("new.partial")))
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
