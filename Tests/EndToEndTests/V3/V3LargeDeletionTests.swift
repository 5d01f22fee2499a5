import Foundation
import TestSupport
import Testing

@Suite("Large v3 deletions in a server", .blocking)
struct V3LargeDeletionTests {
    static let failpoints = ["tree.write.large-deletion"]
    private static let environment = ["ETCLITE_LARGE_DELETION_KEYS": "100"]
    private let keys = (1000..<1500).map { "/k/\($0)" }
    private let range = ["key": V3JSONClient.base64("/k/"), "range_end": V3JSONClient.base64("/k0")]

    /// - Returns: The last revision.
    private func fill(_ client: V3JSONClient, lease: Int64 = 0, value: String = "old") throws -> Int64 {
        var revision: Int64 = 0
        for start in stride(from: 0, to: keys.count, by: 100) {
            let batch = Array(keys[start..<start + 100])
            revision = try #require(try client.put(keys: batch, value, lease: lease))
        }
        return revision
    }

    private func nextResponse(of watcher: HTTPClient) throws -> [String: Any] {
        var text = ""
        while !text.hasSuffix("\n") { text += try #require(try watcher.nextChunk()) }
        return try #require(
            (try JSONSerialization.jsonObject(with: Data(text.utf8)) as? [String: Any])?["result"] as? [String: Any])
    }

    @Test(
        "A watcher receives the whole revision in one response, or in fragments if it asks", arguments: [false, true])
    func watcherReceivesWholeRevision(isFragmented: Bool) throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"), environment: Self.environment)
        let client = V3JSONClient(port: server.port)
        let watcher = server.client()
        _ = try #require(try client.call("lease/grant", ["ID": "7", "TTL": "3600"]))
        // Together more than fits into a fragment.
        let value = String(repeating: "v", count: 5000)
        let filled = try fill(client, lease: 7, value: value)
        let request: [String: Any] = ["prev_kv": true, "fragment": isFragmented].merging(range) { one, _ in one }
        let json = try JSONSerialization.data(withJSONObject: ["create_request": request])
        try watcher.startStream("/v3/watch", json: String(decoding: json, as: UTF8.self))
        #expect(try nextResponse(of: watcher)["created"] as? Bool == true)

        _ = try #require(
            isFragmented ? try client.call("lease/revoke", ["ID": "7"]) : try client.call("kv/deleterange", range))
        #expect(try client.put(keys[3], "new") == filled + 2)
        var events: [[String: Any]] = []
        var responses: Int = 0
        while true {
            let response = try nextResponse(of: watcher)
            events = events + (response["events"] as? [[String: Any]] ?? [])
            responses = responses + 1
            if response["fragment"] as? Bool != true { break }
        }
        #expect((responses > 1) == isFragmented)
        let previous = events.map { V3JSONClient.KeyState($0["prev_kv"] as? [String: Any] ?? [:]) }
        #expect(previous.map(\.key) == keys && previous.allSatisfy { $0.value == value })
        #expect(events.allSatisfy { $0["type"] as? String == "DELETE" })
        let following = try nextResponse(of: watcher)["events"] as? [[String: Any]] ?? []
        #expect(following.map { V3JSONClient.KeyState($0["kv"] as? [String: Any] ?? [:]).value } == ["new"])
        #expect(try client.range("/k/").states.map(\.key) == [keys[3]])
        #expect(try client.range("/k/", at: filled).states.map(\.key) == keys)
    }

    private func watchRange(on server: Server) throws -> HTTPClient {
        let request: [String: Any] = ["prev_kv": true].merging(range) { one, _ in one }
        let json = try JSONSerialization.data(withJSONObject: ["create_request": request])
        let watcher = server.client(timeoutSeconds: 120)
        try watcher.startStream("/v3/watch", json: String(decoding: json, as: UTF8.self))
        _ = try nextResponse(of: watcher)
        return watcher
    }

    @Test func compactionAfterALargeDeletionCancelsNoWatcher() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"), environment: ["ETCLITE_LARGE_DELETION_KEYS": "5"])
        let client = V3JSONClient(port: server.port)
        _ = try fill(client)
        let watchers = try (0..<10).map { _ in try watchRange(on: server) }
        _ = try #require(try client.call("kv/deleterange", range))
        let revision = try #require(try client.put("other", ""))
        _ = try #require(try client.call("kv/compaction", ["revision": "\(revision)", "physical": true]))
        for watcher in watchers {
            let events = try nextResponse(of: watcher)["events"] as? [[String: Any]] ?? []
            #expect(events.count { $0["prev_kv"] != nil } == keys.count)
        }
    }

    @Test func currentWatcherGetsOneResponseForEachRevision() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        let watcher = try watchRange(on: server)
        let port = server.port
        _ = try V3JSONClient(port: port).put("/k/", "")
        _ = try nextResponse(of: watcher)
        for _ in 0..<8 {
            Thread.detachNewThread { for _ in 0..<10 { _ = try? V3JSONClient(port: port).put("/k/", "") } }
        }
        var text = ""
        while !text.hasSuffix("\n") || text.components(separatedBy: "prev_kv").count <= 80 {
            text += try #require(try watcher.nextChunk())
        }
        #expect(text.split(separator: "\n").count == 80)
    }

    @Test("A JSON watcher is not disconnected by fragments that add up to 80 MB")
    func manyLargeFragmentsArrive() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"), flags: ["--history-retention", "0"])
        let client = V3JSONClient(port: server.port)
        let watcher = server.client(timeoutSeconds: 300)
        for key in keys.prefix(60) { _ = try #require(try client.put(key, String(repeating: "v", count: 1_000_000))) }
        let request: [String: Any] = ["prev_kv": true, "fragment": true].merging(range) { one, _ in one }
        let json = try JSONSerialization.data(withJSONObject: ["create_request": request])
        try watcher.startStream("/v3/watch", json: String(decoding: json, as: UTF8.self))
        _ = try nextResponse(of: watcher)

        _ = try #require(try client.call("kv/deleterange", range))
        // All fragments are queued before the client reads the first.
        let eventsSent = { try MetricsPage(port: server.port).values["etcd_debugging_mvcc_events_total"] }
        try #require(eventually(within: 300, pause: 0.25) { (try? eventsSent()) == 60 })
        var events = 0
        while events < 60 { events += try #require(try nextResponse(of: watcher)["events"] as? [Any]).count }
        #expect(events == 60)
    }

    @Test("Stalled watchers share one copy of a large revision, and do not delay the next watcher")
    func stalledWatchersDoNotExceedTheBudget() throws {
        let testDir = try TestDirectory()
        let environment = Self.environment.merging(["ETCD_MEMORY_BUDGET": "\(48 << 20)"]) { one, _ in one }
        let server = try Server(testDir("data"), flags: ["--io-threads", "1"], environment: environment)
        let client = V3JSONClient(port: server.port)
        for key in keys.prefix(200) { _ = try #require(try client.put(key, String(repeating: "v", count: 50_000))) }
        func watch(_ options: [String: Any]) throws -> HTTPClient {
            let json = try JSONSerialization.data(withJSONObject: [
                "create_request": options.merging(range) { one, _ in one }
            ])
            let watcher = server.client(timeoutSeconds: 120)
            try watcher.startStream("/v3/watch", json: String(decoding: json, as: UTF8.self))
            _ = try nextResponse(of: watcher)
            return watcher
        }
        func metric(_ name: String) throws -> Double { try MetricsPage(port: server.port).values[name] ?? 0 }
        // One copy takes half of the client memory.
        let stalled = try (0..<2).map { _ in try watch(["prev_kv": true]) }
        let revision = try #require(try client.call("kv/deleterange", range).flatMap(V3JSONClient.revision))
        try #require(try eventually(within: 120, pause: 0.25) { try metric("etcd_debugging_mvcc_events_total") == 400 })
        let events = try nextResponse(of: watch(["start_revision": "\(revision)"]))["events"] as? [Any]
        #expect(try events?.count == 200 && metric("etclite_client_connections_evicted_total") == 0)
        #expect(try metric("etclite_client_buffered_bytes") < 20_000_000)
        withExtendedLifetime(stalled) {}
    }

    @Test("Writes proceed while the keys of a deletion are counted, and the count includes them")
    func keysAreCountedBesideOtherWrites() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        let client = V3JSONClient(port: server.port)
        for start in stride(from: 0, to: 3000, by: 100) {
            let puts = (start..<start + 100).map { ["request_put": ["key": V3JSONClient.base64("/k/\($0)")]] }
            _ = try #require(try client.call("kv/txn", ["success": puts]))
        }
        try server.stop()
        // Only the read pool is slow.
        try server.restart(
            environment: Self.environment.merging(["ETCLITE_FAILPOINT": "tree.read.scan:1000ms"]) { one, _ in one })
        let json = String(decoding: try JSONSerialization.data(withJSONObject: range), as: UTF8.self)
        let deletion = try Socket(connectingTo: server.port, timeoutSeconds: 60)
        try deletion.send(
            Array(
                "POST /v3/kv/deleterange HTTP/1.1\r\nHost: x\r\nContent-Length: \(json.utf8.count)\r\n\r\n\(json)".utf8)
        )
        let writer = V3JSONClient(port: server.port)
        for number in 0..<20 { _ = try #require(try writer.put("/k/new/\(number)", "v")) }
        var response = ""
        while !response.contains("deleted") { response += String(decoding: try deletion.receive(), as: UTF8.self) }
        let remaining = try writer.range("/k/").states.count
        #expect(remaining < 20 && response.contains("\"deleted\":\"\(3020 - remaining)\""), "\(response)")
    }

    @Test(
        "During a long flush, puts are buffered and then wait, and reads and deletions go on", arguments: [false, true])
    func longFlushDoesNotBlockReads(isKilled: Bool) throws {
        let testDir = try TestDirectory()
        let environment = [
            "ETCLITE_LARGE_DELETION_KEYS": "50", "ETCLITE_WRITE_BUFFER_BYTES": "\(128 << 10)",
            "ETCLITE_FAILPOINT": Self.failpoints[0] + ":30000ms",
        ]
        let server = try Server(testDir("data"), environment: environment)
        var client = V3JSONClient(port: server.port)
        let filled = try fill(client)
        _ = try #require(try client.call("kv/deleterange", range))
        try #require(eventually { server.log.contains("writing the deletion of 500 keys") })

        // Eight values fill an ordinary buffer.
        let value = String(repeating: "v", count: 16 << 10)
        for number in 0..<56 { _ = try #require(try client.put("/new/\(number)", value)) }
        let waiting = try (56..<100).map { number in
            let json = #"{"key":"\#(V3JSONClient.base64("/new/\(number)"))","value":"\#(V3JSONClient.base64(value))"}"#
            let socket = try Socket(connectingTo: server.port, timeoutSeconds: 120)
            try socket.send(
                Array("POST /v3/kv/put HTTP/1.1\r\nHost: x\r\nContent-Length: \(json.utf8.count)\r\n\r\n\(json)".utf8))
            return socket
        }
        try #require(try eventually { try client.range("/new/").states.count >= 62 })
        #expect(try client.range("/k/").states.isEmpty && client.range("/new/0").states.count == 1)
        #expect(try client.call("kv/deleterange", ["key": V3JSONClient.base64("/new/0")]) != nil)
        #expect(!server.log.contains("wrote the deletion"))

        if isKilled {
            server.kill()
            try server.restart(environment: Self.environment)
            client = V3JSONClient(port: server.port)
        }
        for socket in waiting where !isKilled {
            let response = String(decoding: try socket.receive(), as: UTF8.self)
            try #require(response.hasPrefix("HTTP/1.1 200"), "\(response)")
        }
        #expect(try client.put("/last", "1") != nil)
        let now = try client.range("/new/")
        #expect(isKilled ? (61..<72).contains(now.states.count) : now.states.count == 99)
        #expect(now.revision == filled + Int64(now.states.count) + 4)
        #expect(try client.range("/k/", at: filled).states.map(\.key) == keys)
    }

    @Test(
        "A follower whose buffer overflows behind a long flush catches up, by log or snapshot",
        arguments: [false, true])
    func slowFollowerCatchesUp(needsSnapshot: Bool) throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(
            ["a", "b", "c"], in: testDir, flags: needsSnapshot ? ["--snapshot-count", "20"] : [], usesFaultNetwork: true
        )
        for member in cluster.members { member.environment = ["ETCLITE_RETAINED_ENTRIES": "10"] }
        try cluster.start()
        let leader = try cluster.leader()
        let slow = cluster.followers(of: leader)[0]
        let client = V3JSONClient(port: leader.port)
        let filled = try fill(client)
        try slow.stop()
        slow.environment = [
            "ETCLITE_LARGE_DELETION_KEYS": "50", "ETCLITE_WRITE_BUFFER_BYTES": "\(32 << 10)",
            "ETCLITE_FAILPOINT": Self.failpoints[0] + ":20000ms",
        ]
        try slow.start()
        _ = try #require(try client.call("kv/deleterange", range))
        try slow.awaitLog("writing the deletion of 500 keys", within: 60)

        let value = String(repeating: "v", count: 16 << 10)
        for key in keys.prefix(30) { _ = try #require(try client.put(key, value)) }
        _ = try #require(try client.call("kv/compaction", ["revision": "\(filled + 10)"]))
        if needsSnapshot {
            cluster.network?.partition([slow.name], from: cluster.followers(of: slow).map(\.name))
            defer { cluster.network?.heal() }
            try #require(
                try eventually(within: 120) { try client.put("/other", "v") != nil && leader.compactedIndex > 100 })
        }
        let last = try #require(try client.put("/last", "1"))

        let reader = V3JSONClient(port: slow.port)
        try #require(eventually(within: 120) { (try? reader.range("/last").revision) == last }, "\(slow.log)")
        // A separate thread writes the log, so the line may appear after the snapshot is served.
        if needsSnapshot { try slow.awaitLog("applied incoming snapshot") }
        #expect(slow.log.contains("applied incoming snapshot") == needsSnapshot, "\(slow.log)")
        #expect(try reader.range("/k/").states.map(\.key) == Array(keys.prefix(30)))
        #expect(try reader.range("/k/", at: filled + 10).states.map(\.key) == Array(keys.prefix(9)))
        #expect(try eventually(within: 60) { try reader.put("/last", "2") != nil })
        try cluster.stopAndExpectNoViolations()
    }

    @Test("After a crash in the middle of its flush, the deletion is applied again as a whole")
    func crashDuringFlushLosesNothing() throws {
        let testDir = try TestDirectory()
        let environment = Self.environment.merging(["ETCLITE_FAILPOINT": Self.failpoints[0] + ":1"]) { one, _ in one }
        let server = try Server(testDir("data"), environment: environment)
        let filled = try fill(V3JSONClient(port: server.port))
        // The response may or may not arrive before the crash, but the entry is committed.
        _ = try? V3JSONClient(port: server.port).call("kv/deleterange", range)
        #expect(server.child.wait(seconds: 60) != nil, "the server did not die at the failpoint")
        let check = try Program.etcliteutl("check", testDir("data"))
        #expect(check.succeeded, "\(check.text)")

        try server.restart(environment: Self.environment)
        let client = V3JSONClient(port: server.port)
        let now = try client.range("/k/")
        #expect(now.states.isEmpty && now.revision == filled + 1)
        #expect(try client.range("/k/", at: filled).states.map(\.key) == keys)
        try server.stop()
        let last = try Program.etcliteutl("check", testDir("data"))
        #expect(last.succeeded, "\(last.text)")
    }
}
