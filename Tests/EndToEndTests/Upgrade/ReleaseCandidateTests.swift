import SQLite
import Testing

@Suite("The files of 1.0.0-rc.1", .blocking)
struct ReleaseCandidateTests {
    private var files: GoldenFiles

    init() throws { files = try GoldenFiles(archive: "rc.1.tar.gz") }

    @Test func directoryIsRejectedUnchangedWithTheWayOut() throws {
        let listing = "find clean -print -type f -exec cksum {} +"
        let before = try files.run(listing).text
        let server = try Server(spawning: files.directory("clean"))
        #expect(
            server.child.wait(seconds: 60) == .exit(1) && server.log.contains("etcliteutl restore"), "\(server.log)")
        for command in [
            "check clean", "ls clean", "backup clean new.db", "salvage clean --into new", "ls backup.db",
            "record --endpoints 127.0.0.1:1 --data-dir clean",
        ] {
            let run = try files.run("etcliteutl \(command) 2>&1")
            #expect(!run.succeeded && run.text.contains("1.0.0-rc.1"), "\(command): \(run.text)")
        }
        #expect(try files.run(listing).text == before)
    }

    @Test(arguments: ["etcliteutl restore", "etclitectl snapshot restore"])
    mutating func restoredBackupServesItsKeysAndPermissions(command: String) throws {
        let before = try files.run("cksum backup.db").text
        let restore = try files.run("\(command) backup.db --data-dir new 2>&1")
        try #require(restore.succeeded, "\(restore.text)")
        #expect(try files.run("cksum backup.db").text == before)
        let server = try files.serve("new")
        #expect(try files.run("etclitectl --user reader:secret get /app/a").text == "/app/a\nlast\n")
        #expect(try !files.run("etclitectl --user reader:secret put /app/a new").succeeded)
        #expect(
            try files.run("ETCDCTL_API=2 etclitectl --no-sync --timeout 60s -u root:secret get /dir/a").text == "two\n")
        #expect(try files.run("etclitectl --user root:secret snapshot save again.db").succeeded)
        _ = try server.stop()
        #expect(try files.run("etcliteutl verify new && etcliteutl verify again.db").succeeded)
    }

    @Test(arguments: [
        "CREATE TRIGGER later AFTER UPDATE ON backup BEGIN SELECT 1; END",
        "UPDATE v3_permissions SET type = 'readwrite'", "DELETE FROM newest", "ALTER TABLE backup ADD more INT",
    ])
    func alteredBackupIsRejected(edit: String) throws {
        let file = try Connection(files.directory("backup.db"), as: .scratch)
        try file.execute(edit)
        file.close()
        let run = try files.run("etcliteutl restore backup.db --data-dir new 2>&1")
        #expect(!run.succeeded && run.text.contains("backup.db") && run.text.contains("corrupt"), "\(run.text)")
        #expect(try files.run("test ! -e new").succeeded)
    }
}
