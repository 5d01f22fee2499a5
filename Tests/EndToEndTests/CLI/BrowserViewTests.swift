import Foundation
import Testing

@Suite("The browser view")
struct BrowserViewTests {
    private let testDir: TestDirectory
    private let server: Server
    private let client: V3JSONClient

    /// Leaves the store at revision 5, which deleted the keys below `/app/`.
    init() throws {
        testDir = try TestDirectory()
        server = try Server(testDir("data"))
        client = V3JSONClient(port: server.port)
        for (key, value) in [("/app/a", "one"), ("/app/a", "two"), ("/app/it's/b", "three")] {
            _ = try client.put(key, value)
        }
        _ = try client.call(
            "kv/deleterange", ["key": V3JSONClient.base64("/app/"), "range_end": V3JSONClient.base64("/app0")])
    }

    @Test(.enabled(if: Program.isInstalled("curl"), "needs curl"))
    func everyRouteNeedsTheTokenAndALoopbackHost() throws {
        let view = try BrowserView(testDir("data"), in: testDir)
        let other = view.token.dropLast() + (view.token.last == "0" ? "1" : "0")
        for path in ["", "page.js", "page.css", "api/children"] {
            let response = try view.request(path)
            #expect(response.status == 200 && response.headers["cache-control"] == "no-store")
            #expect(response.headers["content-security-policy"]?.hasPrefix("default-src 'none';") == true)
            #expect(response.headers["referrer-policy"] == "no-referrer")
            for root in ["/", "/\(other)/", "/\(view.token.prefix(8))/"] {
                #expect(try HTTPClient(port: view.port).request("GET", root + path).status == 403)
            }
            let address = "http://127.0.0.1:\(view.port)/\(view.token)/\(path)"
            #expect(
                try Run("curl", ["-si", "--noproxy", "*", "-H", "Host: evil.example", address]).text.hasPrefix(
                    "HTTP/1.1 403"))
        }
        #expect(try HTTPClient(port: view.port).request("DELETE", "/\(view.token)/api/value").status == 405)
        #expect(try view.request("api/moment?at=\(UInt64.max)").text.contains("beyond the retained history"))
        #expect(try view.request("api/resolve?when=%zz%").status == 400)
    }

    @Test func runningMemberIsShownAtAnyMomentAndNotHeldOpen() throws {
        let view = try BrowserView(testDir("data"), in: testDir)
        let before = try view.index("@4")
        let last = try view.index("@5")
        #expect(try view.list("children?prefix=/app/", "label").isEmpty)
        #expect(try view.list("children?prefix=/app/&at=\(before)", "label") == ["a", "it's/"])
        #expect(try view.list("search?text=%27s&at=\(before)", "label") == ["/app/it's/b"])
        #expect(try view.query("value?key=/app/a&at=\(view.index("@2"))")["text"] as? String == "one")
        #expect(
            try view.list("history?key=/app/a", "summary") == [
                #""two" -> (none)"#, #""one" -> "two""#, #"(none) -> "one""#,
            ])
        #expect(
            try view.list("deleted?prefix=&at=\(before)", "summary") == [#""two" -> (none)"#, #""three" -> (none)"#])
        #expect(try view.list("since?prefix=&at=\(before)", "label") == ["deleted", "deleted"])
        #expect(try view.query("seek?step=earlier&key=/app/a")["index"] as? Int == last - 1)
        #expect((try view.query("space?at=\(before)")["total"] as? String)?.hasSuffix("25 B.") == true)
        let buckets = try #require(view.query("timeline")["buckets"] as? [[String: Int]])
        #expect(["written", "removed"].map { name in buckets.reduce(0) { $0 + ($1[name] ?? 0) } } == [3, 2])
        #expect(
            try view.query("moment?prefix=/app/it%27s/&at=\(before)")["command"] as? String
                == #"etclitectl revert '/app/it'\''s/' --to \#(before)"#)

        _ = try client.put("/later", "x")
        #expect(try view.list("children?prefix=", "label") == ["/later"])
        let descriptors = "/proc/\(view.child.pid)/fd/"
        let files = Files.names(descriptors).compactMap {
            try? FileManager.default.destinationOfSymbolicLink(atPath: descriptors + $0)
        }
        #expect(!files.isEmpty && !files.contains { $0.contains("/member/") }, "\(files)")
    }

    /// Compares the bars with the recorded times, whatever those are.
    @Test func barsFollowTheTimesAndCoverEveryIndex() throws {
        let view = try BrowserView(testDir("data"), in: testDir)
        let timeline = try view.query("timeline")
        let buckets = try #require(timeline["buckets"] as? [[String: Int]])
        let ticks = try #require(timeline["ticks"] as? [String])
        let starts = buckets.compactMap { $0["start"] }
        let ends = buckets.compactMap { $0["end"] }
        let last = try #require(timeline["end"] as? Int)
        try #require(buckets.count == 160 && ticks.count == 5)
        #expect(starts + [last] == [0] + ends)
        func time(_ index: Int) throws -> String { try view.query("moment?at=\(index)")["time"] as? String ?? "" }
        for tick in 1...3 {
            let before = try time(starts[tick * 40])
            let after = try time(starts[tick * 40] + 1)
            #expect(before <= ticks[tick] && ticks[tick] < after)
        }
    }

    @Test func pagesListEachKeyAndChangeOnce() throws {
        let names = (100..<340).map(String.init)
        for part in [names[..<120], names[120...]] {
            let puts = part.map {
                ["request_put": ["key": V3JSONClient.base64("/n/\($0)/k"), "value": V3JSONClient.base64($0)]]
            }
            _ = try #require(try client.call("kv/txn", ["success": puts]))
        }
        let view = try BrowserView(testDir("data"), in: testDir)
        #expect(try view.list("children?prefix=/n/", "label") == names.map { $0 + "/" })
        let summaries = names.map { "(none) -> \"\($0)\"" }
        #expect(try view.list("history?prefix=/n/", "summary") == summaries.reversed())
        #expect(try view.list("since?prefix=/n/&at=\(view.index("@5"))", "summary") == summaries)
    }

    @Test func searchListsExistingAndDeletedKeysOnceAcrossPages() throws {
        let keys = (100..<340).map { "/n/\($0)" }
        for part in [keys[120...], keys[..<120]] {
            _ = try #require(
                try client.call("kv/txn", ["success": part.map { ["request_put": ["key": V3JSONClient.base64($0)]] }]))
        }
        for (start, end) in [("/n/290", "/n/330"), ("/n/110", "/n/200")] {
            _ = try client.call(
                "kv/deleterange", ["key": V3JSONClient.base64(start), "range_end": V3JSONClient.base64(end)])
        }
        _ = try client.put("/n/150", "again")
        let view = try BrowserView(testDir("data"), in: testDir)
        #expect(try view.list("search?text=/n/", "label") == keys)
        #expect(try view.query("search?text=/n/")["next"] as? String == "/n/300")
        #expect(try view.list("search?text=/n/", "status").count == 129)
        let deleted = try view.query("value?key=/app/a")
        #expect(deleted["text"] as? String == "two" && deleted["warning"] != nil)
    }

    @Test func goingBeforeAChangeOffersToUndoOnlyThatChange() throws {
        _ = try client.put("/app/later", "x")
        for key in ["/d/xa", "/d/xb"] { _ = try server.client().put(key, "v") }
        _ = try server.client().request("DELETE", "/v2/keys/d?recursive=true")
        let view = try BrowserView(testDir("data"), in: testDir)
        func command(before index: Int, api: String = "v3") throws -> String {
            try view.query("moment?api=\(api)&prefix=&undo=next&at=\(index - 1)")["command"] as? String ?? ""
        }
        let put = try view.index("@3")
        #expect(try command(before: put) == "etclitectl revert /app/a --to \(put - 1) --until \(put) --exact")
        let last = try #require(view.query("moment")["index"] as? Int)
        #expect(try command(before: last, api: "v2") == "etclitectl revert /d --to \(last - 1) --v2 --until \(last)")

        let deletion = try view.index("@5")
        #expect(
            try view.query("moment?api=v3&prefix=&at=\(deletion - 1)")["command"] as? String
                == "etclitectl revert '' --to \(deletion - 1) --deleted-only", "it must not remove /app/later")
        let offered = try command(before: deletion)
        #expect(offered == "etclitectl revert /app/ --to \(deletion - 1) --until \(deletion)")
        _ = try InspectOutput(port: server.port, offered.components(separatedBy: " ").dropFirst() + ["--yes"])
        #expect(try client.range("/app/").states.map(\.value) == ["two", "three", "x"])
    }

    @Test(.enabled(if: Program.isInstalled("chromium"), "needs chromium"))
    func chromiumShowsTheDeletionOfAPrefixAsOneRow() throws {
        let page = try BrowserView(testDir("data"), in: testDir).document("tab=history")
        #expect(page.contains(">2 keys: /app/a … /app/it's/b<"), "\(page)")
    }

    @Test func backupShowsItsLastState() throws {
        for key in ["/d/x", "/d-e"] { _ = try server.client().put(key, "v") }
        try server.stop()
        #expect(try Program.etcliteutl("backup", testDir("data"), testDir("backup.db")).succeeded)
        let view = try BrowserView(testDir("backup.db"), in: testDir)
        #expect(try view.query("value?api=v2&key=/d/x")["text"] as? String == "v")
        #expect(try view.query("timeline?api=v2")["end"] as? Int ?? 0 > 0)
        #expect(try view.list("children?api=v2", "id") == ["/d/", "/d-e"])
        #expect(try view.list("children?api=v2&prefix=/d/", "label") == ["x"])
    }

    @Test(.enabled(if: Program.isInstalled("chromium"), "needs chromium"))
    func chromiumShowsThePastAndEscapesHostileKeysAndValues() throws {
        let markup = "<img src=x onerror=alert(1)>"
        let key = "/app/" + markup
        for value in ["<script>alert(1)</script>\u{202e}", String(repeating: "<svg onload=alert(1)>\n", count: 4)] {
            _ = try client.put(key, value)
        }
        _ = try client.put("/app/\u{202e}\n", "x")
        _ = try client.put("/app/later", "x")
        let view = try BrowserView(testDir("data"), in: testDir)
        let index = try view.index("@8")
        let page = try view.document("tab=history&at=\(index)&key=/app/%3Cimg%20src%3Dx%20onerror%3Dalert%281%29%3E")
        let shown = [
            #"<body aria-busy="false">"#, #"role="alert" hidden"#, ">&lt;img src=x onerror=alert(1)&gt;</div>",
            ">X'E280AE0A'</div>",
            #">-&lt;script&gt;alert(1)&lt;/script&gt;\u{202e}</div>"#, ">+&lt;svg onload=alert(1)&gt;</div>",
            ">etclitectl revert '/app/&lt;img src=x onerror=alert(1)&gt;' --to \(index) --exact</code>",
        ]
        for text in shown { #expect(page.contains(text), "\(text) is not in \(page)") }
        // Some versions of Chromium leave `<` in an attribute as it is.
        let outsideTitles = page.replacing(/title="[^"]*"/, with: "")
        for text in ["<img", "<svg", "<script>", "\u{202e}", ">later<"] {
            #expect(!outsideTitles.contains(text), "\(text)")
        }
    }
}
