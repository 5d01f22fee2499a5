import Foundation
import Testing

@Suite("dump, diff and their sources", .blocking)
struct DumpTests {
    private let files: TestDirectory
    private let store: RevertFixture
    private let shell: ShellSession

    init() throws {
        files = try TestDirectory()
        store = try RevertFixture(flags: [
            "--archive-remote=:local:" + files("bucket"), "--archive-dir", files("archive"), "--archive-interval=1s",
            "--bcrypt-cost=4",
        ])
        shell = ShellSession(in: store.testDir, port: store.server.port)
    }

    private static func lines(_ values: [String: String]) -> String {
        values.sorted { $0.key < $1.key }.map { #"{"key":"\#($0)","value":"\#($1)"}"# + "\n" }.joined()
    }

    @Test func earlierStateOfAClusterIsTheSameBeforeAndAfterACompaction() throws {
        let original = Dictionary(uniqueKeysWithValues: (100..<400).map { ("/app/\($0)", "\($0)") })
        try store.put(original)
        let index = try store.index()
        try store.ctl("del", "/app/110", "/app/300")
        let revision = try #require(try store.v3.put(keys: ["/app/0", "/app/105", "/app/2000", "/app/9"], "later"))
        #expect(try shell("etclitectl dump /app/ --at \(index)") == Self.lines(original))
        try store.ctl("compaction", "\(revision)")
        #expect(try shell("etclitectl dump /app/ --at \(index)") == Self.lines(original))
        #expect(try shell("etclitectl dump /app/ --at @4") == Self.lines(original))
    }

    @Test func dumpShowsOneRevisionWhileTheKeysChange() throws {
        // More than a page of either API, and than a pipe holds. In v3, the next page is fetched ahead, so it takes three.
        let value = String(repeating: "x", count: 900_000)
        for number in 1...6 {
            _ = try store.v2.putWithoutEcho("/app/\(number)", value)
            _ = try store.v3.put("/app/\(number)", value)
        }
        for number in 10..<40 { _ = try store.v3.put("/app/5\(number)", value) }
        try store.put(Dictionary(uniqueKeysWithValues: (10..<50).map { ("/app/6\($0)", "") }))
        let changes = [
            "v2": "etclitectl rm /app/6; etclitectl set /app/7 new",
            "v3": "etclitectl del /app/649; etclitectl put /app/7 new",
        ]
        for (api, change) in changes {
            try shell(
                "etclitectl dump --\(api) >before; etclitectl dump --\(api) | { read -r line; (\(change)) >/dev/null; echo \"$line\"; cat; } | cmp - before"
            )
            #expect(try shell("etclitectl dump --\(api) /app/7").contains("new"))
        }
    }

    @Test func largeValuesAfterManySmallOnesAreSentFewTimes() throws {
        try store.put(Dictionary(uniqueKeysWithValues: (1000..<4000).map { ("/a/\($0)", "") }))
        for number in 10..<40 { _ = try store.v3.put("/b/\(number)", String(repeating: "x", count: 1_000_000)) }
        #expect(try shell("etclitectl dump | wc -l") == "3030\n")
        let sent = try shell(
            "curl -s --noproxy '*' $ETCDCTL_ENDPOINTS/metrics | sed -n 's/^etcd_network_client_grpc_sent_bytes_total //p'"
        )
        #expect((30e6..<100e6).contains(try #require(Double(sent.dropLast()))))
    }

    private func makeAliceReadOnlyApp() throws {
        try shell(
            """
            etclitectl user add root:r; etclitectl user grant-role root root; etclitectl user add alice:a; etclitectl role add app
            etclitectl role grant-permission app read /app/ --prefix; etclitectl user grant-role alice app; etclitectl auth enable
            """)
    }

    @Test func comparisonDoesNotPassForLackOfPermission() throws {
        try store.put(["/secret/a": "1"])
        try makeAliceReadOnlyApp()
        let diff = "etclitectl diff --from @1 --user alice:a"
        try shell.expect(diff + " /secret/ --exit-code", exits: 2, saying: "may not read")
        try shell.expect(diff + " /app/ --exit-code", exits: 0, saying: "No differences")
        try shell.expect(diff + " /secret/", exits: 0, saying: "left out")
    }

    /// Changes a permission while `query` waits in its first page for its output to be read.
    private func expect(_ query: String, during change: String, exits status: Int32) throws {
        try shell.expect(
            """
            echo 0 >status
            { etclitectl \(query) --user alice:a || echo $? >status; } | { head -c 1; \(change); cat; } >/dev/null
            echo "status $(cat status)"; exit $(cat status)
            """, exits: status, saying: status == 0 ? "status 0" : "changed while the keys were being read")
    }

    @Test(arguments: ["/app/", "/"]) func historyFailsIfItsPermissionEndsHalfway(prefix: String) throws {
        let value = String(repeating: "v", count: 1 << 20)
        try makeAliceReadOnlyApp()
        try shell.write(value, to: "value")
        try shell("for n in 1 2 3 4 5 6; do etclitectl put /app/$n --user root:r <value; done")
        try expect(
            "history \(prefix) --prefix -w json", during: "etclitectl user revoke-role alice app --user root:r",
            exits: 1)
    }

    @Test func v2DumpFailsIfAPermissionEndsHalfwayButNotIfOneBegins() throws {
        for number in 1...6 { _ = try store.v2.put("/app/\(number)", String(repeating: "v", count: 1 << 20)) }
        try makeAliceOwnAppInV2()
        let role = "ETCDCTL_API=2 etclitectl -u root:r role"
        try expect("dump --v2 /app", during: role + " grant app --path '/a*' --read", exits: 0)
        try expect("dump --v2 /app", during: role + " revoke app --path '/a*' --read", exits: 0)
        try expect("dump --v2", during: role + " revoke app --path '/app/*' --read", exits: 1)
    }

    @Test func v2ComparisonNeedsPermissionForAFileOrAllOfADirectory() throws {
        for key in ["/file", "/dir/a", "/app/file"] { _ = try store.v2.put(key, "1") }
        try makeAliceOwnAppInV2()
        try shell(
            """
            for path in /file /dir /dir/ /dir/_token; do
                ETCDCTL_API=2 etclitectl -u root:r role grant app --path $path --read
            done
            date -u +%FT%T.%NZ >time; etcliteutl backup data old.db; ETCDCTL_API=2 etclitectl -u root:r set /dir/b 1
            """)
        for start in ["--source old.db", "--from $(cat time)"] {
            let diff = "etclitectl diff --v2 \(start) --exit-code --user alice:a"
            for file in [" /file", " /app/file"] { try shell.expect(diff + file, exits: 0, saying: "No differences") }
            try shell.expect(diff + " /dir", exits: 2, saying: "may not read /dir/")
        }
        let page = try shell(
            "curl -s --noproxy '*' -u alice:a -X POST $ETCDCTL_ENDPOINTS/etclite/inspect/v2/keys -d '{\"rangeEnd\":\"AA==\"}'"
        )
        #expect(page.contains(Data("/file".utf8).base64EncodedString()), "\(page)")
        #expect(!page.contains(Data("/dir/_token".utf8).base64EncodedString()), "\(page)")
    }

    @Test func v2DumpKeepsTheTTLOfADirectoryAbove() throws {
        try shell(
            """
            export ETCDCTL_API=2; etclitectl mkdir /all/locks --ttl 3600; etclitectl set /all/locks/sub/a 1
            date -u +%FT%T.%NZ >time; etcliteutl backup data old.db; etclitectl rm -r /all; etclitectl set /all/locks/sub/a 2
            """)
        for dump in [
            "etclitectl dump --at $(cat time)", "etcliteutl dump data --at $(cat time)", "etcliteutl dump old.db",
        ] {
            try shell.expect(
                dump + " --v2 /all/locks/sub | etclitectl load - --yes --prefix /all/locks/sub --dest-prefix /copy",
                exits: 0, saying: "2 skipped")
        }
        #expect(try shell("etclitectl dump --v2 /all/locks/sub").split(separator: "\n").count == 2)
    }

    private func makeAliceOwnAppInV2() throws {
        try shell(
            """
            export ETCDCTL_API=2; etclitectl user add root:r; etclitectl user add alice:a; etclitectl role add app
            etclitectl role grant app --path '/app/*' --readwrite; etclitectl user grant alice --roles app; etclitectl auth enable
            etclitectl -u root:r role remove guest
            """)
    }

    @Test func userGetsOnlyTheV2NodesThatItMayRead() throws {
        for key in ["/app/a", "/app/_hidden", "/secret"] { _ = try store.v2.put(key, "1") }
        try makeAliceOwnAppInV2()
        let partial = try shell.run("etclitectl dump --v2 --user alice:a")
        #expect(!partial.succeeded && !partial.text.contains(/_hidden|\/secret/), "\(partial.text)")
        try shell.expect("etclitectl dump --v2 /app --user alice:a", exits: 1, saying: "hidden keys")
        #expect(try shell("etclitectl dump --v2 --user root:r").contains(/_hidden(?s).*\/secret/))
        #expect(try !shell.run("etclitectl dump --v2").text.contains("\"key\""))

        try shell("etcliteutl backup data old.db; date -u +%FT%T.%NZ >time")
        try shell("ETCDCTL_API=2 etclitectl -u root:r set /new/key 1")
        for start in ["--source old.db", "--from $(cat time)"] {
            let diff = "etclitectl diff --v2 \(start) --exit-code --user alice:a"
            try shell.expect(diff + " /new", exits: 2, saying: "may not read /new")
            try shell.expect(diff + " /app/a", exits: 0, saying: "No differences")
        }

        // What it cannot list has not been deleted, and can be overwritten.
        try shell("ETCDCTL_API=2 etclitectl -u root:r rm /app/a")
        let listed = try shell.run("etclitectl diff /app --v2 --source old.db --brief --user alice:a 2>/dev/null")
        #expect(!listed.succeeded && listed.text == "deleted  /app/a\n", "\(listed.text)")
        try shell.expect(
            "etclitectl diff --v2 --source old.db --exit-code --user alice:a", exits: 2, saying: "may not read /secret")
        try shell.write(#"{"key":"/app/_hidden","value":"2"}"#, to: "file")
        try shell.expect("etclitectl load file --v2 --force --yes --user alice:a", exits: 0, saying: "Done: 1 changed.")
    }

    @Test func everyCommandReadsEveryKindOfSource() throws {
        try store.put(["/app/a": "1", "/app/b": "2"])
        try shell("etcliteutl backup backup.db; etcliteutl export backup.db etcd.db")
        try store.server.stop()
        let other = try RevertFixture()
        let bucket = ":local:" + files("bucket")
        for source in ["data", "backup.db", "etcd.db", files("archive"), bucket] {
            #expect(
                try shell("etcliteutl dump \(source) /app/ 2>/dev/null") == Self.lines(["/app/a": "1", "/app/b": "2"]))
            let text = try shell(
                """
                etcliteutl ls \(source); etcliteutl get \(source) /app/b; etcliteutl du \(source)
                etcliteutl diff backup.db \(source) --exit-code
                etclitectl diff --source \(source) --brief --endpoints 127.0.0.1:\(other.server.port)
                """)
            for part in ["/app/a\n/app/b\n", "2\n", "(total)", "No differences.", "deleted  /app/b"] {
                #expect(text.contains(part), "\(source): \(text)")
            }
            let path = source.contains("/") ? source : store.testDir(source)
            #expect(
                try BrowserView(path, in: store.testDir).request("api/children?prefix=/app/").text.contains("/app/b"))
        }
        #expect(try other.revert("/app/", "--source", store.testDir("etcd.db"), "--yes").succeeded)
        #expect(try other.values() == ["/app/a": "1", "/app/b": "2"])
        #expect(!Files.names(store.testDir.path).contains { $0.contains("scratch") })

        // The damage would be reported if the file were verified first.
        try shell("chmod u+w backup.db etcd.db")
        try Files.overwrite(store.testDir("etcd.db"), at: Files.size(store.testDir("etcd.db")) - 4, [1, 2, 3, 4])
        for source in ["backup.db", "etcd.db"] {
            try shell.expect("etcliteutl dump \(source) --at '2 days ago'", exits: 1, saying: "has only one state")
            try shell.expect("etcliteutl get \(source) /app/a --at 0s", exits: 1, saying: "has only one state")
            try shell.expect("etcliteutl history \(source) /app/a", exits: 1, saying: "has no history")
        }
        try shell.expect("etcliteutl ls etcd.db", exits: 1, saying: "digest mismatch")
    }

    @Test func twoSourcesAreComparedKeyByKey() throws {
        try shell("etcliteutl backup empty.db")
        try store.put(["/a": "1", "/b": "2", "/c": "3"])
        _ = try store.v2.put("/node", "1")
        try shell(
            "etcliteutl backup old.db; etclitectl del /a; etclitectl put /b 9; etclitectl put /c 3; etclitectl put /d 4"
        )
        #expect(try shell("etcliteutl diff old.db data --v3 --brief") == "deleted  /a\nchanged  /b\nadded    /d\n")
        #expect(try shell("etclitectl diff /b --source old.db --v3") == "changed  /b  \"2\" -> \"9\"\n")
        #expect(
            try shell("etcliteutl diff old.db data /d --brief --json") == #"{"change":"added","api":"v3","key":"/d"}"#
                + "\n")
        try shell.expect("etcliteutl diff old.db data /c --exit-code", exits: 0, saying: "No differences")
        try shell.expect("etcliteutl diff empty.db old.db /node --exit-code", exits: 1, saying: "added")
        try shell.expect("etclitectl diff /node --source empty.db", exits: 0, saying: "add --v2")
        try shell.expect("etclitectl diff --v3 --from @2 --exit-code", exits: 1, saying: "added")
        try shell.expect("etclitectl diff --from @999 --exit-code", exits: 2, saying: "Error")
        try shell.expect("etcliteutl diff old.db data '' --from @1 --exit-code", exits: 2, saying: "one state")
        try shell.expect("etcliteutl diff data old.db --from @1", exits: 2, saying: "second source or a prefix")
    }

    @Test func lastChangesAreTheEndOfTheWholeListing() throws {
        for number in 0..<12 {
            _ = try store.v3.put("/app/\(number % 3)", "\(number)")
            _ = try store.v3.put("/other", "")
            if number == 5 { _ = try store.v3.put(keys: (0..<120).map { "/app/many/\($0)" }, "") }
        }
        try shell("etclitectl history /app/ --prefix --brief >all")
        for count in [1, 6, 7, 130, 999] {
            try shell(
                "tail -n \(count) all >end; etclitectl history /app/ --prefix --brief --last \(count) | cmp - end")
        }
        try store.server.stop()
        for source in ["data", files("archive")] {
            try shell("tail -n 8 all >end; etcliteutl history \(source) /app/ --prefix --brief --last 8 | cmp - end")
        }
    }

    @Test func usageCountsOldRevisionsUntilTheyAreCompacted() throws {
        for (key, value) in [
            ("/big/k", "1234567890"), ("/hot/k", "12345"), ("/hot/k", "123"), ("/hot/k", "1"), ("/gone/k", "12"),
        ] {
            _ = try store.v3.put(key, value)
        }
        try store.delete("/gone/k")
        let rows = ["/hot/ 1 7 20", "/big/ 1 16 0", "/gone/ 0 0 16"]
        func usage(_ arguments: String...) throws -> [String] {
            let output = try InspectOutput(port: store.server.port, ["du"] + arguments)
            return try ["groups", "deletedGroups"].flatMap {
                try output.rows($0, "prefix", "keys", "bytes", "oldRevisionBytes")
            }
        }
        try shell("etcliteutl backup backup.db")
        #expect(try usage() == rows && usage("--source", store.testDir("backup.db")) == rows)
        let revision = try #require(try store.v3.put("/big/k", "1234567890"))
        try store.ctl("compaction", "--physical", "\(revision)")
        #expect(try eventually { try usage() == ["/big/ 1 16 0", "/hot/ 1 7 0"] })
    }

    @Test func kubernetesObjectsAreJSONInBothTables() throws {
        func field(_ number: UInt8, _ body: [UInt8]) -> [UInt8] {
            [number << 3 | 2] + (number < 16 ? [] : [1]) + [UInt8(body.count)] + body
        }
        func text(_ number: UInt8, _ body: String) -> [UInt8] { field(number, Array(body.utf8)) }
        func object(_ kind: String, _ data: String) -> [UInt8] {
            let metadata =
                text(1, "db") + text(3, "shop")
                + field(17, text(1, "helm") + text(2, "Update") + field(4, [8, UInt8(data.count)]))
            return Array("k8s\0".utf8) + field(1, text(1, "v1") + text(2, kind))
                + field(2, field(1, metadata) + field(2, text(1, "host") + text(2, data)))
        }
        let values = [
            ("configmaps", object("ConfigMap", "old")), ("configmaps", object("ConfigMap", "newer")),
            ("secrets", object("Secret", "hunter2")),
            ("pods", Array("k8s:enc:aescbc:v1:key1:".utf8)),
            ("x", Array(#"{"apiVersion":"v1","kind":"X","metadata":{},"n":01}"#.utf8)),
        ]
        for (resource, value) in values {
            _ = try store.v3.call(
                "kv/put",
                [
                    "key": V3JSONClient.base64("/registry/\(resource)/shop/db"),
                    "value": Data(value).base64EncodedString(),
                ])
        }
        #expect(try shell("etclitectl dump --into keys.db").ranges(of: "Kubernetes Secrets").count == 1)
        #expect(
            try shell(
                #"sqlite3 keys.db "select kind, namespace, name, json_extract(object, '$.data.host'), object is null from keys""#
            )
                == "ConfigMap|shop|db|newer|0\n|shop|db||1\nSecret|shop|db|(hidden)|0\nX||||1\n")
        try store.delete("/registry/configmaps/shop/db")
        try shell("etclitectl history /registry/c --prefix --into changes.db")
        #expect(
            try shell(
                #"sqlite3 changes.db "select kind, manager, json_extract(previous_object, '$.data.host'), json_extract(object, '$.data.host') from history""#
            )
                == "ConfigMap|helm||old\nConfigMap|helm|old|newer\nConfigMap||newer|\n")
    }

    @Test func backupUsesTheFirstHealthyEndpoint() throws {
        let cluster = try LocalCluster(["a", "b"], in: files)
        try cluster.start()
        cluster.members[1].kill()
        let endpoints = [cluster.members[1].port, cluster.members[0].port, store.server.port].map { "127.0.0.1:\($0)" }
        try store.put(["/healthy": ""])
        try shell("etcliteutl backup --endpoints \(endpoints.joined(separator: ",")) backup.db")
        #expect(try shell("etcliteutl ls backup.db") == "/healthy\n")
    }
}
