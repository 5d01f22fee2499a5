import Foundation
import TestCertificates
import Testing

@Suite("etclitectl history, diff, du and top with authentication", .blocking)
struct LiveHistoryAccessTests {
    private static let v3Accounts = [
        "user add root:r", "user grant-role root root", "role add app", "role grant-permission app read /app/ --prefix",
        "user add alice:a", "user grant-role alice app", "auth enable",
    ].map { $0.split(separator: " ").map(String.init) }

    private func member(_ flags: [String] = []) throws -> RevertFixture {
        let member = try RevertFixture(flags: ["--bcrypt-cost", "4"] + flags)
        for key in ["/a-secret", "/app/_hidden", "/app/k", "/z-secret"] {
            _ = try member.v3.put(key, "1")
            try member.v2.put(key, "1")
        }
        return member
    }

    @Test func aV3UserSeesOnlyWhatTheyMayReadNow() throws {
        let member = try member()
        for words in Self.v3Accounts {
            try #require(
                try Run(
                    Program.client, ["--endpoints", "127.0.0.1:\(member.server.port)"] + words,
                    environment: ["ETCDCTL_API": "3"]
                ).succeeded)
        }
        try member.ctl("--user", "root:r", "del", "/", "--prefix")
        try member.ctl("--user", "root:r", "put", "/z-secret", "2")

        let history = try member.inspect("--user", "alice:a", "history", "/", "--prefix")
        #expect(
            try history.changes() == [
                "put /app/_hidden - 1", "put /app/k - 1", "delete /app/_hidden 1 -", "delete /app/k 1 -",
            ])
        #expect(history.objects.last?["user"] as? String == "root" && history.run.text.contains("left out"))
        let filtered = try member.inspect("--user", "alice:a", "history", "/", "--prefix", "--by", "root")
        #expect(try filtered.changes() == ["delete /app/_hidden 1 -", "delete /app/k 1 -"])
        let diff = try member.inspect("--user", "alice:a", "diff", "--from", "@5")
        #expect(try diff.changes() == ["deleted /app/_hidden 1 -", "deleted /app/k 1 -"])
        #expect(try member.inspect("--user", "alice:a", "du").rows("groups", "prefix").isEmpty)
        #expect(try member.inspect("--user", "alice:a", "du").rows("deletedGroups", "prefix") == ["/app/"])
        #expect(try member.inspect("--user", "root:r", "du").rows("groups", "prefix") == ["/z-secret"])
        #expect(try member.inspect("--user", "root:r", "top", "--duration", "1ms").run.succeeded)
        for denied in [
            ["history", "/app/k"], ["du"], ["status"], ["top"], ["--user", "alice:a", "top"],
            ["--user", "alice:a", "history", "/z-secret"],
            // The v2 keys are closed while only the v3 API has users.
            ["--user", "root:r", "history", "/app/k", "--v2"],
        ] {
            #expect(try InspectOutput(port: member.server.port, denied).fails(saying: "permission denied"), "\(denied)")
        }

        // The cursor after the last visible key must not name the next key.
        let token = try #require(
            try member.v3.call("auth/authenticate", ["name": "alice", "password": "a"])?["token"] as? String)
        let url = "http://127.0.0.1:\(member.server.port)"
        let index = try #require(history.objects.last?["index"])
        let page = try Run(
            "curl",
            [
                "-sS", "-H", "Authorization: \(token)", url + "/etclite/inspect/v3/differences", "-d",
                #"{"key":"AA==","rangeEnd":"AA==","after":0,"upTo":\#(index),"limit":2}"#,
            ])
        #expect(page.text.contains("packed") && !page.text.contains("next"), "\(page.text)")

        try member.ctl("--user", "root:r", "user", "revoke-role", "alice", "app")
        #expect(try member.inspect("--user", "alice:a", "history", "/", "--prefix").changes().isEmpty)
    }

    @Test(arguments: [1, 2])
    func aV3UserSeesNothingFromBeforeItsPermissionsThatIsCompacted(format: Int) throws {
        var files = try GoldenFiles(of: "1.3")
        // A cluster keeps format 1 while a member is absent.
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(format == 1 ? ["a", "b", "c"] : ["a"], in: testDir, flags: ["--bcrypt-cost=4"])
        let server = cluster.members[0]
        for member in cluster.members.prefix(2) { try member.spawn() }
        try server.awaitReady()
        files.environment["ETCDCTL_ENDPOINTS"] = "http://127.0.0.1:\(server.port)"
        defer { withExtendedLifetime((testDir, cluster)) {} }
        func run(_ user: String, _ command: String) throws -> Run {
            try files.run("etclitectl --user \(user) \(command) 2>&1")
        }
        let v3 = V3JSONClient(port: server.port)
        let secret = try #require(try v3.put("/app/k", "old-secret"))
        let granted = try #require(try v3.put("/app/k", "first"))
        let deleted = try #require(
            try v3.call("kv/deleterange", ["key": V3JSONClient.base64("/app/k")]).flatMap(V3JSONClient.revision))
        for words in Self.v3Accounts {
            try #require(try files.run("etclitectl " + words.joined(separator: " ")).succeeded)
        }
        for value in ["second", "third", "fourth"] { try #require(try run("root:r", "put /app/k \(value)").succeeded) }
        #expect(try run("alice:a", "history /app/k").text.contains("old-secret"), "so does get --rev")

        try #require(try run("root:r", "compaction \(deleted + 3)").succeeded)
        let history = try run("alice:a", "history /app/k")
        #expect(
            history.succeeded && !history.text.contains("old-secret") && !history.text.contains("first"),
            "\(history.text)")
        #expect(history.text.contains("second") == (format == 2))
        for command in [
            "history /app/k --since @\(secret)", "history /app/k --since '1d ago'", "history /app/k --since 1",
            "history /app/k --until @\(granted)", "diff /app/ --from @\(granted)",
            "revert /app/ --to @\(secret) --dry-run",
        ] {
            let denied = try run("alice:a", command)
            #expect(
                !denied.succeeded && denied.text.contains("only from @") && !denied.text.contains("fourth"),
                "\(command): \(denied.text)")
        }
        #expect(try run("alice:a", "diff /app/ --from @\(deleted)").succeeded == (format == 2))
        #expect(try run("root:r", "history /app/k").text.contains("old-secret"))

        try server.stop()
        try server.start()
        #expect(try run("alice:a", "history /app/k").text.contains("second") == (format == 2))
        try #require(try run("root:r", "role grant-permission app read /other").succeeded)
        #expect(try !run("alice:a", "history /app/k").text.contains("second"))
    }

    @Test func aV2UserSeesNothingFromBeforeItsPermissionsThatNoEventHas() throws {
        let member = try member(["--v2-max-events", "3"])
        for value in ["old-secret", "first"] { try member.v2.put("/app/k", value) }
        for (path, json) in [
            ("users/root", #"{"user":"root","password":"r"}"#),
            ("roles/app", #"{"role":"app","permissions":{"kv":{"read":["/app/*"]}}}"#),
            ("users/alice", #"{"user":"alice","password":"a","roles":["app"]}"#), ("enable", ""),
        ] {
            try #require(try member.v2.request("PUT", "/v2/auth/" + path, json: json).isSuccess)
        }
        func history(_ arguments: String...) throws -> InspectOutput {
            try InspectOutput(port: member.server.port, arguments + ["history", "/app/k", "--v2"])
        }
        #expect(try history("-u", "alice:a").changes().contains("set /app/k old-secret first"))
        for number in 1...5 { try member.v2.put("/app/k", "\(number)") }
        for user in [["-u", "alice:a"], []] {
            let changes = try InspectOutput(port: member.server.port, user + ["history", "/app/k", "--v2"]).changes()
            #expect(changes.first == "set /app/k first 1" && changes.count == 5)
        }
        #expect(try history("-u", "root:r").changes().count == 8)
        #expect(try history("-u", "alice:a").run.text.contains("may not see the earlier history"))
        // Writes may have moved the start since the client asked for it.
        for (option, status) in [("", 401), (#","skipsHidden":true"#, 200)] {
            let body = #"{"key":"L2FwcC9r","after":0,"upTo":9,"acceptsPacked":true\#(option)}"#
            let page = try member.v2.request("POST", "/etclite/inspect/v2/changes", json: body)
            #expect(page.status == status && (status == 401 || page.text.contains(#""packed":"""#)), "\(page.text)")
        }
        #expect(try member.inspect("-u", "alice:a", "diff", "--from", "0", "--v2").fails(saying: "only from @"))
    }

    @Test func aV2UserOrGuestSeesOnlyWhatTheyMayReadAndNoHiddenNames() throws {
        let member = try member()
        for (path, json) in [
            ("users/root", #"{"user":"root","password":"r"}"#),
            ("roles/app", #"{"role":"app","permissions":{"kv":{"read":["/app/*"]}}}"#),
            ("roles/guest", #"{"role":"guest","permissions":{"kv":{"read":["/app/k"]}}}"#),
            ("users/alice", #"{"user":"alice","password":"a","roles":["app"]}"#), ("enable", ""),
        ] {
            try #require(try member.v2.request("PUT", "/v2/auth/" + path, json: json).isSuccess)
        }
        func keys(_ arguments: String...) throws -> [String] {
            try InspectOutput(port: member.server.port, arguments + ["--v2"]).changes().map {
                String($0.split(separator: " ")[1])
            }
        }
        let partial = try member.inspect("-u", "alice:a", "diff", "--from", "0", "--v2")
        #expect(
            partial.objects.map { $0["key"] as? String } == ["/app", "/app/k"] && partial.fails(saying: "hidden keys"))
        #expect(try keys("-u", "alice:a", "history", "/app/_hidden") == ["/app/_hidden"])
        #expect(try keys("history", "/", "--prefix") == ["/app/k"])
        #expect(
            try keys("-u", "root:r", "diff", "--from", "0") == [
                "/a-secret", "/app", "/app/_hidden", "/app/k", "/z-secret",
            ])
        #expect(try member.inspect("-u", "alice:a", "du", "--v2").rows("groups", "prefix", "keys") == ["/app/ 1"])
        #expect(try member.inspect("-u", "root:r", "top", "--duration", "1ms").run.succeeded)
        for denied in [
            ["-u", "alice:wrong", "du", "--v2"], ["history", "/a-secret", "--v2"], ["-u", "root:r", "du"], ["top"],
        ] {
            #expect(try InspectOutput(port: member.server.port, denied).fails(saying: "permission denied"), "\(denied)")
        }
    }

    @Test func aClientCertificateNamesTheUserUnlessTheRequestMayBeForged() throws {
        let testDir = try TestDirectory()
        let authority = try TestAuthority()
        let member = try EncryptedMember("m", in: testDir)
        try member.trust(authority)
        try member.certify(by: authority)
        member.flags = member.tlsFlags() + member.tlsFlags("peer-") + ["--bcrypt-cost", "4"]
        for name in ["root", "alice"] { try authority.issue(name).write(to: member.certificates, as: name) }
        try member.start()
        func run(_ words: [String], as name: String, api: String = "3") throws -> Run {
            let flags = api == "3" ? ["--cacert", "--cert", "--key"] : ["--ca-file", "--cert-file", "--key-file"]
            let files = zip(flags, ["ca", name, name + "-key"]).flatMap { [$0, "\(member.certificates)/\($1).pem"] }
            return try Run(
                Program.client, files + ["--endpoints", member.url] + words, environment: ["ETCDCTL_API": api])
        }
        for words in Self.v3Accounts + [["put", "/app/k", "1"], ["put", "/secret", "1"]] {
            try #require(try run(words, as: "root").succeeded)
        }
        for api in ["2", "3"] {
            let text = try run(["history", "/", "--prefix"], as: "alice", api: api).text
            #expect(text.contains(/root from .* put  \/app\/k/) && !text.contains("secret"), "\(text)")
        }
        #expect(try run(["top", "--duration", "1ms"], as: "root").succeeded)
        try Data(count: 5).write(to: URL(fileURLWithPath: testDir("message")))
        let call = ["--http2", "-H", "Content-Type: application/grpc", "--data-binary", "@" + testDir("message")]
        for origin in [[], ["-H", "Origin: https://other.example"]] {
            let users = try member.curl("/etcdserverpb.Auth/UserList", call + origin, as: "root").text
            #expect(users.contains("alice") == origin.isEmpty, "\(users)")
        }
        for field in ["Origin: https://other.example", "Sec-Fetch-Site: cross-site", "X-Forwarded-For: 192.0.2.1"] {
            let flags = ["-H", "Content-Type: application/json", "-H", field, "-d", "{}"]
            #expect(try member.curl("/etclite/inspect/v3/status", flags, as: "root").text.contains("permission denied"))
            for path in ["/etclite/upgrade", "/etclite/forget"] {
                #expect(try member.curl(path, flags, as: "root").text.contains("Insufficient credentials"), "\(path)")
            }
        }
    }

    @Test func theCertificateOfAProxyDoesNotOpenTheV2History() throws {
        let testDir = try TestDirectory()
        let authority = try TestAuthority()
        let member = try EncryptedMember("m", in: testDir)
        try member.trust(authority)
        try member.certify(by: authority)
        member.flags = member.tlsFlags() + member.tlsFlags("peer-")
        try authority.issue("root").write(to: member.certificates, as: "root")
        try member.start()
        func send(_ method: String, _ path: String, _ json: String, _ fields: [String] = []) throws -> String {
            let headers = (["Content-Type: application/json"] + fields).flatMap { ["-H", $0] }
            return try member.curl(path, ["-X", method, "-d", json] + headers, as: "root").text
        }
        _ = try send("PUT", "/v2/auth/users/root", #"{"user":"root","password":"r"}"#)
        _ = try send("PUT", "/v2/auth/roles/guest", #"{"role":"guest"}"#)
        _ = try send("PUT", "/v2/auth/enable", "")
        #expect(try send("POST", "/etclite/inspect/v2/status", "{}").contains("windows"))
        #expect(
            try send("POST", "/etclite/inspect/v2/status", "{}", ["X-Forwarded-For: 192.0.2.1"]).contains(
                "permission denied"))
    }

    @Test func aUserWhoMayNotWriteCannotFillTheHistoryThroughUnlockOrResign() throws {
        let member = try member()
        for words in Self.v3Accounts {
            try #require(
                try Run(
                    Program.client, ["--endpoints", "127.0.0.1:\(member.server.port)"] + words,
                    environment: ["ETCDCTL_API": "3"]
                ).succeeded)
        }
        let token = try #require(
            try member.v3.call("auth/authenticate", ["name": "alice", "password": "a"])?["token"] as? String)
        let key = V3JSONClient.base64("/denied-key")
        for (path, json) in [
            ("lock/unlock", #"{"key":"\#(key)"}"#),
            ("election/resign", #"{"leader":{"name":"\#(key)","key":"\#(key)","rev":2,"lease":1}}"#),
        ] {
            let url = "http://127.0.0.1:\(member.server.port)/v3/\(path)"
            #expect(
                try Run("curl", ["-sS", "-H", "Authorization: \(token)", url, "-d", json]).text.contains(
                    "permission denied"))
        }
        try member.ctl("--user", "root:r", "put", "/later-key", "1")
        let history = HistoryFiles(of: member.server)
        try #require(eventually { history.contains("/later-key") })
        #expect(!history.contains("/denied-key"))
    }
}
