import Foundation
import SQLite
import Testing

@Suite("History: a segment stores a value once", .blocking)
struct SegmentValueTests {
    private let testDir: TestDirectory
    private let server: Server
    private let segment: String

    private static func value(_ name: Character) -> String { "<" + String(repeating: name, count: 60) + ">" }

    /// The last segment has the values A to F. A was written before it began.
    init() throws {
        testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        try #require(try V3JSONClient(port: server.port).put("/k/a", Self.value("A")) != nil)
        try server.stop()
        try server.restart()
        let v2 = server.client()
        let v3 = V3JSONClient(port: server.port)
        let base64 = { (text: String) in V3JSONClient.base64(text) }
        for _ in 0..<2 { _ = try #require(try v3.call("kv/put", ["key": base64("/k/a"), "ignore_value": true])) }
        let puts = zip(["/k/a", "/k/b"], "BC").map {
            ["request_put": ["key": base64($0), "value": base64(Self.value($1))]]
        }
        _ = try #require(try v3.call("kv/txn", ["success": puts]))
        try #require(eventually { HistoryFiles(of: server).contains(Self.value("C")) })
        try #require(try v3.put("/k/b", Self.value("D")) != nil)
        _ = try #require(try v3.call("kv/deleterange", ["key": base64("/k/"), "range_end": base64("/k0")]))
        for name in "EF" { try #require(try v2.put("/k/c", Self.value(name)).isSuccess) }
        try #require(try v2.request("DELETE", "/v2/keys/k?recursive=true").isSuccess)
        try server.stop()
        let history = HistoryFiles(of: server)
        segment = history.path + "/" + (try #require(history.closed.last))
        self.server = server
    }

    @Test func eachValueIsStoredOnceAndShownByTheViews() throws {
        let file = String(decoding: try Data(contentsOf: URL(fileURLWithPath: segment)), as: UTF8.self)
        #expect("ABCDEF".map { file.components(separatedBy: Self.value($0)).count - 1 } == [1, 1, 1, 1, 1, 1])
        let rows = try Program.sqlite3(segment, "SELECT previous_value, value FROM history WHERE key GLOB '/k/*'")
        let expected = "A|A\nA|A\nA|B\n|C\nC|D\nB|\nD|\n|E\nE|F\nF|\n".map { $0.isLetter ? Self.value($0) : String($0) }
        #expect(rows.text == expected.joined())
        let verify = try Program.etcliteutl("verify", HistoryFiles(of: server).path)
        #expect(verify.succeeded, "\(verify.text)")
    }

    @Test(arguments: [
        "value_change = change", "previous_change = -1", "options_start = 0", "options_start = \(Int64.max)",
        "options_length = \(Int64.max)", "options_length = \(Int64.min)", "options_length = NULL",
    ])
    func invalidReferenceIsCorruption(assignment: String) throws {
        // This leaves valid page checksums.
        let connection = try Connection(segment, as: .segmentWriter)
        try connection.execute("UPDATE changes SET \(assignment) WHERE \(assignment.prefix { $0 != " " }) IS NOT NULL")
        connection.close()
        let verify = try Program.etcliteutl("verify", HistoryFiles(of: server).path)
        #expect(verify.termination == .exit(1) && verify.text.contains("missing or invalid"), "\(verify.text)")
    }
}
