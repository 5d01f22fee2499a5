import Raft
import Recovery
import Revisions
import SQLite
import Storage
import TestSupport
import Testing
import Wire

private func bytes(_ text: String) -> [UInt8] { Array(text.utf8) }

private func put(_ key: String, _ value: String, lease: Int64 = 0) -> RevisionCommand {
    var request = PutRequest(key: bytes(key), value: bytes(value))
    request.lease = lease
    return .operation(.put(request))
}

private func delete(_ key: String) -> RevisionCommand { .operation(.delete(DeleteRequest(KeyRange(bytes(key))))) }

/// Changes 1 to 7, at revisions 2 to 8.
private let history: [RevisionCommand] = [
    .grant(lease: 7, seconds: 60), .grant(lease: 8, seconds: 90), put("a", "1"), put("a", "2"),
    put("long", String(repeating: "o", count: 300)), put("long", String(repeating: "n", count: 300)),
    put("gone", "x"), delete("gone"), put("leased", "l", lease: 7),
]

/// - Parameter unstored: what follows in the log only.
private func makeDirectory(_ path: String, _ stored: [RevisionCommand], unstored: [RevisionCommand] = []) throws -> DataDirectory {
    let directory = DataDirectory(path: path)
    try FileOperations.makeDirectories(directory.member)
    try LogStore.create(directory.log, identity: Identity(member: SampleDirectory.member, cluster: SampleDirectory.cluster, origin: "new cluster"))
    var entries: [LogEntry] = []
    for command in stored + unstored {
        let number = UInt64(entries.count + 1)
        let payload = RevisionCodec.encode(command, time: SampleDirectory.startTime, client: [], request: number)
        entries.append(LogEntry(index: Index(number), term: 1, payload: payload))
    }
    let log = try LogStore(directory.log)
    try log.write(HardState(term: 1, commit: Index(UInt64(entries.count))), entries)
    let tree = try TreeStore(directory.tree, historyEvents: 1000)
    let applier = try EntryApplier(file: tree.reader(), historyEvents: 1000)
    for entry in entries.prefix(stored.count) { _ = try applier.apply(entry) }
    try applier.flush(to: tree)
    try log.close()
    try tree.close()
    return directory
}

@Suite("Looking at keys of the v3 API")
struct RevisionListingTests {
    private let place = Workplace()

    @Test("ls and get show them with the end of the log applied, in more than one piece", arguments: ["directory", "backup"])
    func keys(source: String) throws {
        let stored = history + (0..<1100).map { put("k/\($0)", "\($0)") }
        let unstored = [put("a", "3"), delete("k/5"), put("k/5a", "new"), put("k0", "behind")]
        let directory = try makeDirectory(place("directory"), stored, unstored: unstored)
        if source == "backup" { _ = try Backup.make(of: directory.path, to: place(source)) }
        var model = RevisionStore(table: MemoryRevisionTable())
        for command in stored + unstored { _ = model.apply(command) }
        let listing = try TreeListing(place(source))
        for (prefix, withValues) in [("", true), ("k/", false), ("k/5", true), ("gone", true), ("z", false)] {
            let all = model.table.states(in: KeyRange([], .open), at: nil, limit: .none, withValues: withValues)
            let expected = all.filter { $0.key.starts(with: prefix.utf8) }
            var found: [KeyValue] = []
            try listing.visitKeys(prefix: bytes(prefix), withValues: withValues) { found.append($0) }
            #expect(found == expected, "\(prefix)")
            #expect(try listing.hasKeys(prefix: bytes(prefix)) != expected.isEmpty, "\(prefix)")
        }
        for key in ["a", "long", "leased", "gone", "k/5", "k/5a", "k/"] {
            #expect(try listing.state(of: bytes(key)) == model.table.state(of: bytes(key), at: nil, withValue: true), "\(key)")
        }
    }

    @Test("A key is shown as text where it is text, and what is shown names it")
    func spelling() {
        let cases: [([UInt8], String)] = [
            (bytes("/a b/ü\\"), "/a b/ü\\"), ([0, 255], "X'00FF'"), ([0xc3], "X'C3'"), (bytes("a\n"), "X'610A'"), (bytes("\u{9b}"), "X'C29B'"),
            (bytes("X'61'"), "X'5827363127'"), (bytes("X'"), "X'"), (bytes("X'6'"), "X'6'"), (bytes("X'+1'"), "X'+1'"),
        ]
        for (key, text) in cases {
            #expect(KeyText.format(key) == text)
            #expect(KeyText.parse(text) == key)
        }
    }
}

@Suite("Damage to the store with revisions")
struct RevisionDamageTests {
    private let place = Workplace()

    static let edits: [(String, String)] = [
        ("DELETE FROM revisions WHERE change = 2", "1 keys in newest are not"),
        ("DELETE FROM revisions WHERE change = 4", "state_hash"),
        ("DELETE FROM revisions WHERE change = 6", "1 keys in deleted have no deletion"),
        ("UPDATE revisions SET value = zeroblob(300) WHERE change = 4", "state_hash"),
        ("UPDATE revisions SET version = 9 WHERE change = 2", "1 keys in newest are not"),
        ("UPDATE revisions SET revision = 5 WHERE change = 1", "1 changes are not in the order"),
        ("UPDATE revisions SET key = x'00' WHERE change = 1", "1 changes are of keys that nothing else"),
        ("UPDATE revisions SET change = 99, revision = 98 WHERE change = 1", "up to revision 98 and change 99"),
        ("DELETE FROM newest WHERE change = 2", "state_hash"),
        ("UPDATE newest SET value = x'00' WHERE change = 2", "state_hash"),
        ("UPDATE newest SET change = 1 WHERE change = 2", "1 keys in newest are not"),
        ("DELETE FROM deleted", "2 changes are of keys that nothing else"),
        ("UPDATE deleted SET change = 5", "1 keys in deleted have no deletion"),
        ("UPDATE revisions SET version = 0 WHERE change = 1; INSERT INTO deleted VALUES (x'61', 1)", "1 keys are both there and deleted"),
        ("DELETE FROM leases WHERE id = 8", "table state, checksum"),
        ("UPDATE leases SET seconds = 61 WHERE id = 7", "table state, checksum"),
        ("DELETE FROM leases WHERE id = 7; UPDATE state SET checksum = NULL", "1 keys have a lease that is not there"),
        ("UPDATE state SET compacted = 9, checksum = NULL", "more is compacted"),
    ]

    private func edit(_ file: String, as profile: ConnectionProfile, _ sql: String) throws {
        let connection = try Connection(file, as: profile)
        defer { connection.close() }
        try connection.execute(sql)
    }

    private func refusal(_ body: () throws -> Void) -> String {
        do { try body() } catch { return "\(error)" }
        return "it was taken"
    }

    @Test("Rows that were removed or changed are found in a directory; a backup or a snapshot with them is refused", arguments: edits)
    func rows(sql: String, expected: String) throws {
        let directory = try makeDirectory(place("d"), history)
        let (backup, snapshot) = (place("backup"), place("snapshot"))
        _ = try Backup.make(of: directory.path, to: backup)
        _ = try SnapshotFile.make(tree: directory.tree, log: directory.log, cluster: SampleDirectory.cluster, to: snapshot)
        try edit(directory.tree, as: .viewWriter, sql)
        for file in [backup, snapshot] { try edit(file, as: .scratch, sql) }
        let told: [String] = [
            try Check.run(directory.path).findings.description,
            refusal { _ = try Restore(name: nil, peerURLs: nil, token: "t").run(backup, into: place("new")) },
            refusal { _ = try TreeListing(backup) },
            refusal { _ = try SnapshotFile.verify(snapshot, cluster: SampleDirectory.cluster) },
        ]
        for text in told { #expect(text.contains(expected), "\(told)") }
        #expect(!Files.exists(place("new")))
    }

    @Test("A flipped bit is found in each table", arguments: ["revisions", "newest", "deleted", "leases"])
    func flipped(table: String) throws {
        let directory = try makeDirectory(place("d"), history)
        #expect(try Check.run(directory.path).findings == [])
        let connection = try Connection(directory.tree, as: .immutable)
        let page = try #require(try connection.integer("SELECT rootpage FROM sqlite_schema WHERE name = '\(table)'"))
        connection.close()
        var file = try Files.read(directory.tree)
        // Rows fill a page from its end, before its checksum.
        file[Int(page) * 4096 - 9] ^= 1
        try Files.write(file, to: directory.tree)
        for suffix in ["-wal", "-shm"] { try FileOperations.remove(directory.tree + suffix) }
        #expect(try Check.run(directory.path).findings != [])
    }

    @Test("A compaction that is under way is no damage, wherever it stands", arguments: [7, 8] as [Int64])
    func compacting(revision: Int64) throws {
        let directory = try makeDirectory(place("d"), history + [RevisionCommand.compact(revision: revision)])
        let tree = try TreeStore(directory.tree, historyEvents: 1000)
        var slices = 0
        repeat {
            _ = try SnapshotFile.make(tree: directory.tree, log: directory.log, cluster: SampleDirectory.cluster, to: place("snapshot"))
            _ = try SnapshotFile.verify(place("snapshot"), cluster: SampleDirectory.cluster)
            slices += 1
        } while try tree.compactSlice(changesMax: 1)
        try tree.close()
        #expect(slices > 5)
        #expect(try Check.run(directory.path).findings == [])
    }
}
