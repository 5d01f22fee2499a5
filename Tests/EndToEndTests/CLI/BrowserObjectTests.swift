import Foundation
import Testing

@Suite("Kubernetes objects in the browser view")
struct BrowserObjectTests {
    private let testDir: TestDirectory
    private let server: Server
    /// A new connection each time, because a test restarts the server.
    private var client: V3JSONClient { V3JSONClient(port: server.port) }

    init() throws {
        testDir = try TestDirectory()
        server = try Server(testDir("data"))
        for name in ["shop", "shop-2"] { try put("namespaces/" + name, "Namespace") }
    }

    private func put(_ path: String, _ kind: String, _ fields: [String: Any] = [:], metadata: [String: String] = [:])
        throws
    {
        let identity = ["name": path.components(separatedBy: "/").last ?? "", "uid": path].merging(metadata) { $1 }
        let object = fields.merging(["apiVersion": "v1", "kind": kind, "metadata": identity]) { $1 }
        _ = try client.put(
            "/k/" + path, String(decoding: JSONSerialization.data(withJSONObject: object), as: UTF8.self))
    }

    private func delete(_ path: String) throws {
        _ = try client.call("kv/deleterange", ["key": V3JSONClient.base64("/k/" + path)])
    }

    private func open(_ source: String = "data") throws -> BrowserView {
        try BrowserView(testDir(source), ["--etcd-prefix", "/k"], in: testDir)
    }

    private func command(_ view: BrowserView, _ selection: String) throws -> String {
        try view.query("moment?api=kubernetes&" + selection)["command"] as? String ?? ""
    }

    private func encoded(_ text: String) -> String { text.utf8.map { String(format: "%%%02X", $0) }.joined() }

    @Test func treeListsNamespacesKindsAndObjectsIncludingDeletedOnes() throws {
        for path in [
            "pods/a/x", "pods/shop-2/x", "pods/shop/web", "pods/shop/old", "roles/shop-2/shop", "minions/shop",
        ] {
            try put(path, "Thing")
        }
        for path in ["services/specs/shop/web", "example.com/databases/shop/db"] { try put(path, "Thing") }
        for path in ["pods/shop/old", "example.com/databases/shop/db", "namespaces/shop-2"] { try delete(path) }
        let view = try open()
        func rows(_ prefix: String) throws -> [String] {
            let items = try #require(
                view.query("children?api=kubernetes&prefix=" + prefix)["items"] as? [[String: Any]])
            return items.map { item in ["label", "status"].compactMap { item[$0] as? String }.joined(separator: " ") }
        }
        #expect(try rows("") == ["(no namespace)", "shop", "shop-2 deleted"])
        #expect(try rows("/k/*//") == ["nodes", "namespaces"])
        #expect(try rows("/k/*/shop/") == ["databases.example.com deleted", "pods", "services"])
        #expect(try rows("/k/pods/shop/") == ["old deleted", "web"])
        #expect(try view.list("history?api=kubernetes&prefix=/k/*/shop/", "kind").count == 7)
        #expect(try view.list("deleted?api=kubernetes&prefix=/k/*/shop/", "kind").count == 2)
    }

    @Test func heartbeatsAreFoldedAwayUnlessAskedFor() throws {
        for (time, status) in [("1", "True"), ("2", "True"), ("3", "False")] {
            let condition = ["type": "Ready", "status": status, "lastHeartbeatTime": time]
            try put("minions/n", "Node", ["status": ["conditions": [condition]]])
            try put("leases/shop/l", "Lease", ["spec": ["renewTime": time]])
        }
        let view = try open()
        #expect(try view.list("history?api=kubernetes", "kind") == ["changed", "added", "added", "added"])
        #expect(try view.list("history?api=kubernetes&heartbeats=shown", "kind").count == 8)
        #expect(try view.list("history?api=kubernetes&key=/k/leases/shop/l", "kind").count == 3)
        let buckets = try #require(
            view.query("timeline?api=kubernetes&prefix=/k/*/shop/")["buckets"] as? [[String: Int]])
        #expect(buckets.compactMap { $0["written"] }.reduce(0, +) == 1)
    }

    @Test func secretDataIsSentOnlyWhenAskedFor() throws {
        for value in ["aHVudGVyMQ==", "aHVudGVyMg=="] {
            try put("secrets/shop/db", "Secret", ["data": ["password": value]])
        }
        try delete("secrets/shop/db")
        let view = try open()
        for route in ["value?key=/k/secrets/shop/db", "history?", "deleted?", "since?at=\(try view.index("@4"))"] {
            for api in ["kubernetes", "v3"] {
                let hidden = try view.request("api/\(route)&api=\(api)").text
                #expect(hidden.contains("password") && !hidden.contains("aHVudGVy"), "\(hidden)")
                #expect(try view.request("api/\(route)&api=\(api)&secrets=shown").text.contains("aHVudGVy"))
            }
        }
    }

    @Test func commandNamesTheDeletionThatMustBeUndoneFirst() throws {
        let view = try open()
        let pod = "key=/k/pods/shop/web"
        try put("pods/shop/web", "Pod")
        #expect(try command(view, pod) == "")
        #expect(try command(view, "prefix=/k/*/shop/") == "etclitectl kube deleted -n shop --etcd-prefix /k")
        try delete("pods/shop/web")
        #expect(try command(view, pod) == "etclitectl kube undelete pods web -n shop --etcd-prefix /k")
        try put("pods/shop/web", "Pod")
        try delete("pods/shop/web")
        let first = try view.index("@5")
        #expect(try command(view, pod + "&at=\(first)").contains("pods web -n shop --until \(first) "))
        try put("namespaces/shop", "Namespace", metadata: ["deletionTimestamp": "2026-01-01T00:00:00Z"])
        for selection in [pod, "prefix=/k/*/shop/"] {
            #expect(try command(view, selection) == "etclitectl kube undelete namespace shop --etcd-prefix /k")
        }
        try server.stop()
        #expect(try command(view, pod).contains(#/namespace shop --until \d+ --source/#))
    }

    @Test func editOfAnObjectOffersKubeRevertAndItsDeletionUndelete() throws {
        for replicas in [1, 2] { try put("deployments/shop/web", "Deployment", ["spec": ["replicas": replicas]]) }
        let view = try open()
        let before = try view.index("@5") - 1
        let revert = "etclitectl kube revert deployments web -n shop --since \(before)"
        #expect(try command(view, "key=/k/deployments/shop/web&at=\(before)") == revert + " --etcd-prefix /k")
        #expect(try command(view, "undo=next&at=\(before)") == revert + " --until \(before + 1) --etcd-prefix /k")
        try delete("deployments/shop/web")
        let offered = try command(view, "undo=next&at=\(view.index("@6") - 1)")
        #expect(offered == "etclitectl kube undelete deployments web -n shop --etcd-prefix /k")
    }

    @Test func accidentHasTheCommandOfKubeDeletedWhichUndoesIt() throws {
        for path in ["roles/shop/a", "roles/shop/b", "events/shop/e"] { try put(path, "Role") }
        let view = try open()
        #expect(try view.list("accidents?", "title") == [])
        try put("namespaces/shop", "Namespace", metadata: ["deletionTimestamp": "2026-01-01T00:00:00Z"])
        try delete("roles/shop/a")
        #expect(try view.list("accidents?", "title") == ["namespaces shop"])
        for path in ["roles/shop/b", "events/shop/e", "namespaces/shop"] { try delete(path) }
        func accident() throws -> [String: Any] {
            try #require((view.query("accidents")["items"] as? [[String: Any]])?.first)
        }
        let id = try #require(accident()["id"] as? Int)
        let offered = try #require(accident()["command"] as? String)
        #expect(try view.list("accidents?", "counts").map { $0.contains("2 roles") } == [true])
        #expect(
            try view.list("accident?api=kubernetes&id=\(id)", "label") == [
                "namespaces shop", "roles shop/a", "roles shop/b",
            ])
        let words = offered.components(separatedBy: " ")
        let endpoint = ["--endpoints", "127.0.0.1:\(server.port)"]
        let listed = try Run(Program.client, ["kube", "deleted", "--etcd-prefix", "/k"] + endpoint).text
        #expect(listed.contains(words.dropFirst(3).prefix(4).joined(separator: " ")), "\(offered) is not in \(listed)")
        let run = try Run(Program.client, Array(words.dropFirst()) + endpoint + ["--yes", "--wait", "0s"])
        #expect(try accident()["isUndone"] as? Bool == true, "\(run.text)")
    }

    @Test func accidentsComeFromBothSidesOfAGapAndNameTheLimitsOfTheSearch() throws {
        _ = try client.put("etclite-excluded-prefixes", "/k/secrets/")
        for name in ["early", "lost", "late"] {
            if name != "early" { try server.restart() }
            try put("roles/shop/" + name, "Role")
            try delete("roles/shop/" + name)
            try server.stop()
        }
        let view = try open()
        let history = testDir("data/member/history")
        #expect(try !view.request("api/accidents").text.contains("in the gap"))
        let segments = Files.names(history).filter { $0.hasPrefix("log-") }.sorted()
        try #require(segments.count == 3, "\(segments)")
        try FileManager.default.removeItem(atPath: history + "/" + segments[1])
        let names = try view.list("accidents?", "title").flatMap { $0.components(separatedBy: ", ") }
        #expect(names.sorted() == ["roles shop/early", "roles shop/late"])
        let answer = try view.request("api/accidents").text
        for text in ["in the gap from index", "Searched from index 0", "begin with /k/secrets/", " --source "] {
            #expect(answer.contains(text), "\(text) is not in \(answer)")
        }
    }

    @Test(.enabled(if: Program.isInstalled("chromium"), "needs chromium"))
    func chromiumOpensOnAccidentsAndEscapesTheirNames() throws {
        try put("roles/shop/<img src=x>\u{202e}", "Role")
        try delete("roles/shop/<img src=x>\u{202e}")
        let page = try open().document("")
        for text in [
            #"role="alert" hidden"#, #">roles shop/&lt;img src=x&gt;\u{202e}<"#, ">etclitectl kube undelete --since ",
        ] {
            #expect(page.contains(text), "\(text) is not in \(page)")
        }
    }

    @Test(arguments: ["sh", "zsh", "fish"]) func commandFromBackupRestoresHostileNamesThroughShell(shell: String) throws
    {
        try Program.skipUnlessInstalled(shell)
        let paths = ["a'; $(exit) `exit` \"b", "--yes", "\\';exit;#", "a\nexit", "=ls"].map { "roles/shop/" + $0 }
        for path in paths { try put(path, "Role") }
        #expect(try Program.etcliteutl("backup", testDir("data"), testDir("a backup.db")).succeeded)
        let view = try open("a backup.db")
        for path in paths {
            try delete(path)
            let offered = try command(view, "key=/k/" + encoded(path))
            let isUndelete = offered.hasPrefix("etclitectl kube undelete ")
            #expect(isUndelete == ![paths[1], paths[3]].contains(path) && offered.contains(" --source "), "\(offered)")
            let flags = " --endpoints 127.0.0.1:\(server.port) --yes" + (isUndelete ? " --wait 0s" : "")
            let run = try Run(shell, ["-c", Program.client + String(offered.dropFirst("etclitectl".count)) + flags])
            let found = try client.call("kv/range", ["key": V3JSONClient.base64("/k/" + path)])
            #expect(run.succeeded && found?["kvs"] != nil, "\(offered): \(run.text)")
        }
    }

    @Test(.enabled(if: Program.isInstalled("chromium"), "needs chromium"))
    func chromiumGroupsStatusUpdatesButNotEdits() throws {
        for (spec, status) in [(1, 0), (3, 1), (3, 2), (3, 3)] {
            try put("deployments/shop/web", "Deployment", ["spec": ["replicas": spec], "status": ["replicas": status]])
        }
        #expect(try open().document("prefix=/k/%2A/shop/").contains(">2 status updates<"))
    }

    @Test(.enabled(if: Program.isInstalled("chromium"), "needs chromium"))
    func chromiumOpensOnObjectsAndEscapesTheirNamesAndFields() throws {
        let path = "secrets/shop/<img src=x>"
        for value in ["aHVudGVyMQ==", "aHVudGVyMg=="] { try put(path, "Secret", ["data": ["<svg>": value]]) }
        try delete(path)
        let page = try open().document("tab=history&secrets=shown&key=/k/secrets/shop/%3Cimg%20src%3Dx%3E")
        let shown = [
            #"role="alert" hidden"#, #">&lt;img src=x&gt;<span class="tag deleted">"#, "~ data.&lt;svg&gt;:",
            ">etclitectl kube undelete secrets '&lt;img src=x&gt;' -n shop",
        ]
        for text in shown { #expect(page.contains(text), "\(text) is not in \(page)") }
        let outsideTitles = page.replacing(/title="[^"]*"/, with: "")
        for text in ["<img", "<svg", "aHVudGVy"] { #expect(!outsideTitles.contains(text), "\(text)") }
    }
}
