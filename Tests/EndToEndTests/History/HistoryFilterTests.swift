import Foundation
import History
import InspectProto
import Testing

@Suite("The filters and the brief form of history", .blocking)
struct HistoryFilterTests {
    @Test func bothToolsFilterBeforeTheLimitAndPrintNoValues() throws {
        let store = try RevertFixture(flags: ["--bcrypt-cost", "4"])
        try store.put(["/leases/x": "secret"])
        try store.put(["/a": "secret"])
        try store.delete("/leases/x")
        try store.ctl("user", "add", "root:r")
        try store.ctl("user", "grant-role", "root", "root")
        try store.ctl("auth", "enable")
        try store.ctl("del", "/a", "--user", "root:r")
        let live = ["--endpoints", "127.0.0.1:\(store.server.port)", "--user", "root:r", "--command-timeout", "60s"]
        for (program, source) in [(Program.client, live), (Program.offlineTool, [store.server.directory])] {
            func run(_ flags: String) throws -> Run {
                try Run(
                    program, ["history"] + source + ["/", "--prefix", "--brief"] + flags.components(separatedBy: " "))
            }
            func changes(_ flags: String) throws -> [String] {
                try run(flags).text.split(separator: "\n").filter { $0.contains("  index ") }
                    .map { $0.split(separator: " ").suffix(2).joined(separator: " ") }
            }
            #expect(try changes("--action delete,expire --limit 1") == ["delete /leases/x"])
            #expect(try changes("--exclude /events/ --exclude /leases/") == ["put /a", "delete /a"])
            #expect(try changes("--by root") == ["delete /a"])
            #expect(try run("--by root --action put").text.contains("No changes match the filters"))
            #expect(try run("--action remove").text.contains("is not an action"))
            let json = try run("--json").text
            #expect(json.contains(#""key":"/a"}"#) && !json.contains("secret"), "\(json)")
        }
    }

    @Test func memberSendsOnlyTheMatchingChanges() throws {
        let store = try RevertFixture()
        try store.put(["/a": "1", "/b": "1"])
        try store.delete("/a")
        for (filter, count) in [
            (#""users":[]"#, 3), (#""users":["eA=="]"#, 0), (#""actions":[9]"#, 2), (#""excluded":["L2E="]"#, 1),
        ] {
            let body =
                #"{"key":"AA==","rangeEnd":"AA==","after":0,"upTo":\#(try store.index()),"acceptsPacked":true,\#(filter)}"#
            let page = try Run(
                "curl", ["-sS", "http://127.0.0.1:\(store.server.port)/etclite/inspect/v3/changes", "-d", body]
            )
            .text
            let changes: Inspect.Changes? = Inspect.decode(page.utf8)
            #expect(changes?.keyChanges(in: .v3)?.count == count, "\(page)")
        }
    }

    /// The longer filter is not sent, so the client gets all changes.
    @Test(arguments: [39, 100]) func longFilterExcludesAV2DirectoryButNotItsNamesake(more: Int) throws {
        let store = try RevertFixture()
        for key in ["/app/k", "/apple"] { try store.v2.put(key, "1") }
        let flags = ["--exclude=/app"] + (0..<more).map { "--exclude=/\($0)" }
        let history = try InspectOutput(port: store.server.port, ["history", "/", "--prefix", "--v2"] + flags)
        #expect(try history.changes() == ["set /apple - 1"])
    }

    @Test func startInTheFutureGetsAWarning() throws {
        let store = try RevertFixture()
        try store.put(["/a": "1"])
        #expect(try store.ctl("history", "/a", "--since", "2200-01-01T00:00:00Z").contains("--since is in the future"))
        #expect(try !store.ctl("history", "/a", "--since", "@1").contains("future"))
    }
}
