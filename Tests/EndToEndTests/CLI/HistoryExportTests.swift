import Foundation
import TestSupport
import Testing

@Suite("history --into", .blocking)
struct HistoryExportTests {
    private let testDir: TestDirectory
    private let server: Server
    private let data: String

    init() throws {
        testDir = try TestDirectory()
        data = testDir("data")
        server = try Server(data)
        let client = V3JSONClient(port: server.port)
        let binary = Data([0, 255, 10]).base64EncodedString()
        _ = try client.call("kv/put", ["key": binary, "value": binary])
        for value in ["blue", "", "green"] { _ = try client.put("/app/colour", value) }
        _ = try client.call("kv/deleterange", ["key": V3JSONClient.base64("/app/colour")])
    }

    private func query(_ file: String, _ sql: String) throws -> String {
        try Run("sqlite3", ["-readonly", "-header", file, sql]).text
    }

    private func export(to file: String) throws -> Run {
        try Run(Program.offlineTool, ["history", data, "", "--prefix", "--v3", "--into", file])
    }

    @Test func tableEqualsTheViewOfASegmentFromFilesAndFromACluster() throws {
        let endpoint = "127.0.0.1:\(server.port)"
        let live = try Run(
            Program.client, ["--endpoints", endpoint, "history", "", "--prefix", "--into", testDir("a")])
        #expect(live.text == "Wrote 5 changes to \(testDir("a")).\n")
        _ = try server.stop()
        #expect(try export(to: testDir("b")).succeeded)

        let history = data + "/member/history/"
        let segment = try #require(Files.names(history).first { $0.hasPrefix("log-") && $0.hasSuffix(".db") })
        let columns = try Program.sqlite3(
            history + segment, "select group_concat('[' || name || ']') from pragma_table_info('history')"
        ).text
        let sql =
            "select \(columns), quote(value), quote(previous_value), quote(user), hex(key), typeof(key) from history"
        let expected = try query(history + segment, sql + " where api = 'v3'")
        #expect(expected.contains("green"))
        for file in [testDir("a"), testDir("b")] {
            #expect(try query(file, sql) == expected)
            #expect(try query(file, "explain query plan select * from history where key = 'k'").contains("INDEX"))
            #expect(try FileManager.default.attributesOfItem(atPath: file)[.posixPermissions] as? Int == 0o600)
        }
        // It is the user's file, unlike a backup.
        #expect(try Run("sqlite3", [testDir("a"), "create index by_client on history(client); vacuum"]).succeeded)
    }

    @Test func fileIsNotReplacedAndAFailureLeavesNone() throws {
        try Data("mine".utf8).write(to: URL(filePath: testDir("taken")))
        try Data("stale".utf8).write(to: URL(filePath: testDir("removed-wal")))
        let before = Files.names(testDir("")).sorted()
        #expect(try export(to: testDir("removed")).text.contains("left from an earlier database"))
        #expect(try export(to: testDir("taken")).text.contains("already exists"))
        #expect(try Files.read(testDir("taken")) == Array("mine".utf8))
        let missing = try Run(Program.offlineTool, ["history", testDir("none"), "k", "--into", testDir("new")])
        #expect(!missing.succeeded && Files.names(testDir("")).sorted() == before)
    }

    @Test func commandFailsIfAnUnreadableFileHidesTheLatestChanges() throws {
        _ = try server.stop()
        let archive = testDir("archive")
        for key in ["/first", "/second"] {
            let restarted = try Server(data, flags: ["--archive-dir", archive])
            _ = try V3JSONClient(port: restarted.port).put(key, "value")
            _ = try restarted.stop()
        }
        let command = ["history", archive, "", "--prefix", "--v3", "--since", "@1", "--into"]
        #expect(try Run(Program.offlineTool, command + [testDir("whole")]).succeeded)

        let timeline = try archive + "/" + #require(Files.names(archive).first)
        let last = try #require(Files.names(timeline).filter { $0.hasPrefix("log-") }.max())
        try Data("torn".utf8).write(to: URL(filePath: timeline + "/" + last))
        let partial = try Run(Program.offlineTool, command + [testDir("partial")])
        #expect(!partial.succeeded && partial.text.contains("The last readable state"))
        #expect(try query(testDir("partial"), "select key from history").contains("/first"))
        let all = try Run(Program.offlineTool, ["history", archive, "", "--prefix", "--v3"])
        #expect(all.termination == .exit(1) && all.text.contains("/first"), "\(all.text)")
    }

    @Test func interruptedCommandLeavesNothing() throws {
        let out = testDir("out")
        try FileManager.default.createDirectory(atPath: out, withIntermediateDirectories: true)
        // The command waits for a member that does not answer.
        kill(server.child.pid, SIGSTOP)
        let options = ["--endpoints", "127.0.0.1:\(server.port)", "--dial-timeout=5m", "--command-timeout=5m"]
        let command = try Child(
            Program.client, options + ["history", "k", "--into", out + "/changes.db"], output: testDir("log"))
        // The mask of the signals that have a handler.
        try #require(
            eventually(within: 60) {
                let status = (try? String(contentsOfFile: "/proc/\(command.pid)/status", encoding: .utf8)) ?? ""
                let mask = status.firstMatch(of: /SigCgt:\s*(\w+)/).flatMap { UInt64($0.1, radix: 16) } ?? 0
                return mask & 1 << UInt64(SIGTERM - 1) != 0 && !Files.names(out).isEmpty
            })
        kill(command.pid, SIGTERM)
        #expect(command.wait(seconds: 60) == .signal(SIGTERM))
        #expect(Files.names(out).isEmpty)
    }
}
