import Foundation
import Testing

@Suite("Bytes in the SQL views", .blocking, .enabled(if: Program.isInstalled("sqlite3"), "needs sqlite3"))
struct SQLViewTests {
    /// Checks the files of a stopped member and its `history --into`, and returns the views that have literals.
    static func checkViews(of directory: String, in testDir: TestDirectory) throws -> String {
        let files = ["--v2", "--v3"].map { testDir("changes\($0).db") }
        for (api, file) in zip(["--v2", "--v3"], files) {
            let run = try Program.etcliteutl("history", directory, "/", "--prefix", api, "--into", file)
            try #require(run.succeeded, "\(run.text)")
        }
        let script = Repository.endToEndTests + "/Clients/sql_views.py"
        let run = try Run(
            Program.python.path, [script, Repository.root + "/docs/sql.md", directory] + files, seconds: 300)
        try #require(run.succeeded, "\(run.text)")
        return run.text
    }

    @Test func everyViewShowsTextAsTextAndAllElseAsALiteral() throws {
        let member = try RevertFixture(flags: ["--bcrypt-cost", "4"])
        let texts = ["", "blue", "한국어 설정", "two\n\tlines", "\u{FFFD}", "\u{1B}[2K", "k8s\0\n", "\u{9B}"].map {
            Array($0.utf8)
        }
        let samples = texts + [[0xa9, 0x20], [0xe4, 0xb8], [0xe0, 0x82, 0xa9]]
        func escaped(_ bytes: [UInt8]) -> String { bytes.map { String(format: "%%%02X", $0) }.joined() }
        for sample in samples {
            for key in [Array("/config/colour".utf8), Array("/config/x".utf8) + sample] {
                for value in [sample, Array(repeating: 0x61, count: 200) + sample] {
                    let body = ["key": Data(key).base64EncodedString(), "value": Data(value).base64EncodedString()]
                    try #require(try member.v3.call("kv/put", body) != nil)
                    let path = "/v2/keys/config/" + escaped(Array(key.dropFirst(8))) + "?value=" + escaped(value)
                    try #require(try member.v2.request("PUT", path).isSuccess)
                }
            }
        }
        let user = "eve\u{1B}@home"
        let role = "role\u{7}"
        for words in [
            ["user", "add", "root:r"], ["user", "add", user + ":e"], ["role", "add", role],
            ["user", "grant-role", user, role],
            ["role", "grant-permission", role, "readwrite", "/config/", "/config0\u{1B}"], ["auth", "enable"],
            ["--user", user + ":e", "del", "/config/colour"],
        ] {
            let run = try Run(
                Program.client, ["--endpoints", "127.0.0.1:\(member.server.port)"] + words,
                environment: ["ETCDCTL_API": "3"])
            try #require(run.succeeded, "\(words): \(run.text)")
        }
        try member.server.stop()
        let views = try Self.checkViews(of: member.server.directory, in: member.testDir)
        #expect(views == "entries history v2_events v2_keys v3_keys v3_permissions v3_revisions\n")
        let children = "select count(*) from v2_keys where parent = '/config'"
        #expect(
            try Program.sqlite3(member.server.directory + "/member/tree.db", children).text == "\(samples.count + 1)\n")
        let deleter = "select user from history where action = 'delete'"
        for file in try Run("sh", ["-c", "ls \(member.server.directory)/member/history/log-*.db | tail -n 1"]).text
            .split(separator: "\n") + [member.testDir("changes--v3.db")[...]]
        {
            #expect(try Program.sqlite3(String(file), deleter).text == "X'6576651B40686F6D65'\n")
        }
    }

    @Test func keysThatAreImportedFromEtcdFollowTheSameRule() throws {
        let testDir = try TestDirectory()
        let etcd = try Etcd(in: testDir)
        let samples: [[UInt8]] = [
            [0xa9, 0x20], [0xe4, 0xb8], [0xef, 0xbf, 0xbd], [0xa9] + Array(repeating: 0x61, count: 900), [0x61],
        ]
        for bytes in samples {
            let name = Array(bytes.prefix(3))
            _ = try V3JSONClient(port: etcd.port).call(
                "kv/put", ["key": Data(name).base64EncodedString(), "value": Data(bytes).base64EncodedString()])
            let path = name.map { String(format: "%%%02X", $0) }.joined()
            _ = try HTTPClient(port: etcd.port).request(
                "PUT", "/v2/keys/config/\(path)/k?value=\(path)" + String(repeating: "a", count: bytes.count))
        }
        etcd.stop()
        try #require(try Program.etcliteutl("restore", testDir("etcd"), "--into", testDir("data")).succeeded)
        try Server(testDir("data")).stop()
        func rows(_ sql: String, in directory: String = "data") throws -> [Substring] {
            try Program.sqlite3(testDir(directory + "/member/tree.db"), sql).text.split(separator: "\n")
        }
        let expected: [Substring] = [
            "a|a", "X'A920'|X'A920'", "X'A96161'|X'A96161", "X'E4B8'|X'E4B8'", "\u{FFFD}|\u{FFFD}",
        ]
        #expect(try rows("select key, substr(value, 1, 8) from v3_keys order by raw_key") == expected)
        #expect(try Set(rows("select key, substr(value, 1, 8) from v3_revisions")) == Set(expected))
        #expect(
            try rows("select count(*) from v2_keys where name = 'k' and value like 'X''%' and parent like 'X''%'") == [
                "3"
            ])

        let guide = try String(contentsOfFile: Repository.root + "/docs/sql.md", encoding: .utf8)
        let below = try #require(guide.firstMatch(of: /below a directory.*\n(select .*)/)).1
        #expect(try rows(String(below)).count == 2 * samples.count)
        #expect(try Program.etcliteutl("verify", testDir("data")).succeeded)

        try #require(try Program.etcliteutl("replay", testDir("data"), "--into", testDir("replayed")).succeeded)
        #expect(try rows("select key, substr(value, 1, 8) from v3_keys order by raw_key", in: "replayed") == expected)
    }
}
