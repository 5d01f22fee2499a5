import Foundation
import TestCertificates
import Testing

@Suite("Reverting from a directory, a backup or an archive", .blocking)
struct RevertSourceTests {
    private let original = ["/app/a": "1", "/app/b": "2", "/app/c": "3", "/app/d": "4"]

    @Test func staleArchiveOverwritesNothingNewerUnlessForced() throws {
        let files = try TestDirectory()
        let store = try RevertFixture(flags: [
            "--archive-dir", files("archive"), "--archive-interval", "1s", "--max-txn-ops", "4",
        ])
        try store.put(original)
        let to = try store.index()
        try store.ctl("del", "/app/a", "/app/c")
        try store.put(["/app/c": "wrong", "/app/d": "wrong", "/app/e": "wrong", "/app/f": "wrong"])
        try store.v2.awaitArchived()
        let timeline = try #require(HistoryFiles.timelines(in: files("archive")).first)
        try FileManager.default.createDirectory(atPath: files("old"), withIntermediateDirectories: true)
        for name in timeline.closed {
            try FileManager.default.copyItem(atPath: timeline.path + "/" + name, toPath: files("old/" + name))
        }
        // The same value, written again, is newer too.
        let newer = ["/app/b": "newer", "/app/e": "wrong", "/app/g": "newer"]
        try store.put(newer)
        try store.delete("/app/d")

        let arguments = ["/app/", "--source", files("old"), "--to", to]
        let run = try store.revert(arguments + ["--yes"])
        #expect(
            run.termination == .exit(1) && run.text.contains("1 restored, 1 changed, 1 removed, 3 conflicts"),
            "\(run.text)")
        #expect(run.text.contains("Changes that the source lacks are not undone"))
        #expect(try store.values() == newer.merging(["/app/a": "1", "/app/c": "3"]) { $1 })

        let forced = try store.revert(arguments + ["--force"], answering: "y") {
            let revision = try #require(try store.v3.put("/app/b", "after the preview"))
            try store.ctl("compaction", "\(revision)")
        }
        #expect(forced.termination == .exit(1), "\(forced.text)")
        #expect(try store.resume(from: forced.text).text.contains("conflict  /app/b"))
        #expect(try store.values()["/app/b"] == "after the preview" && store.values()["/app/e"] == nil)
        #expect(try store.revert(arguments + ["--force", "--yes"]).succeeded)
        #expect(try store.values() == original.merging(["/app/g": "newer"]) { $1 })
    }

    @Test func runningDirectoryShowsAKeyThatWasCreatedAndDeletedAgain() throws {
        let store = try RevertFixture()
        try store.put(original)
        let to = try store.index()
        try store.ctl("del", "/app/a", "/app/c")
        let until = try store.index()
        try store.put(["/app/b": "again"])
        try store.delete("/app/b")
        try store.ctl("status")
        let run = try store.revert(
            ["/app/", "--source", store.server.directory, "--to", to, "--until", until], answering: "y")
        #expect(run.text.contains("Done: 1 restored, 1 conflict"), "\(run.text)")
        #expect(try store.values() == original.filter { $0.key != "/app/b" })
    }

    @Test func backupRestoresMissingKeysAndReplacesOthersOnlyIfForced() throws {
        let store = try RevertFixture()
        // More than one page on either side.
        let values = Dictionary(uniqueKeysWithValues: (1000..<1700).map { ("/app/\($0)", "v") })
        try store.put(values)
        try store.ctl("snapshot", "save", store.testDir("backup"))
        try store.ctl("del", "--prefix", "/app/10")
        try store.delete("/app/1550")
        let newer = ["/app/1500": "newer", "/app/new": "newer"]
        try store.put(newer)

        let arguments = ["/app/", "--source", store.testDir("backup"), "--yes"]
        #expect(try store.revert(arguments + ["--to", "1h ago"]).text.contains("a backup has only one state"))
        #expect(
            try store.revert(arguments + ["--deleted-only", "--dry-run"]).text.contains("Preview: 101 to restore."))
        let run = try store.revert(arguments)
        #expect(
            run.termination == .exit(1) && run.text.contains("101 restored, 2 conflicts"), "\(run.text.suffix(1000))")
        #expect(try store.resume(from: run.text).text.contains("101 already reverted, 2 conflicts"))
        #expect(try store.values() == values.merging(newer) { $1 })
        #expect(try store.revert(arguments + ["--force"]).succeeded)
        #expect(try store.values() == values)
    }

    @Test(arguments: ["etcd", "etclite"])
    func anotherClusterIsWrittenOverTLSWithTheUsersPermissions(server: String) throws {
        if server == "etcd" { try Program.skipUnlessInstalled("etcd") }
        let store = try RevertFixture()
        try store.put(original)
        let to = try store.index()
        try store.ctl("del", "/app/a", "/app/c")
        try store.put(["/app/c": "wrong"])
        try store.server.stop()

        let target = try EncryptedMember(
            "target", in: store.testDir, program: server == "etcd" ? server : Program.server)
        let authority = try TestAuthority()
        try target.trust(authority)
        try target.certify(by: authority)
        target.flags = target.tlsFlags(requiresCertificate: false) + target.tlsFlags("peer-") + ["--bcrypt-cost", "4"]
        try target.start()
        func ctl(_ line: String, _ more: String...) throws -> Run {
            let connection = [
                "--endpoints", target.url, "--cacert", target.certificates + "/ca.pem", "--command-timeout", "60s",
            ]
            return try Run(
                Program.client, connection + line.components(separatedBy: " ") + more,
                environment: ["ETCDCTL_API": "3", "TMPDIR": store.testDir(".")])
        }
        // In both clusters, /app/c was last written at revision 4.
        for line in [
            "put /other x", "put /app/b own", "put /app/c own", "user add root:r", "user grant-role root root",
            "user add ann:a",
            "role add app", "role grant-permission app readwrite /app/ --prefix", "user grant-role ann app",
            "user add bob:b",
            "auth enable",
        ] {
            let run = try ctl(line)
            try #require(run.succeeded, "\(line): \(run.text)")
        }
        let revert = "revert /app/ --to \(to) --yes --source"
        #expect(try ctl(revert, store.server.directory, "--user=bob:b").text.contains("permission denied"))
        let run = try ctl(revert, store.server.directory, "--user=ann:a")
        #expect(run.text.contains("Done: 1 restored, 2 conflicts"), "\(run.text)")
        #expect(try ctl("get /app/ --prefix --print-value-only --user ann:a").text == "1\nown\nown\n")
    }

    @Test func prefixThatNeverMatchedAKeyIsAnError() throws {
        let store = try RevertFixture()
        try store.put(["/app/a": "1", "/gone/a": "1"])
        try store.delete("/gone/a")
        try store.ctl("snapshot", "save", store.testDir("backup"))
        let live = ["--to", try store.index()]
        let backup = ["--source", store.testDir("backup")]
        for source in [live, backup, live + ["--v2"]] {
            let run = try store.revert(["/typo/", "--dry-run"] + source)
            #expect(run.termination == .exit(1) && run.text.contains("/typo/ matches no"), "\(run.text)")
        }
        #expect(try store.revert(["/gone/"] + live).succeeded && store.revert(["/app/"] + backup).succeeded)
    }
}
