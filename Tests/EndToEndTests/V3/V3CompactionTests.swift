import Foundation
import Synchronization
import TestSupport
import Testing

@Suite("MVCC compaction", .blocking)
struct V3CompactionTests {
    static let failpoints = ["tree.compact.before-commit"]

    @Test("A crash during compaction loses no live revision, and compaction finishes after the restart")
    func crashDuringCompactionLosesNothingAndResumes() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"), environment: ["ETCLITE_FAILPOINT": "\(Self.failpoints[0]):2"])
        var client = V3JSONClient(port: server.port)
        // Write sixty versions of a hundred keys.
        var revision: Int64 = 0
        for round in 1...60 {
            let puts = (0..<100).map {
                ["request_put": ["key": V3JSONClient.base64("/k/\($0)"), "value": V3JSONClient.base64("\(round)")]]
            }
            let response = try #require(try client.call("kv/txn", ["success": puts]))
            revision = try #require(V3JSONClient.revision(response))
        }
        // The response may or may not arrive before the crash.
        _ = try? client.call("kv/compaction", ["revision": "\(revision)"])
        #expect(server.child.wait(seconds: 30) != nil, "the server did not die at the failpoint")
        let check = try Program.etcliteutl("check", testDir("data"))
        #expect(check.succeeded, "\(check.text)")

        try server.restart()
        client = V3JSONClient(port: server.port)
        // Repeat the request in case the first one was not applied.
        _ = try client.call("kv/compaction", ["revision": "\(revision)"])
        let states = try client.range("/k/").states
        #expect(states.count == 100 && states.allSatisfy { $0.value == "60" && $0.modified == revision })
        #expect(
            try client.call("kv/range", ["key": V3JSONClient.base64("/k/1"), "revision": "\(revision - 1)"]) == nil)
        let rows = {
            (try? Program.sqlite3(testDir("data/member/tree.db"), "SELECT count(*) FROM revisions").text) ?? ""
        }
        #expect(eventually(within: 30) { rows() == "100\n" }, "\(rows())")
        server.kill()
        let last = try Program.etcliteutl("check", testDir("data"))
        #expect(last.succeeded, "\(last.text)")
    }

    @Test(
        "A compaction that frees much of the file keeps the freelist short and finishes, also if a backup holds it up",
        arguments: [false, true])
    func compactionWaitsForVacuum(isHeldUp: Bool) throws {
        let testDir = try TestDirectory()
        let sparePages = 1100
        let server = try Server(testDir("data"), environment: ["ETCLITE_TREE_SPARE_BYTES": "\(sparePages * 4096)"])
        let client = V3JSONClient(port: server.port)
        // With two changes in a page, a step of the compaction frees fewer pages than are spare.
        let value = String(repeating: "v", count: 1500)
        let keys = (0..<100).map { "/k/\($0)" }
        var revision: Int64 = 0
        for _ in 1...90 { revision = try #require(try client.put(keys: keys, value)) }
        // No vacuum runs during a download, so the compaction must pause until the client leaves.
        var download = isHeldUp ? try Socket(connectingTo: server.port, timeoutSeconds: 60) : nil
        try download?.send(Array("GET /etclite/backup HTTP/1.1\r\nHost: x\r\n\r\n".utf8))
        _ = try download?.receive()
        try #require(try client.call("kv/compaction", ["revision": "\(revision)"]) != nil)
        var longest = 0
        let isSwept = eventually(within: 120) {
            let sql = "SELECT (SELECT count(*) FROM revisions), freelist_count FROM pragma_freelist_count"
            let text = (try? Program.sqlite3(testDir("data/member/tree.db"), sql).text) ?? ""
            let numbers = text.split { !$0.isNumber }.compactMap { Int($0) }
            guard numbers.count == 2 else { return false }
            longest = max(longest, numbers[1])
            if longest > sparePages { download = nil }
            return numbers[0] == 100
        }
        #expect(isSwept && longest <= 2 * sparePages, "\(longest) free pages")
        #expect(try client.range("/k/").states.count == 100)
    }

    @Test("A physical compaction responds when its rows are deleted, however long that takes")
    func physicalCompactionWaitsForAllRows() throws {
        let testDir = try TestDirectory()
        // At least three steps, which together outlast the wait for a vacuum.
        let server = try Server(testDir("data"), environment: ["ETCLITE_FAILPOINT": "\(Self.failpoints[0]):1500ms"])
        let client = V3JSONClient(port: server.port)
        var revision: Int64 = 0
        for _ in 1...45 {
            let puts = (0..<100).map { ["request_put": ["key": V3JSONClient.base64("/k/\($0)")]] }
            revision = try #require(try client.call("kv/txn", ["success": puts]).flatMap(V3JSONClient.revision))
        }
        let request = #"{"revision":"\#(revision)","physical":true}"#
        let socket = try Socket(connectingTo: server.port, timeoutSeconds: 300)
        try socket.send(
            Array(
                "POST /v3/kv/compaction HTTP/1.1\r\nHost: x\r\nContent-Length: \(request.count)\r\n\r\n\(request)".utf8)
        )
        #expect(try socket.receive().starts(with: "HTTP/1.1 200".utf8))
        #expect(try Program.sqlite3(testDir("data/member/tree.db"), "SELECT count(*) FROM revisions").text == "100\n")
    }

    @Test("A backup has the rows that a compaction deletes while it is downloaded")
    func compactionProceedsBesideBackup() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        let client = V3JSONClient(port: server.port)
        func put(_ key: String, bytes: Int) throws -> Int64 {
            try #require(try client.put(key, String(repeating: "v", count: bytes)))
        }
        func query(_ sql: String) -> String { (try? Program.sqlite3(testDir("data/member/tree.db"), sql).text) ?? "" }
        // The backup must not fit into the sockets' buffers.
        var revision: Int64 = 0
        for _ in 0..<30 { revision = try put("/large", bytes: 1_000_000) }
        #expect(eventually { query("SELECT count(*) FROM revisions") == "30\n" })
        let download = try Socket(connectingTo: server.port, timeoutSeconds: 60)
        try download.send(Array("GET /etclite/backup HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n".utf8))
        var response = try download.receive()
        let start = monotonicSeconds
        // The server disconnects a client that reads nothing for a minute, and a loaded host may take that long for the
        // puts.
        func readSlowly() throws {
            while Double(response.count) < (monotonicSeconds - start) * 64_000 {
                let bytes = try download.receive()
                try #require(!bytes.isEmpty, "the download has ended after \(response.count) bytes: \(server.log)")
                response += bytes
            }
        }
        try #require(try client.call("kv/compaction", ["revision": "\(revision)"]) != nil)
        #expect(eventually(within: 30) { query("SELECT count(*) FROM revisions") == "1\n" })
        // These reuse the freed pages, and fill the WAL up to a checkpoint.
        for number in 0..<50 {
            try readSlowly()
            _ = try put("/other/\(number)", bytes: 1_000_000)
        }
        let transfers = { Files.names(testDir("data/member/transfer")) }
        #expect(eventually(within: 30) { transfers().contains { $0.hasPrefix("frozen-") } }, "\(server.log)")
        while let bytes = try? download.receive(), !bytes.isEmpty { response += bytes }
        let body = response[try #require(response.firstRange(of: Array("\r\n\r\n".utf8))).upperBound...]
        try Files.write(Array(body), to: testDir("backup.db"))
        #expect(try Program.sqlite3(testDir("backup.db"), "SELECT count(*) FROM revisions").text == "30\n")
        // A write would void the checksums of the bytes as they were sent.
        #expect(try Run("sqlite3", [testDir("backup.db"), "ANALYZE"]).text.contains("readonly"))
        let restore = try Program.etcliteutl("restore", testDir("backup.db"), "--data-dir", testDir("restored"))
        #expect(restore.succeeded, "\(restore.text)")
        #expect(eventually { transfers().isEmpty })
    }

    @Test("A revision that is being read stays readable until the response is complete, and is removed afterwards")
    func compactionWaitsForReadsInProgress() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        let client = V3JSONClient(port: server.port)
        let keys = Soak.count(8000, soak: 20_000)
        func fill(_ value: String) throws -> Int64 {
            var revision: Int64 = 0
            for start in stride(from: 0, to: keys, by: 100) {
                let puts = (start..<start + 100).map {
                    ["request_put": ["key": V3JSONClient.base64("/k/\($0)"), "value": V3JSONClient.base64(value)]]
                }
                revision = try #require(try client.call("kv/txn", ["success": puts]).flatMap(V3JSONClient.revision))
            }
            return revision
        }
        let old = try fill("old")
        let new = try fill("new")
        let port = server.port
        let found = Mutex<[String]?>(nil)
        let reader = Thread {
            let states = try? V3JSONClient(port: port, timeoutSeconds: 60).range("/k/", at: old).states
            found.withLock { $0 = states?.map(\.value) ?? [] }
        }
        reader.start()
        let hashed = Mutex<Bool?>(nil)
        Thread {
            let succeeded =
                (try? V3JSONClient(port: port, timeoutSeconds: 60).call("maintenance/hashkv", ["revision": "\(old)"]))
                != nil
            hashed.withLock { $0 = succeeded }
        }.start()
        Thread.sleep(forTimeInterval: 0.1)
        #expect(try client.call("kv/compaction", ["revision": "\(new)"]) != nil)
        #expect(found.withLock { $0 } == nil, "the read finished before the compaction, so the test is inconclusive")
        #expect(eventually(within: 60) { found.withLock { $0 } != nil })
        #expect(found.withLock { $0 } == [String](repeating: "old", count: keys))
        #expect(eventually(within: 60) { hashed.withLock { $0 } != nil } && hashed.withLock { $0 } == true)
        // A new read of the compacted revision fails immediately.
        #expect(try client.call("kv/range", ["key": V3JSONClient.base64("/k/1"), "revision": "\(old)"]) == nil)
        let rows = {
            (try? Program.sqlite3(testDir("data/member/tree.db"), "SELECT count(*) FROM revisions").text) ?? ""
        }
        #expect(eventually(within: 30) { rows() == "\(keys)\n" }, "\(rows())")
    }

    @Test("After a compaction and a restart, a waiter acquires the lock when the holder's lease expires")
    func lockIsAcquiredAfterCompactionAndRestart() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        let first = V3JSONClient(port: server.port)
        func grant(_ client: V3JSONClient, seconds: Int) throws -> String {
            let response = try #require(try client.call("lease/grant", ["TTL": "\(seconds)"]))
            return try #require(response["ID"].map { "\($0)" })
        }
        let name = V3JSONClient.base64("lock")
        // The lease must outlast the commits before the kill, also on a loaded host.
        let owned = try #require(try first.call("lock/lock", ["name": name, "lease": try grant(first, seconds: 15)]))
        var revision: Int64 = 0
        for number in 0..<20 { revision = try #require(try first.put("other", "\(number)")) }
        #expect(try first.call("kv/compaction", ["revision": "\(revision)"]) != nil)
        server.kill()
        try server.restart()

        let second = V3JSONClient(port: server.port, timeoutSeconds: 40)
        #expect(try second.range("lock/").states.count == 1)
        let next = try #require(try second.call("lock/lock", ["name": name, "lease": try grant(second, seconds: 60)]))
        let key = try #require(next["key"] as? String)
        #expect(key != owned["key"] as? String)
        #expect(
            try second.range("lock/").states.map(\.key) == [
                String(decoding: try #require(Data(base64Encoded: key)), as: UTF8.self)
            ])
    }
}
