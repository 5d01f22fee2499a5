import Foundation
import Testing

/// Apply is deterministic: the same log produces the same state, byte for byte, in any process.
@Suite(
    "Rebuilding the state database from the log", .blocking,
    .enabled(if: Program.isInstalled("sqlite3"), "needs sqlite3"))
struct RebuildTests {
    /// Dumps the rows of `tree.db` as SQL literals. `withState: false` omits the `state` columns that a server start
    /// changes.
    private func rows(_ directory: String, withState: Bool = true) throws -> String {
        // The quota's record is about one member's disk.
        let columns = try Program.sqlite3(
            directory + "/member/tree.db",
            "select group_concat(name) from pragma_table_info('state') where name <> 'quota_record'")
        let state = "select \(withState ? columns.text : "keys_index, state_hash") from state;"
        let run = try Program.sqlite3(
            directory + "/member/tree.db",
            "\(state) select * from nodes order by parent, name; select * from events order by \"index\"; "
                + "select * from members order by id;", mode: "-quote")
        guard run.succeeded else { throw Failure(run.text) }
        return run.text
    }

    /// Creates a directory whose log has all kinds of v2 commands, including expirations and rejected ones.
    private func variedDirectory(_ path: String) throws -> String {
        let server = try Server(path)
        let client = server.client()
        let ledger = Ledger()
        let load = Load(on: server.port, ledger, .init(writers: 8))
        for number in 0..<60 {
            let key = "/v/d\(number % 7)/k\(number % 11)"
            try client.put(key, "v\(number)", number % 3 == 0 ? ["ttl": "\(1 + number % 2)"] : [:])
            try client.put(key, "swapped", ["prevValue": number % 2 == 0 ? "v\(number)" : "another"])
            _ = try client.request(
                "PUT", "/v2/keys/v/d\(number % 5)", ["dir": "true", "prevExist": "true", "ttl": "100"])
            _ = try client.request("PUT", "/v2/keys\(key)", ["refresh": "true", "ttl": "2", "prevExist": "true"])
            _ = try client.request("POST", "/v2/keys/v/queue", ["value": "ä ' \" \u{1F600} \(number)"])
            if number % 9 == 0 { _ = try client.request("DELETE", "/v2/keys/v/d\(number % 7)?recursive=true") }
            if number % 8 == 0 { _ = try client.request("DELETE", "/v2/keys\(key)?prevIndex=3") }
        }
        load.throttle()
        usleep(2_500_000)
        // A key that is overdue but not removed yet could expire in only one of the servers that are compared.
        let haveExpired = try eventually {
            try client.files("/v", "recursive=true").files.values.allSatisfy { $0.expiration == nil }
        }
        try #require(haveExpired)
        try load.stop()
        server.kill()
        return path
    }

    @Test("Two replays and a server that has lost tree.db produce the same rows as the original server")
    func replayAndRebuildProduceIdenticalRows() throws {
        let testDir = try TestDirectory()
        let directory = try variedDirectory(testDir("data"))
        // Starting applies the entries that the killed server had only in its log, and stopping flushes them.
        let server = try Server(directory)
        try server.stop()
        let original = try rows(directory)
        #expect(original.contains("'/v/queue'"))

        for name in ["one", "two"] {
            let replay = try Program.etcliteutl("replay", directory, "--into", testDir(name))
            #expect(replay.succeeded && replay.text.contains("match the source's state database"), "\(replay.text)")
            #expect(try rows(testDir(name)) == original)
        }
        for name in Files.names(testDir("one/member")) where name.hasPrefix("tree.db") {
            Files.remove(testDir("one/member/\(name)"))
        }
        let rebuilt = try Server(testDir("one"), port: server.port)
        try rebuilt.stop()
        // The member publishes its URLs again, which consumes an index, so compare only the nodes.
        let nodes = try rows(testDir("one"), withState: false).split(separator: "\n").filter { $0.hasPrefix("'/") }
        #expect(nodes == original.split(separator: "\n").filter { $0.hasPrefix("'/") })
        let check = try Program.etcliteutl("check", directory)
        #expect(check.succeeded && check.text.contains("matches a replay of the log"), "\(check.text)")
    }

    @Test("A compacted directory serves the same keys at the same index, without the entries that tree.db has")
    func compactedDirectoryServesSameKeysWithoutLog() throws {
        let testDir = try TestDirectory()
        let (directory, ledger) = try Sample.long().copy(to: testDir("data"))
        let compact = try Program.etcliteutl("compact", directory, "--into", testDir("small"))
        #expect(compact.succeeded, "\(compact.text)")
        let applied = try Program.sqlite3(testDir("small") + "/member/tree.db", "select applied_index from state").text
        let entries = try Program.sqlite3(
            testDir("small") + "/member/log.db", "select * from log where \"index\" <= \(applied)")
        #expect(entries.succeeded && entries.text.isEmpty, "\(entries.text.prefix(300))")
        let server = try Server(testDir("small"))
        try ledger.expectNoViolations(on: server)
        server.kill()
        let check = try Program.etcliteutl("check", testDir("small"))
        #expect(check.succeeded, "\(check.text)")
    }
}

// MARK: MVCC store

extension RebuildTests {
    private static let long = String(repeating: "long ", count: 2000)

    private struct Status: Decodable {
        let stateHash: String
        let revision, compactedRevision, keys, leases: Int
    }

    /// Runs `etcliteutl`, which must succeed, and returns its output.
    private func toolOutput(_ arguments: String...) throws -> String {
        let run = try Run(Program.offlineTool, arguments)
        guard run.succeeded else { throw Failure("\(arguments): \(run.text)") }
        return run.text
    }

    private func status(_ directory: String) throws -> Status {
        try JSONDecoder().decode(Status.self, from: Data(toolOutput("status", directory, "--json").utf8))
    }

    /// Writes revisions 2 to 8, which leave five keys and a lease.
    private func writeV3Data(_ server: Server) throws {
        let client = V3JSONClient(port: server.port)
        func call(_ name: String, _ body: [String: Any]) throws {
            guard try client.call(name, body) != nil else { throw Failure("\(name) was rejected") }
        }
        func pair(_ key: String, _ value: String) -> [String: String] {
            ["key": V3JSONClient.base64(key), "value": V3JSONClient.base64(value)]
        }
        try call("lease/grant", ["ID": "26", "TTL": "3600"])
        for (key, value) in [("/k/short", "1"), ("/k/short", "2"), ("/k/long", Self.long), ("\u{1b}c", "reset")] {
            try call("kv/put", pair(key, value))
        }
        try call("kv/txn", ["success": [["request_put": pair("/k/txn", "t")], ["request_put": pair("/k/gone", "g")]]])
        try call("kv/deleterange", ["key": V3JSONClient.base64("/k/gone")])
        try call("kv/compaction", ["revision": "4"])
        #expect(try client.put("/k/leased", "l", lease: "26") == 8)
    }

    @Test(
        "With v3 keys, a running member, its replay, its restored backup and its compacted copy have the same state hash"
    )
    func v3StateHashIsEqualAcrossReplayRestoreAndCompact() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        try server.client().put("/node", "v2")
        let before = try status(testDir("data"))
        try writeV3Data(server)
        let live = try status(testDir("data"))
        #expect(live.stateHash != before.stateHash)
        let counts: [Int] = [live.revision, live.compactedRevision, live.keys, live.leases]
        #expect(counts == [8, 4, 5, 1])
        let served = try V3JSONClient(port: server.port).range("/k/").states
        _ = try toolOutput("backup", "--endpoints", "http://127.0.0.1:\(server.port)", testDir("backup.db"))
        server.kill()

        #expect(try toolOutput("status", testDir("data")).contains("5 keys, 1 lease\n"))
        let log = try toolOutput("log", testDir("data"))
        for line in [
            "put /k/short 2", "put /k/long long", "txn /k/", "delete /k/gone", "compact 4",
            "grant 000000000000001a 3600",
        ] {
            #expect(log.contains(line), "\(line)")
        }
        _ = try toolOutput("replay", testDir("data"), "--into", testDir("replayed"))
        _ = try toolOutput("restore", testDir("backup.db"), "--data-dir", testDir("restored"), "--bump-revision", "0")
        _ = try toolOutput("compact", testDir("data"), "--into", testDir("compacted"))
        for name in ["replayed", "restored", "compacted"] {
            let copy = try status(testDir(name))
            #expect(copy.stateHash == live.stateHash, "\(name)")
            #expect(copy.revision == live.revision && copy.leases == live.leases, "\(name)")
            _ = try toolOutput("check", testDir(name))
            let next = try Server(testDir(name))
            #expect(try V3JSONClient(port: next.port).range("/k/").states == served, "\(name)")
            next.kill()
        }
    }

    @Test("ls and get read v3 keys from a directory or a backup, and give a hint if the key is in the other store")
    func lsAndGetReadV3KeysOffline() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        try server.client().put("/node", "v2")
        try writeV3Data(server)
        server.kill()
        _ = try toolOutput("backup", testDir("data"), testDir("backup.db"))
        let leased =
            #"{"api":"v3","key":"/k/leased","value":"l","createRevision":8,"modRevision":8,"version":1,"lease":"000000000000001a"}"#
            + "\n"
        for source in [testDir("data"), testDir("backup.db")] {
            #expect(try toolOutput("ls", source, "--v3") == "X'1B63'\n/k/leased\n/k/long\n/k/short\n/k/txn\n")
            #expect(try toolOutput("ls", source, "--v3", "/k/le", "--json") == leased)
            #expect(try toolOutput("get", source, "--v3", "/k/leased", "--json") == leased)
            #expect(try toolOutput("get", source, "--v3", "/k/long") == Self.long + "\n")
            #expect(try toolOutput("get", source, "--v3", "X'1B63'") == "reset\n")
            #expect(try toolOutput("ls", source, "--v2") == "/node\n")
        }
        let without = try Program.etcliteutl("get", testDir("data"), "--v2", "/k/short")
        #expect(without.termination == .exit(1) && without.text.contains("use --v3"), "\(without.text)")
        let with = try Program.etcliteutl("get", testDir("data"), "--v3", "/node")
        #expect(with.termination == .exit(1) && with.text.contains("use --v2"), "\(with.text)")
    }
}
