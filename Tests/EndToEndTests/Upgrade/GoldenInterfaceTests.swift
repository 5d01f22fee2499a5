import Foundation
import SQLite
import StorageFiles
import Testing

import enum TestSupport.Golden

/// The interface that scripts rely on. A release may add to it, but may not remove or change anything.
@Suite("Golden interfaces", .blocking)
struct GoldenInterfaceTests {
    /// The path and type of each value in a JSON document, such as `.keys[].key string`.
    private struct Shape: Decodable {
        let facts: [String]

        init(from decoder: any Decoder) throws {
            let value = try decoder.singleValueContainer()
            if value.decodeNil() {
                facts = [" null"]
            } else if let members = try? value.decode([String: Shape].self) {
                facts = [" object"] + members.flatMap { name, member in member.facts.map { "." + name + $0 } }
            } else if let elements = try? value.decode([Shape].self) {
                facts = [" array"] + elements.flatMap(\.facts).map { "[]" + $0 }
            } else if (try? value.decode(String.self)) != nil {
                facts = [" string"]
            } else {
                facts = [(try? value.decode(Bool.self)) != nil ? " boolean" : " number"]
            }
        }

        /// Reads one document, or one for each line. Other text has no facts.
        static func facts(of text: String) -> [String] {
            func decode(_ text: String) -> [String]? {
                try? JSONDecoder().decode(Shape.self, from: Data(text.utf8)).facts
            }
            return (decode(text) ?? text.components(separatedBy: "\n").flatMap { decode($0) ?? [] }).map { "$" + $0 }
        }
    }

    @Test func commandsKeepTheirExitCodesAndJSONFields() throws {
        try Program.skipUnlessInstalled("curl")
        var files = try GoldenFiles(of: Golden.releases[0])
        let server = try files.serve("live", "--bcrypt-cost=4")
        defer { server.kill() }
        var table = Golden.Table()
        for command in try GoldenFiles.commands(in: "interface-commands.txt") {
            let run = try files.run(command)
            table[command] = Set(["\(run.termination)"] + Shape.facts(of: run.text))
        }
        // The changelog of 1.5.0 has the step for the second names in `txn -w json`.
        #expect(try Golden.brokenFacts("commands", table).filter { !$0.contains(".Response.Response") } == [])
    }

    @Test func flagsStayAndEveryJSONFlagHasASample() throws {
        let files = try GoldenFiles(of: Golden.releases[0])
        var commands = ["etclite", "etclitectl", "etclitectl kube"]
        for program in ["etclitectl", "etcliteutl"] {
            let list = try files.run(program + " --help").text.components(separatedBy: "COMMANDS:").last ?? ""
            commands += list.matches(of: /\n(?:\t|  )([a-z][a-z-]*(?: [a-z-]+)?)(?:, [a-z]+)?(?:\t|  )/).map {
                "\(program) \($0.1)"
            }
        }
        let samples = try GoldenFiles.commands(in: "interface-commands.txt").filter { $0.contains("--json") }
        var table = Golden.Table()
        for command in commands {
            let help = try files.run(command + " --help").text.components(separatedBy: "GLOBAL OPTIONS")[0]
            let flags: [Substring?] = help.matches(of: /\n[ \t]{1,8}(?:(-\w), )?(--[a-z0-9-]+)/).flatMap {
                match -> [Substring?] in [match.1, match.2]
            }
            table[command] = Set(flags.compactMap { $0.map(String.init) })
            if command.contains(" "), flags.contains("--json") {
                #expect(samples.contains { $0.hasPrefix(command) }, "\(command)")
            }
        }
        #expect(try Golden.brokenFacts("flags", table) == [])
    }

    @Test func viewsKeepTheirColumnsInOrder() throws {
        var table = Golden.Table()
        for (file, migrations) in [("log.db", Schema.log), ("tree.db", Schema.state), ("segment", Schema.history)] {
            let connection = try Connection(":memory:", as: .scratch)
            defer { connection.close() }
            _ = try Migrator.migrate(connection, migrations, upTo: .max)
            try connection.forEachRow(
                "SELECT s.name, c.cid, c.name FROM sqlite_schema s, pragma_table_info(s.name) c WHERE s.type = 'view'"
            ) { table["\(file) \($0.text(0))", default: []].insert("\($0.integer(1)) \($0.text(2))") }
        }
        #expect(try Golden.brokenFacts("views", table) == [])
    }

    /// `MonitoringTests` compares that document with running members.
    @Test func metricsKeepTheirNamesAndTypes() throws {
        let document = try String(contentsOfFile: Repository.root + "/docs/metrics.md", encoding: .utf8)
        var table = Golden.Table()
        for row in document.matches(of: /\n\| `(\w+)[^|]*\| (\w+) \| (\w+) \|/) where row.3 != "absent" {
            table[String(row.2), default: []].insert(String(row.1))
        }
        #expect(try Golden.brokenFacts("metrics", table) == [])
    }
}
