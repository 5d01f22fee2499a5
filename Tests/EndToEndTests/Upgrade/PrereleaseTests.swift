import Foundation
import SQLite
import Testing

/// `prerelease.tar.gz` holds what the last pre-release build wrote: `data` of a killed member, its `archive`, `backup.db` with
/// authentication on in both APIs, and `locked.db`, in which the v3 root has a scrypt hash.
@Suite("Files of a pre-release build", .blocking)
struct PrereleaseTests {
    private let testDir: TestDirectory

    init() throws {
        testDir = try TestDirectory()
        let fixture = Repository.endToEndTests + "/Upgrade/prerelease.tar.gz"
        try #require(Run("tar", ["-xzf", fixture, "-C", testDir.path]).succeeded)
    }

    private func restore(_ name: String) throws -> Run {
        try Program.etcliteutl("restore", testDir(name), "--data-dir", testDir("new"))
    }

    @Test func directoryAndArchiveAreRejectedUnchanged() throws {
        func contents() throws -> String {
            try Run("find", [testDir("data"), testDir("archive"), "-print", "-type", "f", "-exec", "cksum", "{}", "+"]).text
        }
        let before = try contents()
        let server = try Server(spawning: testDir("data"), flags: ["--wal-dir", testDir("wal")])
        #expect(server.child.wait(seconds: 30) == .exit(1) && server.log.contains("run: etcliteutl restore"), "\(server.log)")
        for arguments in [
            ["check", testDir("data")], ["status", testDir("data")], ["backup", testDir("data"), testDir("out.db")],
            ["salvage", testDir("data"), "--into", testDir("new")], ["ls", testDir("data")], ["ls", testDir("backup.db")],
            ["verify", testDir("archive")], ["restore", "--archive", testDir("archive"), "--data-dir", testDir("new")],
        ] {
            let run = try Run(Program.offlineTool, arguments)
            #expect(!run.succeeded && run.text.contains("pre-release"), "\(arguments): \(run.text)")
        }
        #expect(try contents() == before)
    }

    @Test(.enabled(if: Program.isInstalled("sqlite3"), "needs sqlite3"))
    func backupIsRestoredWithTheSameViewsAndPasswords() throws {
        let run = try restore("backup.db")
        try #require(run.succeeded && run.text.contains(#"v3 passwords of "long""#), "\(run.text)")
        #expect(try Program.etcliteutl("check", testDir("new")).succeeded)
        for view in ["keys", "rights", "v3_keys", "v3_history", "v3_leases", "v3_rights", "v3_compaction"] {
            let rows = try ["backup.db", "new/member/tree.db"].map {
                try Run("sqlite3", ["-readonly", "-header", testDir($0), "SELECT * FROM \(view)"])
            }
            #expect(rows[0].succeeded && !rows[0].text.isEmpty && rows[0].text == rows[1].text, "\(view): \(rows)")
        }
        let server = try Server(testDir("new"))
        func control(_ arguments: String...) throws -> Run {
            try Run(Program.client, ["--endpoints", "127.0.0.1:\(server.port)", "--command-timeout", "60s"] + arguments)
        }
        #expect(try control("--user", "root:secret", "get", "a").text == "a\n3\n")
        #expect(try !control("get", "a").succeeded)
        let long = try control("--user", "root:secret", "user", "add", "new:" + String(repeating: "x", count: 73))
        #expect(!long.succeeded && long.text.contains("exceeds 72 bytes"), "\(long.text)")
    }

    @Test func backupWithWhichNoRootCouldLogInIsRejected() throws {
        let run = try restore("locked.db")
        #expect(!run.succeeded && run.text.contains("no root could log in") && !Files.exists(testDir("new")), "\(run.text)")
    }

    @Test(arguments: [
        "UPDATE nodes SET value = 'other' WHERE name = 'short'", "UPDATE range_access SET enabled = 0", "DROP TABLE backup",
        "ALTER TABLE leases ADD COLUMN more TEXT",
        "DROP TABLE past_values; CREATE VIEW past_values AS SELECT 1 AS \"index\" WHERE 0",
    ])
    func modifiedBackupIsRejected(sql: String) throws {
        try Connection(testDir("backup.db"), as: .scratch).execute(sql)
        let run = try restore("backup.db")
        #expect(run.text.contains("backup.db is corrupt") && !Files.exists(testDir("new")), "\(run.text)")
    }

    /// No hash covers a value that was overwritten, so only the page checksum shows this.
    @Test func flippedBitInTheHistoryIsRejected() throws {
        let offset = try #require(Data(Files.read(testDir("backup.db"))).range(of: Data("overwritten".utf8))).lowerBound
        try Files.overwrite(testDir("backup.db"), at: offset, Array("n".utf8))
        let run = try restore("backup.db")
        #expect(run.text.contains("backup.db is corrupt") && !Files.exists(testDir("new")), "\(run.text)")
    }
}
