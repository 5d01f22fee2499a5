import Foundation
import TestSupport
import Testing

@Suite("Reverting v2 nodes", .blocking)
struct RevertV2Tests {
    @Test func recursiveDeleteIsUndoneWithHiddenEmptyAndBinaryNodes() throws {
        let store = try RevertFixture()
        for key in ["/app/a", "/app/sub/b", "/app/_hidden", "/app/%FF%20%3F", "/app-2/a"] {
            try store.v2.put(key, "v+ &")
        }
        try store.v2.put("/app/blank", "")
        try store.v2.put("/app/ttl", "v", ["ttl": "3600"])
        try store.makeDirectory("/app/empty")
        try #require(try store.v2.request("PUT", "/v2/keys/app/binary?value=%00%FF%FE").isSuccess)
        var before = try store.nodes()
        let to = try store.index()
        try store.remove("/app")
        try store.remove("/app-2/a")
        before["/app-2/a"] = nil
        let watcher = store.server.client()
        _ = try watcher.watch("/app/sub/b", "")

        #expect(try store.revert("/app/", "--to", to, "--dry-run").text.contains("For the v2 key tree, add --v2."))
        #expect(try store.revert("/app/", "--v2", "--to", to, "--dry-run").text.contains("skip      /app/ttl  "))
        let run = try store.revert("/app/", "--v2", "--to", to, "--yes", "--force")
        #expect(run.succeeded, "\(run.text)")
        #expect(try store.nodes() == before)
        #expect(try watcher.nextEvent()?.node?.value == "v+ &")
        #expect(try store.v2.get("/app/_hidden").isSuccess && store.v2.get("/app/%FF%20%3F").isSuccess)
        #expect(try (3000...3601).contains(store.v2.get("/app/ttl").decodeBody().node?.ttl ?? 0))
        #expect(try store.v2.request("DELETE", "/v2/keys/app/binary?prevValue=%00%FF%FE").isSuccess)
        // The keys of the first run are not conflicts; the one that was deleted since is.
        let again = try store.resume(from: run.text)
        #expect(again.text.contains("Nothing to write: 9 already reverted, 1 conflict."), "\(again.text)")
    }

    @Test func portWithoutTheV2APIIsRejectedBeforeThePreview() throws {
        let store = try RevertFixture()
        let to = try store.index()
        try store.v2.put("/a", "wrong")
        try store.server.stop()
        try store.server.respawn(moreFlags: ["--listen-client-http-urls", "http://127.0.0.1:\(try Ports.free())"])
        try #require(try eventually { try store.revert("/a", "--v2", "--to", to, "--dry-run").succeeded })
        let run = try store.revert("/a", "--v2", "--to", to, "--yes")
        #expect(run.text.contains("--listen-client-http-urls") && !run.text.contains("Preview"), "\(run.text)")
    }

    @Test func directoryWithALaterKeyStays() throws {
        let store = try RevertFixture()
        let to = try store.index()
        try store.v2.put("/new/sub/a", "wrong")
        try store.v2.put("/new/other/a", "wrong")
        let until = try store.index()
        try store.v2.put("/new/sub/_later", "v")
        let run = try store.revert("/", "--v2", "--to", to, "--until", until, "--force", "--yes")
        #expect(run.termination == .exit(1) && run.text.contains("conflict  /new/sub  "), "\(run.text)")
        #expect(try store.nodes() == ["/new": "/", "/new/sub": "/"])
        #expect(try store.v2.get("/new/sub/_later").isSuccess)
    }

    @Test func expiredDirectoryComesBackOnlyOnRequest() throws {
        let store = try RevertFixture()
        try store.v2.put("/session/a", "v")
        let to = "@\(try store.v2.request("PUT", "/v2/keys/session?dir=true&prevExist=true&ttl=1").index)"
        try #require(try eventually { try store.nodes().isEmpty })
        let run = try store.revert("/", "--v2", "--to", to, "--yes")
        #expect(run.succeeded && run.text.contains("Nothing to write: 2 skipped as expired."), "\(run.text)")
        #expect(try store.revert("/", "--v2", "--to", to, "--restore-expired", "--yes").succeeded)
        #expect(try store.nodes() == ["/session": "/", "/session/a": "v"])
        #expect(try store.v2.get("/session").decodeBody().node?.ttl == nil)
    }

    @Test func guardsKeepChangesThatAreMadeDuringTheRevert() throws {
        let store = try RevertFixture(isSlow: true)
        for key in (10..<40).map({ "/a/\($0)" }) + ["/x", "/y"] { try store.v2.put(key, "old") }
        let before = try store.nodes()
        let to = try store.index()
        try store.remove("/a")
        try store.remove("/x")
        for key in ["/y", "/z"] { try store.v2.put(key, "wrong") }
        try store.makeDirectory("/zz")
        let revert = try store.startRevert(["/", "--v2", "--to", to, "--yes"])
        try #require(try eventually(within: 60) { try store.nodes()["/a"] != nil }, "\(revert.text)")
        revert.send(SIGSTOP)
        try #require(try store.nodes()["/a/39"] == nil)
        try store.remove("/zz")
        let later = ["/x": "later", "/y": "later", "/z": "later", "/zz": "later"]
        for (key, value) in later { try store.v2.put(key, value) }
        revert.send(SIGCONT)
        #expect(
            revert.wait(seconds: 60) == .exit(1) && revert.text.contains("31 restored, 4 conflicts"), "\(revert.text)")
        #expect(try store.nodes() == before.merging(later) { $1 })
    }

    @Test func replacementThatStoppedHalfwayIsFinished() throws {
        let store = try RevertFixture()
        try store.v2.put("/k/a", "v")
        let before = try store.nodes()
        let to = try store.index()
        try store.remove("/k")
        try store.v2.put("/k", "wrong")
        let until = try store.index()
        try store.remove("/k")
        #expect(try store.revert("/k", "--v2", "--to", to, "--until", until, "--yes").succeeded)
        #expect(try store.nodes() == before)
    }

    @Test func writesAreMadeAsTheV2User() throws {
        let store = try RevertFixture()
        try store.v2.put("/app/a", "v")
        let to = try store.index()
        try store.remove("/app")
        func ctl(_ arguments: String...) throws -> Run {
            try Run(
                Program.client,
                ["--endpoints", "http://127.0.0.1:\(store.server.port)", "--total-timeout", "60s"] + arguments,
                environment: arguments.contains("revert") ? [:] : ["ETCDCTL_API": "2"])
        }
        try #require(try ctl("user", "add", "root:pw").succeeded && ctl("auth", "enable").succeeded)
        try #require(try ctl("--username", "root:pw", "role", "revoke", "guest", "--path", "/*", "--write").succeeded)
        #expect(try !ctl("revert", "/app", "--v2", "--to", to, "--yes").succeeded)
        #expect(try store.nodes().isEmpty)
        let run = try ctl("--username", "root:pw", "revert", "/app", "--v2", "--to", to, "--yes")
        #expect(run.succeeded, "\(run.text)")
        #expect(try store.nodes() == ["/app": "/", "/app/a": "v"])
    }

    /// Files and directories replace each other, and "/a-" sorts between "/a" and its children.
    @Test(arguments: Soak.seeds(1, soak: 40))
    func randomTreeReturnsToAnyEarlierState(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        let store = try RevertFixture()
        var states = [(index: try store.index(), nodes: try store.nodes())]
        for round in 0..<10 {
            for _ in 0..<10 {
                let path = (0...random.below(3)).map { _ in random.pick(["/a", "/a-", "/b"]) }.joined()
                // Many of these are rejected, because a file is in the way.
                switch random.below(5) {
                case 0, 1: _ = try store.v2.request("DELETE", "/v2/keys\(path)?recursive=true")
                case 2: _ = try store.v2.request("PUT", "/v2/keys\(path)?dir=true")
                default: try store.v2.put(path, "v\(random.below(3))")
                }
                states.append((try store.index(), try store.nodes()))
            }
            let target = random.pick(states)
            let run = try store.revert("/", "--v2", "--to", target.index, "--yes")
            try #require(try run.succeeded && store.nodes() == target.nodes, "round \(round): \(run.text)")
        }
    }
}
