import Foundation
import Testing

/// State other than keys that must survive `kill -9`: TTLs, the watch history and the index.
@Suite("Restart after a crash", .blocking)
struct RestartTests {
    @Test("A TTL expires neither early nor more than a second late, even if the server is killed in between")
    func ttlExpiresOnTimeAcrossRestart() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        let client = server.client()
        // One key expires much later, one after the restart, and one while the server is down. That one is written
        // last, because an expiry before the kill would be missing from the statistics.
        var deadlines: [String: (earliest: Double, latest: Double)] = [:]
        for (key, ttl) in [("/later", 600), ("/up", 4), ("/down", 1)] {
            let sentAt = monotonicSeconds
            let response = try client.put(key, "x", ["ttl": "\(ttl)"]).decodeBody()
            #expect(response.node?.ttl == ttl)
            deadlines[key] = (sentAt + Double(ttl), monotonicSeconds + Double(ttl))
        }
        server.kill()
        usleep(1_300_000)
        try server.restart()
        let started = monotonicSeconds
        let reader = server.client()
        func exists(_ key: String) throws -> Bool { try reader.get(key).status == 200 }

        #expect(
            try eventually(within: 1.5) { try !exists("/down") },
            "the key should have expired while the server was down")
        let up = try #require(deadlines["/up"])
        var lastSeenAt = monotonicSeconds
        while try exists("/up"), monotonicSeconds < up.latest + 3 {
            lastSeenAt = monotonicSeconds
            usleep(20_000)
        }
        let expiredAt = monotonicSeconds
        #expect(expiredAt > up.earliest, "the key expired early: \(expiredAt - up.earliest) s")
        #expect(
            expiredAt < max(up.latest, started) + 1.5 && expiredAt - lastSeenAt < 1,
            "the key expired late: \(expiredAt - up.latest) s")
        let later = try reader.get("/later").decodeBody()
        // The lower bound follows the time that has passed, because a restart can be slow.
        let laterDeadline = try #require(deadlines["/later"])
        let least = Int(laterDeadline.earliest - monotonicSeconds) - 1
        #expect((least...600).contains(later.node?.ttl ?? 0), "\(later)")

        // Expiry is an ordinary event with its own log entry.
        #expect(try server.client().request("GET", "/v2/stats/store").text.contains("\"expireCount\":2"))
        let entries = try Program.etcliteutl("log", server.directory)
        #expect(entries.succeeded && entries.text.contains("expire"), "\(entries.text)")
    }

    @Test("No state verification is needed after a kill while idle or right after start-up")
    func killWhileIdleNeedsNoVerification() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        #expect(try server.client().put("/a", String(repeating: "v", count: 100_000)).isSuccess)
        let tree = server.directory + "/member/tree.db"
        #expect(
            eventually(within: 30) { Files.size(tree) > 100_000 && Files.size(tree + "-wal") < 16 << 10 },
            "the server never became idle")
        for _ in 0..<2 {
            server.kill()
            #expect(try Program.etcliteutl("check", server.directory).succeeded)
            try server.restart()
            #expect(!server.log.contains("checked against the state hash"), "\(server.log)")
        }
    }

    @Test func restartReadsOnlyAFractionOfTheStore() throws {
        let testDir = try TestDirectory()
        // The scrub and a base snapshot read everything, but in the background.
        let server = try Server(testDir("data"), flags: ["--scrub-interval", "0", "--history-retention", "0"])
        func bytesRead() throws -> Int {
            // The first line is "rchar: BYTES".
            let counters = try Run("cat", ["/proc/\(server.child.pid)/io"]).text.split(whereSeparator: \.isWhitespace)
            return try #require(counters.dropFirst().first.flatMap { Int($0) })
        }
        // Every start reads a few megabytes, such as the log's preallocated WAL.
        try server.stop()
        try server.restart()
        let fixedBytes = try bytesRead()
        let value = String(repeating: "v", count: 3000)
        for batch in 0..<50 {
            let keys = (0..<100).map { "\(batch)/\($0)" }
            try #require(try V3JSONClient(port: server.port).put(keys: keys, value) != nil)
        }
        try server.stop()
        try server.restart()
        #expect(
            try V3JSONClient(port: server.port).call("kv/range", ["key": V3JSONClient.base64("7/7")])?["kvs"] != nil)
        #expect(try bytesRead() - fixedBytes < Files.size(server.directory + "/member/tree.db") / 20)
    }

    @Test("The watch history survives a kill, and earlier indexes are never reused")
    func watchHistorySurvivesKill() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        let client = server.client()
        let first = try client.put("/a", "1").index
        let second = try client.put("/a", "2").index
        try client.put("/b", "3")
        #expect(try client.request("DELETE", "/v2/keys/b").isSuccess)
        server.kill()
        try server.restart()

        let event = try server.client().request("GET", "/v2/keys/a?wait=true&waitIndex=\(second)").decodeBody()
        #expect(event.action == "set" && event.node?.value == "2" && event.node?.modifiedIndex == second)
        #expect(event.prevNode?.value == "1" && event.prevNode?.modifiedIndex == first)
        let removal = try server.client().request("GET", "/v2/keys/?wait=true&recursive=true&waitIndex=\(second + 2)")
            .decodeBody()
        #expect(removal.action == "delete" && removal.node?.key == "/b" && removal.prevNode?.value == "3")
        // A waiting watch receives the next event.
        let watcher = server.client()
        let head = try watcher.watch("/a", "waitIndex=\(second + 3)")
        #expect(head.status == 200 && head.index >= second + 2)
        let third = try server.client().put("/a", "4").index
        #expect(third > second + 2)
        #expect(try watcher.nextEvent()?.node?.modifiedIndex == third)
    }

    @Test(
        "The history holds 1000 events, or --v2-max-events, both before and after a restart",
        arguments: [nil, 50, 1500])
    func historyWindowIsPreservedAcrossRestart(events: Int?) throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"), flags: events.map { ["--v2-max-events", "\($0)"] } ?? [])
        let ledger = Ledger()
        let window = UInt64(events ?? 1000)
        let load = Load(on: server.port, ledger, .init(writers: 16))
        #expect(eventually(within: 60) { ledger.highestIndex > window + 60 })
        try load.stop()
        for _ in 1...2 {
            let index = try server.client().get("/").index
            try #require(index > window, "the index is \(index)")
            let oldest = index - window + 1
            let kept = try server.client().request("GET", "/v2/keys/?wait=true&recursive=true&waitIndex=\(oldest)")
            #expect(try kept.status == 200 && kept.decodeBody().node?.modifiedIndex == oldest, "\(kept.text)")
            let cleared = try server.client().request(
                "GET", "/v2/keys/?wait=true&recursive=true&waitIndex=\(oldest - 1)")
            let error = try cleared.decodeBody()
            #expect(cleared.status == 400 && error.errorCode == 401 && error.index == index)
            #expect(error.cause == "the requested history has been cleared [\(oldest)/\(oldest - 1)]")
            server.kill()
            try server.restart()
            // The new term does not produce an event.
            let indexAfter = try server.client().get("/").index
            #expect(indexAfter == index)
        }
    }
}
