import SQLite
import TestSupport
import Testing

@Suite("Free pages and checkpoints")
struct FreePageTests {
    private let directory: TemporaryDirectory
    private let path: String

    init() throws {
        directory = try TemporaryDirectory()
        path = directory.file("a.db")
    }

    /// A reader keeps its snapshot until it ends, regardless of concurrent checkpoints.
    @Test(
        "Readers keep their snapshots across random writes, rollbacks and checkpoints, and the file has the final state",
        arguments: Soak.seeds(2, soak: 12))
    func readersKeepSnapshotsAcrossRandomWritesAndCheckpoints(seed: UInt64) throws {
        var generator = SeededGenerator(seed: seed)
        let writer = try Connection(path, as: .durableWriter)
        try writer.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, value BLOB)")
        func sum(_ connection: Connection) throws -> String? {
            try connection.text(
                "SELECT group_concat(id || ':' || length(value) || ':' || hex(substr(value, -4))) FROM (SELECT * FROM t ORDER BY id)"
            )
        }
        var readers: [(connection: Connection, seen: String?)] = []
        for _ in 0..<300 {
            let from = Int.random(in: 0..<400, using: &generator)
            let count = Int.random(in: 1...60, using: &generator)
            let bytes = Int.random(in: 0...6000, using: &generator)
            switch Int.random(in: 0..<10, using: &generator) {
            case 0..<3:
                // Some transactions exceed the cache and spill before they commit.
                let rows = bytes < 200 ? 2000 : count
                try writer.execute(
                    "WITH RECURSIVE n(i) AS (SELECT \(from) UNION ALL SELECT i + 1 FROM n WHERE i < \(from + rows)) INSERT OR REPLACE INTO t SELECT i, randomblob(\(rows == 2000 ? 1500 : bytes)) FROM n"
                )
            case 3..<6: try writer.execute("DELETE FROM t WHERE id BETWEEN \(from) AND \(from + count * 40)")
            case 6:
                try writer.execute("BEGIN IMMEDIATE")
                try writer.execute("UPDATE t SET value = randomblob(\(bytes)) WHERE id % 3 = 0")
                try writer.execute("DELETE FROM t WHERE id % 2 = 0")
                writer.rollBack()
            case 7 where readers.count < 4:
                let reader = try Connection(path, as: .reader)
                try reader.execute("BEGIN")
                readers.append((reader, try sum(reader)))
            case 8 where !readers.isEmpty:
                let reader = readers.remove(at: Int.random(in: 0..<readers.count, using: &generator))
                #expect(try sum(reader.connection) == reader.seen)
            default:
                try writer.checkpoint(Bool.random(using: &generator) ? .passive : .restart)
            }
        }
        for reader in readers { #expect(try sum(reader.connection) == reader.seen) }
        readers = []
        let last = try sum(writer)
        #expect(try writer.text("PRAGMA integrity_check") == "ok")
        #expect(try writer.checkpoint(.restart).isComplete)
        let file = try Connection(path, as: .immutable)
        #expect(try sum(file) == last)
        #expect(try file.text("PRAGMA integrity_check") == "ok")
    }

    /// A transaction larger than the cache spills. At commit, SQLite rewrites the headers of the frames that it has
    /// overwritten.
    @Test(
        "A commit that spilled is in the files when it returns",
        arguments: [ConnectionProfile.durableWriter, .stateWriter])
    func spilledCommitIsInFilesWhenItReturns(profile: ConnectionProfile) throws {
        // Create the file first: the connection that creates it does not use the VFS's write batching.
        _ = try Connection(path, as: profile)
        let writer = try Connection(path, as: profile)
        try writer.execute("PRAGMA cache_size=-200; PRAGMA cache_spill=50")
        try writer.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, round INTEGER, value BLOB)")
        for round in 1...3 {
            try writer.execute("BEGIN IMMEDIATE")
            for row in 0..<600 {
                try writer.execute("INSERT OR REPLACE INTO t VALUES (\(row * 37 % 600), \(round), randomblob(1500))")
            }
            try writer.execute("COMMIT")
            for suffix in ["", "-wal"] {
                try Files.write(Files.read(path + suffix), to: directory.file("\(round).db" + suffix))
            }
            let copy = try Connection(directory.file("\(round).db"), as: profile)
            #expect(try copy.integer("SELECT count(*) FROM t WHERE round = \(round)") == 600)
        }
    }
}
