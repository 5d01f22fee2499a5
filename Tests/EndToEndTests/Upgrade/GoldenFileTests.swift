import Codec
import Foundation
import SQLite
import StateTransfer
import StorageFiles
import Testing

import enum TestSupport.Golden

@Suite("Golden files", .blocking)
struct GoldenFileTests {
    @Test(arguments: Golden.releases)
    func toolsReadTheReleasedContents(release: String) throws {
        try Program.skipUnlessInstalled("sqlite3")
        let files = try GoldenFiles(of: release)
        var table = Golden.Table()
        for command in try GoldenFiles.commands(in: "read-commands.txt") {
            // The samples show the revisions of the backup itself.
            let run = try files.run(command.replacing("restore backup.db", with: "restore backup.db --bump-revision 0"))
            table[command] = ["\(run.termination) \(run.text.debugDescription)"]
        }
        #expect(try Golden.brokenFacts("contents", table, in: [release]) == [])
    }

    @Test(arguments: Golden.releases, ["clean", "killed", "split", "healing"])
    func memberServesAReleasedDirectory(release: String, name: String) throws {
        var files = try GoldenFiles(of: release)
        // Healing would hide a state database that was not understood.
        let server = try files.serve(
            name, "--auto-heal=\(name == "healing")",
            "--wal-dir=" + (name == "split" ? files.directory("split/log") : ""),
            "--auth-token=jwt,sign-method=HS256,priv-key=" + files.directory("jwt.key"))
        #expect(try files.run("etclitectl --user reader:secret get /app/a").text == "/app/a\nlast\n")
        #expect(
            try files.run("ETCDCTL_API=2 etclitectl --no-sync --timeout 60s -u root:secret get /dir/a").text == "two\n")
        #expect(try !files.run("etclitectl --user reader:secret put /app/a new").succeeded)
        #expect(try files.run("etclitectl --user root:secret put /app/a new").succeeded)
        try Program.skipUnlessInstalled("curl")
        #expect(
            try files.run(#"curl -f -H "Authorization: $(cat jwt)" -d {} $ETCDCTL_ENDPOINTS/v3/auth/user/list"#)
                .succeeded)
        _ = try server.stop()
        #expect(try files.run("etcliteutl verify \(name)").succeeded)
        #expect(!Files.exists(files.directory(name + "/member/needs-healing")))
    }

    @Test(arguments: ["1.0", "1.1", "1.2", "1.3"])
    func releasedDirectoryIsFinalizedWithAllItsContents(release: String) throws {
        try Program.skipUnlessInstalled("sqlite3")
        var files = try GoldenFiles(of: release)
        let server = try files.serve("killed")
        files.environment["ETCDCTL_USER"] = "root:secret"
        let contents = """
            etclitectl get '' --prefix && etclitectl history '' --prefix --json && etclitectl history / --prefix --v2 --json &&
            etclitectl user get reader --detail && etclitectl lease list && sqlite3 -readonly killed/member/tree.db \
            'SELECT key, value, version, lease FROM v3_keys; SELECT key, value, expiration, parent, name FROM v2_keys;
            SELECT * FROM v3_permissions; SELECT * FROM v2_permissions'
            """
        let before = try files.run(contents)
        // A learner is absent.
        #expect(try files.run("etclitectl upgrade status").text.contains("has format 1"))
        #expect(
            try files.run("etclitectl member remove $(etclitectl member list | grep 'true$' | cut -d , -f 1)").succeeded
        )
        #expect(try eventually { try files.run("etclitectl upgrade status").text.contains("has format 2") })
        #expect(try files.run("etclitectl upgrade finalize --yes").succeeded)
        #expect(try before.succeeded && files.run(contents).text == before.text, "\(before.text)")
        try server.stop()
        let sizes = "sqlite3 -readonly %/member/tree.db \"SELECT size FROM v3_keys WHERE key = '/app/binary'\""
        #expect(try files.run("etcliteutl verify killed >&2 && " + sizes.replacing("%", with: "killed")).text == "2\n")
        #expect(
            try files.run("etcliteutl salvage killed --into new >&2 && " + sizes.replacing("%", with: "new")).text
                == "2\n")
    }

    @Test(arguments: Golden.releases)
    func releasedPlanFinishesItsRevert(release: String) throws {
        var files = try GoldenFiles(of: release)
        let server = try files.serve("clean")
        files.environment["ETCDCTL_USER"] = "root:secret"
        #expect(try files.run("etclitectl revert /plan/ $(cat plan.flags) --plan plan --force --yes").succeeded)
        #expect(
            try files.run("etclitectl get /plan/a").text == "/plan/a\ngood\n" && !Files.exists(files.directory("plan")))
        server.kill()
    }

    @Test(arguments: Golden.releases.filter { !["1.0", "1.1"].contains($0) }, ["remote", "remote-chosen"])
    func emptyMemberReturnsFromAReleasedRemoteArchive(release: String, name: String) throws {
        try Program.skipUnlessInstalled("rclone")
        var files = try GoldenFiles(of: release)
        let remote = ":local:" + files.directory(name)
        let server = try files.serve(
            "empty", "--auto-join", "--archive-remote=" + remote, "--initial-restore=" + remote, "--archive-interval=1s"
        )
        defer { server.kill() }
        #expect(
            try files.run("etclitectl get /app/a").text == (name == "remote" ? "/app/a\nsecond\n" : "/app/a\nfirst\n"))
    }

    @Test(arguments: Golden.releases)
    func importedMemberServesItsKeysAndItsVote(release: String) throws {
        var files = try GoldenFiles(of: release)
        let server = try files.serve("imported")
        #expect(try files.run("etclitectl get /etcd/a").text == "/etcd/a\ntwo\n")
        let response = try HTTPClient(port: server.peerPort).request("GET", "/etcd-import").body
        let record = try JSONSerialization.jsonObject(with: Data(Files.read(files.directory("imported/member/import"))))
        let stored: Any = (record as? [String: Any])?["vote"] ?? [Int]()
        let served = try JSONSerialization.jsonObject(with: Data(response))
        let texts = try [stored, served].map { try JSONSerialization.data(withJSONObject: $0, options: .sortedKeys) }
        // The hashes are an array in no fixed order.
        let words: [[Substring]] = texts.map { text in
            String(decoding: text, as: UTF8.self).split(whereSeparator: { "[]{},".contains($0) }).sorted()
        }
        #expect(words[0] == words[1])
    }

    @Test(arguments: Golden.releases)
    func releasedSnapshotIsUnderstood(release: String) throws {
        let files = try GoldenFiles(of: release)
        defer { withExtendedLifetime(files) {} }
        let backup = try BackupFile.verify(files.directory("backup.db"))
        let snapshot = try SnapshotFile.verify(files.directory("snapshot.db"), cluster: backup.cluster)
        #expect(snapshot.stateHash == backup.stateHash && snapshot.configuration.learners.count == 1)
        let clean = DataDirectory(path: files.directory("clean"))
        #expect(PeerAddresses(in: clean).read() == ["http://127.0.0.1:1"] && !clean.holdsEtcdFiles)
        #expect((1..<snapshot.applied.index.value).contains(clean.forgottenEntry))
    }

    @Test func releasedMarkersAreUnderstood() throws {
        let markers = Set(MarkerFile.allCases.map { $0.path(in: DataDirectory(path: ".")) })
        // An alarm itself tells what `nospace` did, and every cluster does what `new-cluster` did.
        let ignored = ["1.3, empty files: ./member/nospace", "1.4, empty files: ./member/new-cluster"]
        #expect(try Golden.brokenFacts("markers", ["empty files": markers]) == ignored)
    }

    @Test func releasedMigrationsAreUnchanged() throws {
        var table = Golden.Table()
        for migration in Schema.log + Schema.state + Schema.history {
            var checksum = CRC32C()
            checksum.update(Array(migration.sql.utf8))
            table["\(migration.number) \(migration.title)"] = [
                "CRC32C \(checksum.value)", "format \(migration.format)",
            ]
        }
        #expect(try Golden.brokenFacts("migrations", table, in: Golden.releases) == [])
        #expect(try Golden.unrecorded("migrations", table) == [], "run tools/generate/golden")
    }

    @Test(arguments: [
        ("PRAGMA application_id = 7", "unknown format"), ("UPDATE schema_migrations SET number = 9999", "9999"),
    ])
    func unknownFormatIsRejectedUnchanged(edit: String, message: String) throws {
        let files = try GoldenFiles(of: Golden.releases[0])
        for name in ["clean/member/log.db", "clean/member/tree.db", "backup.db"] {
            let file = try Connection(files.directory(name), as: .scratch)
            try file.execute(edit)
            // The early check reads only the main file.
            try file.execute("PRAGMA wal_checkpoint(TRUNCATE)")
            file.close()
        }
        let listing = "find clean backup.db -print -type f -exec cksum {} +"
        let before = try files.run(listing).text
        let server = try Server(spawning: files.directory("clean"), flags: ["--wal-dir", files.directory("wal")])
        #expect(server.child.wait(seconds: 60) == .exit(1) && server.log.contains(message), "\(server.log)")
        for command in ["check clean", "ls clean", "salvage clean --into new", "restore backup.db --data-dir new"] {
            let run = try files.run("etcliteutl \(command) 2>&1")
            #expect(!run.succeeded && run.text.contains(message), "\(command): \(run.text)")
        }
        #expect(try files.run(listing).text == before)
    }
}
