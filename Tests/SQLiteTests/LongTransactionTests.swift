import SQLite
import TestSupport
import Testing

/// Frames of the tree's WAL wait for each other until their transaction ends.
@Suite("Transactions that outgrow the cache")
struct LongTransactionTests {
    @Test("Others see each commit at once, and so does a start after a crash, also behind a transaction that was taken back")
    func spilled() throws {
        let directory = try TemporaryDirectory()
        let path = directory.file("a.db")
        let writer = try Connection(path, as: .viewWriter)
        try writer.execute("PRAGMA cache_size=10; PRAGMA cache_spill=10; CREATE TABLE t(round INTEGER, value BLOB)")
        let reader = try Connection(path, as: .reader)
        var rows: Int64 = 0
        for round: Int64 in 1...12 {
            try writer.execute("BEGIN")
            for _ in 0..<50 { try writer.execute("INSERT INTO t VALUES (0, randomblob(3000))") }
            // Pages that have gone out already are written over.
            if round % 2 == 0 { try writer.execute("UPDATE t SET round = \(round)") }
            try writer.execute(round % 3 == 0 ? "ROLLBACK" : "COMMIT")
            if round % 3 != 0 { rows += 50 }
            if round == 9 { #expect(try writer.checkpoint(.restart).isComplete) }
            let crashed = directory.file("crashed\(round).db")
            for end in ["", "-wal"] { try Files.write(try Files.read(path + end), to: crashed + end) }
            for other in [reader, try Connection(crashed, as: .viewWriter)] {
                #expect(try other.integer("SELECT count(*) FROM t") == rows)
                #expect(try other.text("PRAGMA integrity_check") == "ok")
            }
        }
    }
}
