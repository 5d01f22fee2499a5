import Foundation
import Testing

@Suite("The past of an imported member", .blocking, .enabled(if: Program.isInstalled("etcd"), "needs etcd"))
struct ImportedPastTests {
    @Test func earlierTimesAreNotRetainedAndForgetNamesTheWALOfEtcd() throws {
        let testDir = try TestDirectory()
        let member = try ManualMember("a", in: testDir)
        let flags = ["--initial-cluster", "a=" + member.peerURL, "--wal-dir", testDir("wal")]
        func ctl(_ words: String...) throws -> Run {
            try Run(Program.client, ["--endpoints", "127.0.0.1:\(member.port)", "--command-timeout", "60s"] + words)
        }
        try member.spawn(bootstrapFlags: flags, program: "etcd")
        try member.awaitReady()
        try #require(try ctl("put", "/k", "before").succeeded)
        member.child?.kill()
        try member.spawn(bootstrapFlags: flags + ["--import-etcd"])
        try member.awaitReady()
        try #require(try ctl("put", "/later", "after").succeeded)
        let history = try ctl("history", "/", "--prefix", "--since", "1h ago")
        #expect(history.text.contains("/later"), "\(history.text)")
        for run in [
            history, try ctl("diff", "/k", "--from", "1h ago"),
            try Program.etcliteutl("diff", member.directory, "--from", "1h ago"),
        ] {
            #expect(!run.succeeded && run.text.contains("beyond the retained history"), "\(run.text)")
        }
        // The member's log moves away from etcd's.
        member.child?.kill()
        try member.spawn(bootstrapFlags: Array(flags.prefix(2)))
        try member.awaitReady()
        let forget = try ctl("forget", "--before", "now", "--yes")
        #expect(forget.succeeded && forget.text.contains("/wal other than"), "\(forget.text)")
    }
}
