import Foundation
import TestSupport
import Testing

/// Log compaction and checkpoints keep file sizes bounded under continuous load, with external readers present.
@Suite("Bounded files", .blocking, .enabled(if: Program.isInstalled("sqlite3"), "needs sqlite3"))
struct BoundedFileSizeTests {
    @Test(
        "The log and the WAL files stay bounded while shells read continuously, and the server restarts from the compacted log"
    )
    func filesStayBoundedUnderLoadWithReaders() throws {
        let testDir = try TestDirectory()
        let (directory, ledger) = try Sample.long().copy(to: testDir("data"))
        let server = try Server(directory, flags: ["--snapshot-count", "500"], environment: LogRetention.environment)
        let start = ledger.highestIndex
        let load = Load(
            on: server.port, ledger, .init(writers: 12, keysPerWriter: 30, maxValueBytes: 1500, postEvery: 0, round: 1))
        let log = directory + "/member/log.db"
        let tree = directory + "/member/tree.db"
        var largest = (log: 0, tree: 0)
        var reads = 0
        let target = ledger.acknowledged + Soak.count(2000, soak: 20_000)
        let end = monotonicSeconds + 120
        while ledger.acknowledged < target, monotonicSeconds < end {
            // Each shell holds a read transaction for a while.
            for (file, table) in [(log, "log"), (tree, "nodes")] {
                let run = try Program.sqlite3(
                    file,
                    "begin; select count(*) from \(table); select count(*) from \(table), (select 1 union select 2); commit"
                )
                #expect(run.succeeded, "\(run.text)")
                reads += 1
            }
            largest = (max(largest.log, Files.size(log + "-wal")), max(largest.tree, Files.size(tree + "-wal")))
        }
        try load.stop()
        #expect(ledger.rejections.isEmpty)
        let written = Int(ledger.highestIndex) - Int(start)
        #expect(written > 1500, "too few writes for a meaningful result: \(written)")
        let rows = try Program.sqlite3(log, "select count(*) from log").text.trimmingCharacters(
            in: .whitespacesAndNewlines)
        #expect((Int(rows) ?? .max) <= LogRetention.entries + 500 + written, "\(rows) rows")
        #expect(
            try eventually(within: 20) {
                let first = try Program.sqlite3(log, "select max(\"index\") - min(\"index\") from log").text
                return Int(first.trimmingCharacters(in: .whitespacesAndNewlines)) ?? .max <= LogRetention.entries + 600
            }, "the log was not compacted")
        #expect(eventually { server.log.contains("cutting the log up to index") })
        // The WAL is preallocated to 16 MB. Readers can make it grow until the server starts waiting for them.
        #expect(largest.log < 80 << 20, "log.db-wal reached \(largest.log) bytes")
        #expect(largest.tree < 96 << 20, "tree.db-wal reached \(largest.tree) bytes")
        print(
            "bounded files: \(written) writes, \(reads) reads by shells, WALs up to \(largest.log) and \(largest.tree) bytes"
        )

        server.kill()
        let check = try Program.etcliteutl("check", directory)
        #expect(check.succeeded, "\(check.text)")
        try server.restart()
        try ledger.expectNoViolations(on: server)
    }
}
