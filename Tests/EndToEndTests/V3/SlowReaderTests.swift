import Foundation
import TestSupport
import Testing

@Suite("Slow and stalled readers of lists", .blocking)
struct SlowReaderTests {
    private static let checkpointsOften = ["ETCLITE_TREE_CHECKPOINT_BYTES": "262144"]
    private let keys = (100..<140).map { "/\($0)" }

    private func value(_ letter: Character) -> String { String(repeating: letter, count: 50_000) }

    /// Writes 2 MB, and returns the revision.
    @discardableResult
    private func fill(_ server: Server, with letter: Character) throws -> Int64 {
        let client = V3JSONClient(port: server.port)
        return try keys.map { try #require(try client.put($0, value(letter))) }.reduce(0, max)
    }

    private func list(_ method: String, _ server: Server) throws -> WindowedCall {
        try WindowedCall("KV/" + method, ["/", "0"], port: server.port)
    }

    private func countValues(_ letter: Unicode.Scalar, in call: WindowedCall) throws -> Int {
        try call.readAll().count { $0 == UInt8(ascii: letter) } / 50_000
    }

    private func query(_ sql: String, _ server: Server) throws -> String {
        try Program.sqlite3(server.directory + "/member/tree.db", sql).text
    }

    private func pinnedWALBytes(_ server: Server) throws -> Double {
        let values = try MetricsPage(port: server.port).values.filter { $0.key.hasPrefix("etclite_wal_pinned_bytes") }
        return try #require(values.values.max())
    }

    @Test func listEndsStalledReadersAndSparesASlowOne() throws {
        let testDir = try TestDirectory()
        // Five lists do not fit.
        let server = try Server(testDir("data"), flags: ["--memory-budget", "\(16 << 20)"])
        try fill(server, with: "x")
        var calls = [WindowedCall]()
        var lastRead = Date()
        for _ in 1...6 {
            let next = try list("Range", server)
            let isServed = try eventually(within: 60) {
                if lastRead.timeIntervalSinceNow < -1 {
                    lastRead = Date()
                    calls.first?.allow(bytes: 40_000)
                }
                return try next.hasResponse()
            }
            try #require(isServed)
            calls.append(next)
        }
        #expect(try [0, 1, 5].map { try countValues("x", in: calls[$0]) == keys.count } == [true, false, true])
    }

    @Test(.enabled(if: Program.isInstalled("sqlite3"), "needs sqlite3"))
    func stalledStreamReleasesTheWALItsRevisionAndItsBuffers() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"), environment: Self.checkpointsOften)
        func bufferedBytes() throws -> Double {
            try #require(try server.client().metric("etclite_client_buffered_bytes"))
        }
        try fill(server, with: "x")
        let stream = try list("RangeStream", server)
        try #require(try eventually { try stream.hasResponse() })
        let revision = try fill(server, with: "y")
        try #require(try eventually { try query("SELECT count(*) FROM revisions", server) == "80\n" })
        #expect(try eventually { try pinnedWALBytes(server) == 0 })
        // A page also ends after 5 ms, so the number of its keys varies.
        #expect((50_000..<1_500_000).contains(try bufferedBytes()), "only the first pages are buffered")
        _ = try #require(try V3JSONClient(port: server.port).call("kv/compaction", ["revision": "\(revision)"]))
        #expect(
            try eventually(within: 55, pause: 0.25) { try query("SELECT count(*) FROM revisions", server) == "40\n" })
        #expect(try (1...20).contains(countValues("x", in: stream)) && countValues("y", in: stream) == 0)
        #expect(try eventually { try bufferedBytes() < 50_000 })
    }

    @Test(.enabled(if: Program.isInstalled("sqlite3"), "needs sqlite3"))
    func listKeepsItsRevisionWhileAShellPinsTheWAL() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"), environment: Self.checkpointsOften)
        try fill(server, with: "x")
        let hold = ".shell touch \(testDir("holds")); while test -e \(testDir("holds")); do sleep 0.1; done"
        let shell = try Child(
            "sqlite3",
            [
                "-readonly", testDir("data/member/tree.db"), ".timeout 10000", "BEGIN",
                "SELECT count(*) FROM revisions", hold,
            ],
            output: testDir("shell"))
        defer { shell.kill() }
        try #require(eventually { Files.exists(testDir("holds")) }, "\(shell.text)")
        let revision = try fill(server, with: "y")
        let stream = try list("RangeStream", server)
        try #require(try eventually { try stream.hasResponse() })
        // A WAL counts as pinned after two checkpoints have failed, so both fills must not share one flush.
        try #require(try eventually { try query("SELECT count(*) FROM revisions", server) == "80\n" })
        try fill(server, with: "z")
        try #require(try eventually { try query("SELECT count(*) FROM revisions", server) == "120\n" })
        #expect(try eventually { try pinnedWALBytes(server) > 0 })
        #expect(try countValues("y", in: stream) == keys.count)
        for (revision, expected) in [(revision, value("y")), (0, value("z"))] {
            let states = try V3JSONClient(port: server.port).range("/", at: revision).states
            #expect(states.filter { $0.value == expected }.map(\.key) == keys)
        }
    }
}
