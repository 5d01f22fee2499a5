import Foundation
import Testing

@Suite("etclitectl and etcliteutl agree", .blocking)
struct ToolAgreementTests {
    private var files: GoldenFiles

    init() throws { files = try GoldenFiles(of: "1.0") }

    /// The standard output and error.
    private func run(_ command: String) throws -> Run { try files.run("exec 2>&1; " + command) }

    /// Starts the member `live` with a key in each store, and one in both.
    private mutating func serveBothStores() throws -> Server {
        let server = try files.serve("live")
        for key in ["/two/a", "/both"] { try server.client().put(key, "2") }
        for key in ["/three/a", "/both"] { _ = try V3JSONClient(port: server.port).put(key, "3") }
        return server
    }

    @Test(arguments: ["clean", "archive"])
    func bothProgramsPrintTheSameForTheSameSource(source: String) throws {
        let queries = [
            ("history", "/app/ --prefix --limit 3", "/app/"),
            ("history", "dir --prefix --brief --exclude dir/long", "/dir/a"),
            ("diff", "/app/ --prefix --from @4", "/app/"), ("du", "--at @4 --v3", "/app/"),
            ("du", "/dir --prefix", "/dir/a"),
        ]
        for (command, arguments, key) in queries {
            for format in ["", "-w json", "--json"] {
                let offline = try run("etcliteutl \(command) \(source) \(arguments) \(format)")
                let client = try run("etclitectl \(command) --source \(source) \(arguments) \(format)")
                #expect(
                    offline.succeeded && client.succeeded && offline.text.contains(key), "\(arguments): \(offline.text)"
                )
                #expect(client.text == offline.text)
            }
        }
    }

    @Test(arguments: ["history", "diff", "du"])
    func twinCommandsDifferOnlyInTheFlagsThatChooseTheSource(command: String) throws {
        func flags(of program: String) throws -> Set<String> {
            let help = try run("\(program) \(command) --help").text.components(separatedBy: "GLOBAL OPTIONS")[0]
            return Set(help.matches(of: /\n {1,8}(?:-\w, )?(--[a-z0-9-]+)/).map { String($0.1) })
        }
        let globalInClient = ["--json", "--write-out", "--version"]
        let differing = try flags(of: "etcliteutl").subtracting(globalInClient).symmetricDifference(
            flags(of: "etclitectl"))
        #expect(differing == ["--source", "--consistency"])
    }

    @Test mutating func clusterAndItsDirectoryGiveTheSameResult() throws {
        let server = try serveBothStores()
        defer { server.kill() }
        for query in ["history / --prefix", "diff --from 0", "du /"] {
            for store in ["--v2", "--v3"] {
                let live = try run("etclitectl \(query) \(store) -w json")
                #expect(live.succeeded && live.text.contains("/both"), "\(live.text)")
                #expect(try run("etclitectl \(query) \(store) -w json --source live").text == live.text)
            }
        }
    }

    @Test mutating func getAndLsFindTheStoreThatHasTheKey() throws {
        try serveBothStores().stop()
        #expect(try run("etcliteutl get live /two/a 2>/dev/null; etcliteutl get live /three/a").text == "2\n3\n")
        #expect(try run("etcliteutl get live /two/a").text.contains("in the v2 store"))
        #expect(try run("etcliteutl ls live /two; etcliteutl ls live /three").text == "/two/a\n/three/a\n")
        #expect(try run("etcliteutl get live /both").text.hasSuffix("also matching v2 keys: add --v2\n3\n"))
        #expect(try run("etcliteutl get live /both --v2").text == "2\n")
        #expect(try run("etcliteutl get live /neither").termination == .exit(1))
    }

    @Test mutating func deletedV3KeyDoesNotReadAsItsV2Namesake() throws {
        let server = try serveBothStores()
        try #require(try run("etclitectl del /both").succeeded)
        try server.stop()
        let get = try run("etcliteutl get live /both --raw")
        #expect(!get.succeeded && get.text.contains("key not found") && get.text.contains("add --v2"), "\(get.text)")
    }

    @Test(arguments: [("clean", "directory"), ("backup.db", "backup"), ("archive", "timelines")])
    func verifyHasOneFormForEverySource(source: String, details: String) throws {
        let text = try files.run("etcliteutl verify \(source) -w json").text
        let report = try #require(try JSONSerialization.jsonObject(with: Data(text.utf8)) as? [String: Any])
        #expect(
            Set(report.keys) == ["source", "ok", "problems", "notes", "commands", details]
                && report["ok"] as? Bool == true)
        #expect(try run("etcliteutl check \(source)").text.hasSuffix("ok: no problem found\n"))
    }

    @Test mutating func backupConnectsAsEtcdctlDoes() throws {
        let server = try files.serve("live")
        defer { server.kill() }
        #expect(try run("etcliteutl backup variable.db && etcliteutl verify variable.db").succeeded)
        #expect(try run("etcliteutl backup --endpoints 127.0.0.1:\(server.port) flag.db").succeeded)
        for arguments in ["--endpoints a:1 clean new.db", "clean", "--user root new.db"] {
            #expect(try run("etcliteutl backup " + arguments).text.contains("Usage:"), "\(arguments)")
        }
    }

    @Test mutating func logTakesRevisionsAndTimes() throws {
        try serveBothStores().stop()
        let first = try run("etcliteutl log live --from @2 --to @2").text
        try #require(first.wholeMatch(of: /INDEX .*\n.* put \/three\/a 3\n/) != nil, "\(first)")
        #expect(
            try run("etcliteutl log live --since @2 --until @3").text.wholeMatch(of: /INDEX .*\n.* put \/both 3\n/)
                != nil)
        let time = first.split(separator: "\n")[1].split(separator: " ")[2]
        #expect(try run("etcliteutl log live --from \(time) --to \(time)").text == first)
    }

    @Test mutating func onlyOurOwnFlagsAcceptDays() throws {
        let server = try files.serve("live", "--history-retention=30d")
        defer { server.kill() }
        #expect(try run("etcliteutl prune archive --retention 30d --dry-run").succeeded)
        #expect(try run("etclitectl forget --before now --wait 1d").text.contains("Nothing was erased"))
        #expect(try run("etclitectl get a --command-timeout 1d").text.contains("invalid duration"))
    }
}
