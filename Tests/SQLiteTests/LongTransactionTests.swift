import SQLite
import TestSupport
import Testing

/// The VFS buffers WAL frames of the state database until their transaction ends.
@Suite("Transactions that outgrow the cache")
struct LongTransactionTests {
    @Test("Each commit is visible to readers and after a crash, also following a rollback")
    func spilledCommitsAreVisibleToReadersAndAfterCrash() throws {
        let directory = try TemporaryDirectory()
        let path = directory.file("a.db")
        let writer = try Connection(path, as: .stateWriter)
        try writer.execute("PRAGMA cache_size=10; PRAGMA cache_spill=10; CREATE TABLE t(round INTEGER, value BLOB)")
        let reader = try Connection(path, as: .reader)
        var rows: Int64 = 0
        for round: Int64 in 1...12 {
            try writer.execute("BEGIN")
            for _ in 0..<50 { try writer.execute("INSERT INTO t VALUES (0, randomblob(3000))") }
            // Overwrite pages that have already spilled.
            if round % 2 == 0 { try writer.execute("UPDATE t SET round = \(round)") }
            try writer.execute(round % 3 == 0 ? "ROLLBACK" : "COMMIT")
            if round % 3 != 0 { rows += 50 }
            if round == 9 { #expect(try writer.checkpoint(.restart).isComplete) }
            let crashed = directory.file("crashed\(round).db")
            for suffix in ["", "-wal"] { try Files.write(try Files.read(path + suffix), to: crashed + suffix) }
            for other in [reader, try Connection(crashed, as: .stateWriter)] {
                #expect(try other.integer("SELECT count(*) FROM t") == rows)
                #expect(try other.text("PRAGMA integrity_check") == "ok")
            }
        }
    }
}
