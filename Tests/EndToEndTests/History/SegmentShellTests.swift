import Foundation
import Testing

@Suite("History: a sqlite3 shell on the segments", .blocking)
struct SegmentShellTests {
    @Test("The documented queries show who changed what, for both APIs")
    func documentedQueriesShowChanges() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        let v3 = V3JSONClient(port: server.port)
        let history = HistoryFiles(of: server)
        try #require(try server.client().put("/app/a", "one").isSuccess && v3.put("/app/b", "two") != nil)
        try #require(try server.client().request("DELETE", "/v2/keys/app?recursive=true").isSuccess)
        try #require(try v3.call("kv/deleterange", ["key": V3JSONClient.base64("/app/b")]) != nil)
        try server.stop()
        let segment = history.path + "/" + (try #require(history.closed.first))
        let rows = try Program.sqlite3(
            segment, "SELECT api, action, key, value, previous_value FROM history WHERE key GLOB '/app/*'")
        #expect(rows.text == "v2|set|/app/a|one|\nv3|put|/app/b|two|\nv2|delete|/app/a||one\nv3|delete|/app/b||two\n")

        let guide = try String(contentsOfFile: Repository.root + "/docs/history.md", encoding: .utf8)
        let section = try #require(guide.components(separatedBy: "## Reading the history with SQL").last)
        let script = try #require(
            section.components(separatedBy: "```sh\n").dropFirst().first?.components(separatedBy: "```").first)
        for (api, value) in [("v2", "one"), ("v3", "two")] {
            let commands = script.replacing("/var/lib/etclite", with: "\(server.directory) --\(api)")
                .replacing("etcliteutl", with: Program.offlineTool).replacing("changes.db", with: testDir(api + ".db"))
            let run = try Run("sh", ["-ec", commands])
            #expect(run.succeeded && run.text.contains("|\(value)||127.0.0.1"), "\(run.text)")
        }
    }

    @Test("A shell that keeps a read transaction on the open segment causes no gap and delays no archiving")
    func readLockCausesNoGap() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"), flags: ["--archive-dir", testDir("archive")])
        let client = server.client()
        let history = HistoryFiles(of: server)
        try #require(
            try client.put("/a", "before the lock").isSuccess && eventually { history.contains("before the lock") })
        let segment = history.path + "/" + (try #require(history.open.first))
        let shell = try Child(
            "sqlite3",
            [
                segment, ".timeout 10000", "BEGIN", "SELECT count(*) FROM log", ".shell touch \(testDir("locked"))",
                ".shell sleep 60",
            ],
            output: testDir("shell.log"))
        try #require(eventually { Files.exists(testDir("locked")) }, "\(shell.text)")
        try #require(try client.put("/b", "during the lock").isSuccess)
        #expect(
            eventually { HistoryFiles.timelines(in: testDir("archive")).first?.contains("before the lock") == true },
            "\(server.log)")
        #expect(try client.metric("etclite_history_gaps_total") == 0)
        try server.stop()
        #expect(shell.termination == nil)
        #expect(try HistoryFiles.restore(testDir("archive"), into: testDir("restored")).files().files.count == 2)
    }

    @Test("A shell that rolls back the journal of an interrupted flush leaves a valid segment")
    func shellMayRollBackHotJournal() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"), flags: ["--archive-dir", testDir("archive")])
        let history = HistoryFiles(of: server)
        try server.stop()
        try server.restart(environment: ["ETCLITE_FAILPOINT": "history.before-commit:4"])
        // Such a flush exceeds the page cache, so the file is changed before the commit.
        var count = 0
        while (try? server.client().putWithoutEcho("/\(count)", "\(count)|" + String(repeating: "v", count: 3 << 20)))?
            .isSuccess
            == true
        {
            count += 1
            _ = eventually { history.contains("\(count - 1)|vvv") || server.child.termination != nil }
        }
        try #require(server.child.wait(seconds: 10) == .signal(SIGKILL))
        let segment = history.path + "/" + (try #require(history.open.last))
        let size = Files.size(segment)
        #expect(try Program.sqlite3(segment, "PRAGMA integrity_check").text == "ok\n")
        #expect(Files.size(segment) < size, "there was no hot journal")
        try server.restart()
        try server.stop()
        #expect(!server.log.contains("aside"), "\(server.log)")
        let verify = try Program.etcliteutl("verify", testDir("archive"))
        #expect(verify.succeeded, "\(verify.text)")
    }
}
