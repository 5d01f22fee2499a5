import Foundation
import Testing

/// The same log gives the same tree, byte for byte, in any process (deterministic apply).
@Suite("The tree is a view of the log", .blocking, .enabled(if: Program.isInstalled("sqlite3")))
struct RebuildTests {
    /// All rows of the tree as SQL, but for what a start of a server adds to `state`.
    private func rows(_ directory: String, withState: Bool = true) throws -> String {
        let state = withState ? "select * from state;" : "select keys_index, state_hash from state;"
        let run = try Program.sqlite3(
            directory + "/member/tree.db",
            "\(state) select * from nodes order by parent, name; select * from events order by \"index\"; "
                + "select * from members order by id;", mode: "-quote")
        guard run.isClean else { throw Failure(run.text) }
        return run.text
    }

    /// A directory with all kinds of commands in its log, expiries and refusals among them.
    private func variedDirectory(_ path: String) throws -> String {
        let server = try Server(path)
        let client = server.client()
        let ledger = Ledger()
        let load = Load(on: server.port, ledger, .init(writers: 8))
        for number in 0..<60 {
            let key = "/v/d\(number % 7)/k\(number % 11)"
            try client.put(key, "v\(number)", number % 3 == 0 ? ["ttl": "\(1 + number % 2)"] : [:])
            try client.put(key, "swapped", ["prevValue": number % 2 == 0 ? "v\(number)" : "another"])
            _ = try client.request("PUT", "/v2/keys/v/d\(number % 5)", ["dir": "true", "prevExist": "true", "ttl": "100"])
            _ = try client.request("PUT", "/v2/keys\(key)", ["refresh": "true", "ttl": "2", "prevExist": "true"])
            _ = try client.request("POST", "/v2/keys/v/queue", ["value": "ä ' \" \u{1F600} \(number)"])
            if number % 9 == 0 { _ = try client.request("DELETE", "/v2/keys/v/d\(number % 7)?recursive=true") }
            if number % 8 == 0 { _ = try client.request("DELETE", "/v2/keys\(key)?prevIndex=3") }
        }
        usleep(2_500_000)
        try load.stop()
        server.kill()
        return path
    }

    @Test("Two replays and a server without its tree come to the same rows as the server that made them")
    func sameRows() throws {
        let place = try Workplace()
        let directory = try variedDirectory(place("data"))
        // A start applies what the killed server had in its log only, and a stop writes it.
        let server = try Server(directory)
        try server.stop()
        let original = try rows(directory)
        #expect(original.contains("'/v/queue'"))

        for name in ["one", "two"] {
            let replay = try Program.etcliteutl("replay", directory, "--into", place(name))
            #expect(replay.isClean && replay.text.contains("the same as the stored tree"), "\(replay.text)")
            #expect(try rows(place(name)) == original)
        }
        for name in Files.names(place("one/member")) where name.hasPrefix("tree.db") { Files.remove(place("one/member/\(name)")) }
        let rebuilt = try Server(place("one"), port: server.port)
        try rebuilt.stop()
        // Its own URLs are published anew; they take an index.
        let nodes = try rows(place("one"), withState: false).split(separator: "\n").filter { $0.hasPrefix("'/") }
        #expect(nodes == original.split(separator: "\n").filter { $0.hasPrefix("'/") })
        let check = try Program.etcliteutl("check", directory)
        #expect(check.isClean && check.text.contains("the same as the log makes it"), "\(check.text)")
    }

    @Test("A compacted directory serves the same keys at the same index, without a log")
    func compaction() throws {
        let place = try Workplace()
        let (directory, ledger) = try Sample.long().copy(to: place("data"))
        let compact = try Program.etcliteutl("compact", directory, "--into", place("small"))
        #expect(compact.isClean, "\(compact.text)")
        let entries = try Program.etcliteutl("log", place("small"))
        #expect(entries.isClean && entries.text.isEmpty, "\(entries.text.prefix(300))")
        let server = try Server(place("small"))
        try ledger.requireNoComplaints(about: server)
        server.kill()
        let check = try Program.etcliteutl("check", place("small"))
        #expect(check.isClean, "\(check.text)")
    }
}

// MARK: The store with revisions

extension RebuildTests {
    private static let long = String(repeating: "long ", count: 2000)

    private struct Status: Decodable {
        let stateHash: String
        let revision, compactedRevision, keys, leases: Int
    }

    /// What a run that went well has printed.
    private func printed(_ arguments: String...) throws -> String {
        let run = try Run(Program.offlineTool, arguments)
        guard run.isClean else { throw Failure("\(arguments): \(run.text)") }
        return run.text
    }

    private func status(_ directory: String) throws -> Status {
        try JSONDecoder().decode(Status.self, from: Data(printed("status", directory, "--json").utf8))
    }

    /// Revisions 2 to 8, which leave five keys and a lease.
    private func writeRevisions(_ server: Server) throws {
        let client = RevisionClient(port: server.port)
        func call(_ name: String, _ body: [String: Any]) throws {
            guard try client.call(name, body) != nil else { throw Failure("\(name) was refused") }
        }
        func pair(_ key: String, _ value: String) -> [String: String] { ["key": RevisionClient.bytes(key), "value": RevisionClient.bytes(value)] }
        try call("lease/grant", ["ID": "26", "TTL": "3600"])
        for (key, value) in [("/k/short", "1"), ("/k/short", "2"), ("/k/long", Self.long), ("\u{1b}c", "reset")] { try call("kv/put", pair(key, value)) }
        try call("kv/txn", ["success": [["request_put": pair("/k/txn", "t")], ["request_put": pair("/k/gone", "g")]]])
        try call("kv/deleterange", ["key": RevisionClient.bytes("/k/gone")])
        try call("kv/compaction", ["revision": "4"])
        #expect(try client.put("/k/leased", "l", lease: "26") == 8)
    }

    @Test("With keys of the v3 API a running node, its replay, its restored backup and its compacted copy have one state hash")
    func revisions() throws {
        let place = try Workplace()
        let server = try Server(place("data"))
        try server.client().put("/node", "v2")
        let before = try status(place("data"))
        try writeRevisions(server)
        let live = try status(place("data"))
        #expect(live.stateHash != before.stateHash)
        let counts: [Int] = [live.revision, live.compactedRevision, live.keys, live.leases]
        #expect(counts == [8, 4, 5, 1])
        let served = try RevisionClient(port: server.port).range("/k/").states
        _ = try printed("backup", "--endpoint", "http://127.0.0.1:\(server.port)", place("backup.db"))
        server.kill()

        #expect(try printed("status", place("data")).contains("5, and 1 leases"))
        let log = try printed("log", place("data"))
        for line in ["put /k/short 2", "put /k/long long", "txn /k/", "delete /k/gone", "compact 4", "grant 000000000000001a 3600"] {
            #expect(log.contains(line), "\(line)")
        }
        _ = try printed("replay", place("data"), "--into", place("replayed"))
        _ = try printed("restore", place("backup.db"), "--data-dir", place("restored"))
        _ = try printed("compact", place("data"), "--into", place("compacted"))
        for name in ["replayed", "restored", "compacted"] {
            let copy = try status(place(name))
            #expect(copy.stateHash == live.stateHash, "\(name)")
            #expect(copy.revision == live.revision && copy.leases == live.leases, "\(name)")
            _ = try printed("check", place(name))
            let next = try Server(place(name))
            #expect(try RevisionClient(port: next.port).range("/k/").states == served, "\(name)")
            next.kill()
        }
    }

    @Test("ls and get show keys of the v3 API, of a directory and of a backup, and tell who looks in the wrong store")
    func listing() throws {
        let place = try Workplace()
        let server = try Server(place("data"))
        try server.client().put("/node", "v2")
        try writeRevisions(server)
        server.kill()
        _ = try printed("backup", place("data"), place("backup.db"))
        let leased = #"{"createRevision":8,"key":"/k/leased","lease":"000000000000001a","modRevision":8,"value":"l","version":1}"# + "\n"
        for source in [place("data"), place("backup.db")] {
            #expect(try printed("ls", source, "--v3") == "X'1B63'\n/k/leased\n/k/long\n/k/short\n/k/txn\n")
            #expect(try printed("ls", source, "--v3", "/k/le", "--json") == leased)
            #expect(try printed("get", source, "--v3", "/k/leased", "--json") == leased)
            #expect(try printed("get", source, "--v3", "/k/long") == Self.long + "\n")
            #expect(try printed("get", source, "--v3", "X'1B63'") == "reset\n")
            #expect(try printed("ls", source).hasSuffix("--v3 lists them\n/node\n"))
        }
        let without = try Program.etcliteutl("get", place("data"), "/k/short")
        #expect(without.ending == .exit(1) && without.text.contains("add --v3"), "\(without.text)")
        let with = try Program.etcliteutl("get", place("data"), "--v3", "/node")
        #expect(with.ending == .exit(1) && with.text.contains("leave out --v3"), "\(with.text)")
    }
}
