import Foundation
import Synchronization
import TestSupport
import Testing

@Suite("Compaction of revisions", .blocking)
struct RevisionCompactionTests {
    static let failpoints = ["tree.compact.before-commit"]

    @Test("A crash in the middle of it loses nothing that may be read, and the rest of what may not goes after the restart")
    func crash() throws {
        let place = try Workplace()
        let server = try Server(place("data"), environment: ["ETCLITE_FAILPOINT": "\(Self.failpoints[0]):2"])
        var client = RevisionClient(port: server.port)
        // A hundred keys, sixty times over.
        var revision: Int64 = 0
        for round in 1...60 {
            let puts = (0..<100).map { ["request_put": ["key": RevisionClient.bytes("/k/\($0)"), "value": RevisionClient.bytes("\(round)")]] }
            let answer = try #require(try client.call("kv/txn", ["success": puts]))
            revision = try #require(RevisionClient.revision(answer))
        }
        // The answer may come before the end, or not.
        _ = try? client.call("kv/compaction", ["revision": "\(revision)"])
        #expect(server.child.wait(seconds: 30) != nil, "it goes on behind the failpoint")
        let check = try Program.etcliteutl("check", place("data"))
        #expect(check.isClean, "\(check.text)")

        try server.restart()
        client = RevisionClient(port: server.port)
        // If it was applied, it is not lost.
        _ = try client.call("kv/compaction", ["revision": "\(revision)"])
        let states = try client.range("/k/").states
        #expect(states.count == 100 && states.allSatisfy { $0.value == "60" && $0.modified == revision })
        #expect(try client.call("kv/range", ["key": RevisionClient.bytes("/k/1"), "revision": "\(revision - 1)"]) == nil)
        let rows = { (try? Program.sqlite3(place("data/member/tree.db"), "SELECT count(*) FROM revisions").text) ?? "" }
        #expect(eventually(within: 30) { rows().contains("100") && !rows().contains("6000") }, "\(rows())")
        server.kill()
        let last = try Program.etcliteutl("check", place("data"))
        #expect(last.isClean, "\(last.text)")
    }

    @Test("What is being read stays readable until the answer is complete; then it goes")
    func beingRead() throws {
        let place = try Workplace()
        let server = try Server(place("data"))
        let client = RevisionClient(port: server.port)
        func fill(_ value: String) throws -> Int64 {
            var revision: Int64 = 0
            for start in stride(from: 0, to: 20_000, by: 100) {
                let puts = (start..<start + 100).map { ["request_put": ["key": RevisionClient.bytes("/k/\($0)"), "value": RevisionClient.bytes(value)]] }
                revision = try #require(try client.call("kv/txn", ["success": puts]).flatMap(RevisionClient.revision))
            }
            return revision
        }
        let old = try fill("old")
        let new = try fill("new")
        let port = server.port
        let found = Mutex<[String]?>(nil)
        let reader = Thread {
            let states = try? RevisionClient(port: port, timeoutSeconds: 60).range("/k/", at: old).states
            found.withLock { $0 = states?.map(\.value) ?? [] }
        }
        reader.start()
        let hashed = Mutex<Bool?>(nil)
        Thread {
            let isAnswered = (try? RevisionClient(port: port, timeoutSeconds: 60).call("maintenance/hashkv", ["revision": "\(old)"])) != nil
            hashed.withLock { $0 = isAnswered }
        }.start()
        Thread.sleep(forTimeInterval: 0.03)
        #expect(try client.call("kv/compaction", ["revision": "\(new)"]) != nil)
        #expect(found.withLock { $0 } == nil, "the answer was complete before the compaction: this shows nothing")
        #expect(eventually(within: 60) { found.withLock { $0 } != nil })
        #expect(found.withLock { $0 } == [String](repeating: "old", count: 20_000))
        #expect(eventually(within: 60) { hashed.withLock { $0 } != nil } && hashed.withLock { $0 } == true)
        // Who asks now is told at once.
        #expect(try client.call("kv/range", ["key": RevisionClient.bytes("/k/1"), "revision": "\(old)"]) == nil)
        let rows = { (try? Program.sqlite3(place("data/member/tree.db"), "SELECT count(*) FROM revisions").text) ?? "" }
        #expect(eventually(within: 30) { rows().hasPrefix("20000") }, "\(rows())")
    }

    @Test("Who waits for a lock behind a compaction and a restart gets it when the lease of the one before ends")
    func lock() throws {
        let place = try Workplace()
        let server = try Server(place("data"))
        let first = RevisionClient(port: server.port)
        func grant(_ client: RevisionClient, seconds: Int) throws -> String {
            let answer = try #require(try client.call("lease/grant", ["TTL": "\(seconds)"]))
            return try #require(answer["ID"].map { "\($0)" })
        }
        let name = RevisionClient.bytes("lock")
        let owned = try #require(try first.call("lock/lock", ["name": name, "lease": try grant(first, seconds: 5)]))
        var revision: Int64 = 0
        for number in 0..<20 { revision = try #require(try first.put("other", "\(number)")) }
        #expect(try first.call("kv/compaction", ["revision": "\(revision)"]) != nil)
        server.kill()
        try server.restart()

        let second = RevisionClient(port: server.port, timeoutSeconds: 40)
        #expect(try second.range("lock/").states.count == 1)
        let next = try #require(try second.call("lock/lock", ["name": name, "lease": try grant(second, seconds: 60)]))
        let key = try #require(next["key"] as? String)
        #expect(key != owned["key"] as? String)
        #expect(try second.range("lock/").states.map(\.key) == [String(decoding: try #require(Data(base64Encoded: key)), as: UTF8.self)])
    }
}
