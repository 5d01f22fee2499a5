import Foundation
import SQLite
import Testing

@Suite("Findings that change no answer", .blocking)
struct LeftoverTests {
    @Test func lostPagesRaiseAnAlertStopNoMemberAndGoWithACompaction() throws {
        let store = try RevertFixture(flags: ["--history-retention", "0", "--auto-heal=false"])
        let server = store.server
        let tree = store.server.directory + "/member/tree.db"
        try store.put(["/k": "v"])
        try server.stop()
        try ExternalEdit.run(
            "CREATE TABLE lost AS SELECT zeroblob(50000); PRAGMA wal_checkpoint(TRUNCATE)", on: tree)
        try ExternalEdit.run("DROP TABLE lost; PRAGMA wal_checkpoint(TRUNCATE)", on: tree)
        // The header has the first page and the length of the freelist at offset 32.
        var header = Array(try Files.read(tree).prefix(4096))
        header.replaceSubrange(32..<40, with: [UInt8](repeating: 0, count: 8))
        header.withUnsafeMutableBytes { PageChecksum.set($0, number: 1) }
        try Files.overwrite(tree, at: 0, header)
        try server.restart()
        try #require(try eventually { try server.client().metric("etclite_scrub_leftovers") == 1 }, "\(server.log)")
        try store.ctl("snapshot", "save", store.testDir("backup.db"))
        let refusal = #expect(throws: (any Error).self) { try store.ctl("defrag") }
        #expect(String(describing: refusal).contains("etcliteutl compact"))
        #expect(try store.ctl("get", "/k") == "/k\nv\n")
        try server.stop()
        #expect(try Program.etcliteutl("check", server.directory).text.contains("etcliteutl compact"))
        let compact = try Program.etcliteutl("compact", server.directory, "--into", store.testDir("new"))
        try #require(compact.succeeded, "\(compact.text)")
        let check = try Program.etcliteutl("check", store.testDir("new"))
        #expect(check.succeeded && !check.text.contains("unused"), "\(check.text)")
    }
}
