import Foundation
import Recovery
import Testing

extension RecorderTests {
    private static let excluding = ["--exclude-prefix", "/s/", "--exclude-prefix", "/s/nested,t"]

    private func expectIncludedKeys(at revision: Int64) throws {
        let recorded = try recordedKeys(at: revision).filter { !$0.hasPrefix(ExcludedPrefixes.keyName) }
        #expect(try recorded == etcdKeys(at: revision).filter { !$0.contains("HIDDEN") }, "at \(revision)")
    }

    @Test("Excluded keys reach no file, and the others keep etcd's revisions across a restart and a gap")
    func excludedKeysReachNoFile() throws {
        try startEtcd()
        try call("lease/grant", ["ID": 1, "TTL": 900])
        try write(put("/a", "VISIBLE"), put("/s/nested", "HIDDEN", lease: 1))
        try record(Self.excluding, environment: ["ETCLITE_RECORDER_COMPACTION_SECONDS": "0"])
        try catchUp()
        try write(put("/s/HIDDEN"))
        try catchUp()
        #expect(try sql("SELECT count(*) FROM leases") == "0\n")
        try write(put("t", "HIDDEN"), put("/b", lease: 1))
        try call("lease/revoke", ["ID": 1])
        // A range deletion across the recorder's own key.
        for prefix in ["c", "d", "f"] { try call("kv/txn", ["success": (0..<70).map { put("\(prefix)\($0)") }]) }
        try write(delete("c", upTo: "u"))
        try catchUp()
        #expect(!log.contains("again"), "\(log)")
        try record(Self.excluding)
        try write(put(ExcludedPrefixes.keyName, "HIDDEN"))
        try catchUp()
        for revision: Int64 in [2, 3, 4, 5, 9, 10] { try expectIncludedKeys(at: revision) }
        #expect(metric("gaps_total") == 0 && metric("timelines_total") == 0, "\(log)")
        recorder?.kill()
        try write(put("/s/late", "HIDDEN"))
        try compact()
        try record(Self.excluding)
        try awaitLog("gap: ")
        try catchUp()
        try expectIncludedKeys(at: 11)
        recorder?.kill()
        try tool("check", directory)
        #expect(
            try Files.containing("HIDDEN", below: directory) == []
                && Files.containing("VISIBLE", below: directory) != [])
        #expect(try StoreView(directory).excluded.all.count == 2)
    }

    @Test("Without exclusions, the list of prefixes in a restored cluster is an ordinary key")
    func restoredClusterKeepsItsPrefixes() throws {
        try startEtcd()
        try write(put(ExcludedPrefixes.keyName, "/s/"))
        for operation in [put("a"), put("b"), delete(ExcludedPrefixes.keyName)] {
            recorder?.kill()
            try write(operation)
            try record()
            try catchUp()
            #expect(try recordedKeys() == etcdKeys() && metric("timelines_total") == 0, "\(log)")
        }
    }

    @Test("A revert to a backup neither deletes the excluded keys nor writes the list of prefixes")
    func revertLeavesExcludedKeys() throws {
        try startEtcd()
        try write(put("/a"), put("/s/a"))
        try record(Self.excluding)
        try catchUp()
        try tool("backup", directory, testDir("backup.db"))
        try write(delete("/a"), put("/b"), put("/s/b"))
        let run = try Run(
            Program.client,
            ["revert", "", "--source", testDir("backup.db"), "--force", "--yes", "--endpoints", etcd.clientURL])
        #expect(run.succeeded, "\(run.text)")
        #expect(try etcdKeys().map { $0.prefix { $0 != " " } } == ["/a", "/s/a", "/s/b"])
    }

    @Test("Every copy of a recording names the excluded prefixes, which a restart cannot change")
    func copiesNameExcludedPrefixes() throws {
        try startEtcd()
        try record(Self.excluding + ["--archive-dir", testDir("archive")])
        try catchUp()
        for operation in [put("/a"), put("/s/a")] { try write(operation) }
        try catchUp()
        recorder?.send(SIGTERM)
        try #require(recorder?.wait(seconds: 30) == .exit(0), "\(log)")
        var outputs = [
            try tool("restore", "--archive", testDir("archive"), "--to", "@2", "--data-dir", testDir("past"))
        ]
        for command in ["backup", "export"] {
            outputs.append(try tool(command, directory, testDir(command + ".db")))
            outputs.append(try tool("restore", testDir(command + ".db"), "--data-dir", testDir(command)))
        }
        outputs.append(try tool("replay", directory, "--to", "@2", "--into", testDir("replayed")))
        outputs.append(try tool("diff", directory, "--v3", "/s/", "--from", "@2"))
        for command in ["history", "get", "ls"] {
            outputs.append(try Program.etcliteutl(command, directory, "--v3", "/s/a").text)
        }
        for output in outputs { #expect(output.contains("begin with /s/, t are missing"), "\(output)") }
        func prefixes(of name: String) throws -> [String] {
            try StoreView(testDir(name), scope: .changes(from: nil, to: nil)).excluded.all.map {
                String(decoding: $0, as: UTF8.self)
            }
        }
        for name in ["recording", "archive", "past", "backup.db", "backup", "export"] {
            #expect(try prefixes(of: name) == ["/s/", "t"], "\(name)")
        }
        try #require(try Run("find", [testDir("archive"), "-name", "base-*", "-delete"]).succeeded)
        #expect(try prefixes(of: "archive") == ["/s/", "t"])
        for flags in [[], Self.excluding + ["--exclude-prefix", "/a"]] {
            try record(flags)
            #expect(
                recorder?.wait(seconds: 30) == .exit(1) && log.contains("excludes /s/, t, and cannot change"), "\(log)")
        }
    }
}
