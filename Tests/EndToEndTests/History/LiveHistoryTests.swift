import Foundation
import Testing

@Suite("etclitectl history and diff on one member", .blocking)
struct LiveHistoryTests {
    @Test func v3OutcomesOutliveCompactionAndRestart() throws {
        let member = try RevertFixture()
        for (key, value) in [("/app/a", "1"), ("/app/b", "2"), ("/app/a", "3"), ("/other", "4")] {
            _ = try member.v3.put(key, value)
        }
        let failing: [String: Any] = [
            "compare": [["key": V3JSONClient.base64("/app/a"), "target": "VERSION", "version": "9"]],
            "success": [["request_put": ["key": V3JSONClient.base64("/app/never"), "value": ""]]],
        ]
        try #require(try member.v3.call("kv/txn", failing) != nil)
        try member.ctl("del", "/app/", "--prefix")
        try member.ctl("compaction", "6", "--physical")
        let expected = ["put /app/a - 1", "put /app/b - 2", "put /app/a 1 3", "delete /app/a 3 -", "delete /app/b 2 -"]
        #expect(try member.inspect("history", "/app/", "--prefix", "--since", "1h ago").changes() == expected)
        let compacted = try member.v2.request("POST", "/v3/kv/range", json: #"{"key":"AA==","revision":3}"#)
        #expect(compacted.text.contains("has been compacted"))

        member.server.kill()
        try member.server.restart()
        #expect(try member.inspect("history", "/app/", "--prefix").changes() == expected)
        #expect(try member.inspect("history", "/app/b").changes() == [expected[1], expected[4]])
        #expect(try member.inspect("history", "/app/", "--prefix", "--limit", "2").changes() == Array(expected[..<2]))
        #expect(
            try member.inspect("history", "/app/", "--prefix", "--since", "@2", "--until", "@4").changes()
                == Array(expected[1...2]))
        #expect(
            try member.inspect("diff", "/app/", "--from", "@2", "--to", "@4").changes() == [
                "changed /app/a 1 3", "added /app/b - 2",
            ])
        #expect(
            try member.inspect("diff", "/app/", "--prefix", "--from", "@3").changes() == [
                "deleted /app/a 1 -", "deleted /app/b 2 -",
            ])
        #expect(try member.inspect("diff", "--from", "10m ago").changes() == ["added /other - 4"])
        #expect(try member.inspect("diff", "/app/", "--from", "@99").fails(saying: "beyond the retained history"))
        #expect(try member.inspect("diff", "/app/", "--from", "@4", "--to", "@2").fails(saying: "exchange them"))
    }

    @Test func eachKeyOfARecursiveDeleteOrAnExpiryIsListed() throws {
        let member = try RevertFixture()
        for key in ["/d/a", "/d/s/_b", "/d2"] { try member.v2.put(key, "v") }
        try member.remove("/d")
        try member.v2.put("/ttl", "t", ["ttl": "1"])
        let puts = ["/l/1", "/l/2"].map {
            ["request_put": ["key": V3JSONClient.base64($0), "value": "eA==", "lease": "7"]]
        }
        // After a pause, the lease may have expired before the transaction, which then changes nothing.
        let isAttached = try eventually {
            guard try member.v3.call("lease/grant", ["ID": "7", "TTL": "3"]) != nil else { return false }
            return try member.v3.call("kv/txn", ["success": puts]) != nil
        }
        try #require(isAttached)
        try #require(try eventually { try member.values().isEmpty && member.v2.get("/ttl").status == 404 })

        let deletions = try member.inspect("history", "/d/", "--prefix", "--v2").changes().filter {
            $0.hasPrefix("delete")
        }
        #expect(
            deletions.sorted() == ["delete /d dir -", "delete /d/a v -", "delete /d/s dir -", "delete /d/s/_b v -"])
        #expect(try member.inspect("history", "ttl", "--v2").changes() == ["set /ttl - t", "expire /ttl t -"])
        #expect(try member.inspect("diff", "/", "--v2", "--from", "0").changes() == ["added /d2 - v"])
        let expired = try member.inspect("history", "/l/", "--prefix").changes().dropFirst(2)
        #expect(expired.sorted() == ["expire /l/1 x -", "expire /l/2 x -"])
        #expect(try member.ctl("history", "/d2").contains("add --v2"))
    }

    @Test func pagesContinueWithinOneLargeDelete() throws {
        let member = try RevertFixture()
        // The values of the one deletion fill two pages.
        let keys = (10..<40).map { "/big/\($0)" }
        let value = String(repeating: "v", count: 100_000)
        try member.put(Dictionary(uniqueKeysWithValues: keys.map { ($0, value) }), batch: 10)
        let before = try member.index()
        try member.ctl("del", "/big/", "--prefix")
        for command in [["history", "/big/", "--prefix", "--since", before], ["diff", "/big/", "--from", before]] {
            let output = try InspectOutput(port: member.server.port, command)
            #expect(output.objects.map { $0["key"] as? String } == keys, "\(output.run.text.suffix(300))")
            #expect(output.objects.allSatisfy { ($0["before"] as? [String: Any])?["value"] as? String == value })
        }
    }

    @Test func aQueryIncludesTheWriteJustBeforeIt() throws {
        let member = try RevertFixture()
        for _ in 1...5 {
            let revision = try #require(try member.v3.put("k", "v"))
            let position = try member.v2.request(
                "POST", "/etclite/inspect/v3/position", json: #"{"revision":\#(revision)}"#)
            #expect(position.status == 200, "\(position.text)")
            let status = try member.v2.request("POST", "/etclite/inspect/v3/status", json: "")
            let windows = (try JSONSerialization.jsonObject(with: Data(status.body)) as? [String: Any])?["windows"]
            let ends = (windows as? [[String: [String: Int64]]])?.map { $0["end"]?["revision"] }
            #expect(ends == [revision], "\(status.text)")
        }
    }

    @Test func hostileParametersAreRejected() throws {
        let member = try RevertFixture()
        _ = try member.v3.put("k", "v")
        let max = UInt64.max
        for (query, body) in [
            ("changes", #"{"after":\#(max),"upTo":\#(max),"acceptsPacked":true}"#),
            ("changes", #"{"after":0,"upTo":1,"skip":-1,"acceptsPacked":true}"#),
            ("changes", #"{"after":2,"upTo":1,"acceptsPacked":true}"#),
            ("differences", #"{"after":0,"upTo":\#(max)}"#), ("position", "{}"),
            ("position", #"{"index":\#(max)}"#), ("status", String(repeating: "[", count: 100_000)),
        ] {
            #expect(
                try member.v2.request("POST", "/etclite/inspect/v3/" + query, json: body).status == 400,
                "\(body.prefix(60))")
        }
        let extremes =
            #"{"key":"aw==","after":0,"upTo":\#(try member.index()),"skip":\#(Int.max),"limit":\#(Int.min),"depth":-1,"acceptsPacked":true}"#
        for query in ["changes", "differences", "usage"] {
            #expect(try member.v2.request("POST", "/etclite/inspect/v3/" + query, json: extremes).status == 200)
        }
    }

    @Test func theCommandsWorkUnderEitherAPIVersion() throws {
        let member = try RevertFixture()
        _ = try member.v3.put("/app/a", "1")
        let url = "http://127.0.0.1:\(member.server.port)"
        for api in ["", "2", "3"] {
            let environment = ["ETCDCTL_API": api]
            let text = try Run(Program.client, ["--endpoints", url, "history", "/app/a"], environment: environment)
            #expect(text.text.contains(/@2  127\.0\.0\.1:\d+  put  \/app\/a/), "\(text.text)")
            for flags in [["--no-sync", "-C", url, "-o", "json", "du"], ["du", "--json", "--endpoints=\(url)"]] {
                let json = try Run(Program.client, flags, environment: environment)
                #expect(json.text.hasPrefix(#"{"prefix":"","keys":1,"bytes":7"#), "\(json.text)")
            }
        }
    }

    @Test func withoutHistoryOnlyTheUsageIsAvailable() throws {
        let member = try RevertFixture(flags: ["--history-retention", "0"])
        _ = try member.v3.put("/app/a", "1")
        #expect(try member.inspect("history", "/app/a").fails(saying: "the history is turned off"))
        #expect(try member.inspect("diff", "/app/", "--from", "1m ago").fails(saying: "the history is turned off"))
        #expect(try member.inspect("du").rows("groups", "prefix", "keys") == ["/app/ 1"])
    }

    @Test func aQueryBeyondTheWindowPrintsWhatIsRetainedAndFails() throws {
        let member = try RevertFixture()
        _ = try member.v3.put("k", "1")
        try member.server.stop()
        Files.remove(member.server.directory + "/member/history")
        try member.server.restart()
        _ = try V3JSONClient(port: member.server.port).put("k", "2")
        for since in ["1h ago", "1", "@1"] {
            let output = try member.inspect("history", "k", "--since", since)
            #expect(
                output.fails(saying: "beyond the retained history") && output.printedChanges == ["put k 1 2"],
                "\(output.run.text)")
            #expect(try member.inspect("diff", "k", "--from", since).fails(saying: "beyond the retained history"))
        }
        let all = try member.inspect("history", "k")
        #expect(try all.changes() == ["put k 1 2"] && all.run.text.contains("The retained history is"))
    }

    @Test func anUnreadableSegmentIsAnErrorAndNotAShorterResult() throws {
        let member = try RevertFixture()
        _ = try member.v3.put("k", "1")
        try member.server.stop()
        try member.server.restart()
        let directory = member.server.directory + "/member/history/"
        func closed() -> String? {
            Files.names(directory).sorted().first { $0.wholeMatch(of: /log-0+1-\d+-\w+\.db/) != nil }
        }
        try #require(eventually { closed() != nil })
        // The archiver's first step would set a corrupt segment aside, so the corruption must come after it.
        try #require(try eventually { try member.server.client().metric("etclite_history_bytes") ?? 0 > 0 })
        let path = directory + (closed() ?? "")
        try Files.overwrite(path, at: 0, [UInt8](repeating: 7, count: Files.size(path)))
        for query in [["history", "k"], ["diff", "k", "--from", "1h ago"]] {
            let output = try InspectOutput(port: member.server.port, query)
            #expect(output.run.termination == .exit(1) && output.objects.isEmpty, "\(output.run.text)")
        }
        #expect(try V3JSONClient(port: member.server.port).put("k", "2") != nil)
    }

    @Test func aFullDiskStillAnswersDuAndSerializableQueries() throws {
        let testDir = try TestDirectory()
        let disk = try SmallDisk.mount(testDir("disk"), megabytes: 40)
        let server = try Server(disk.path + "/data", flags: SmallDisk.withoutQuota)
        let client = V3JSONClient(port: server.port)
        _ = try client.put("/app/a", "1")
        #expect(try InspectOutput(port: server.port, ["history", "/app/a"]).changes() == ["put /app/a - 1"])
        try disk.whileFull("filler") {
            try #require(
                try eventually(within: 60) { try client.put("/app/b", String(repeating: "v", count: 100_000)) == nil })
            #expect(try InspectOutput(port: server.port, ["du"]).rows("groups", "prefix") == ["/app/"])
            #expect(try InspectOutput(port: server.port, ["status", "--consistency", "s"]).run.succeeded)
        }
    }
}
