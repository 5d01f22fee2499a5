import Foundation
import Testing

@Suite("The sessions in README.md and the guides", .blocking)
struct ReadmeTests {
    /// A `$ ` line of a `console` block, and the output shown below it.
    private struct Step {
        let command: String
        var output = ""

        /// A last line of `...` stands for any further output.
        func matches(_ run: Run) -> Bool {
            guard run.succeeded else { return false }
            return output.hasSuffix("...\n") ? run.text.hasPrefix(String(output.dropLast(4))) : run.text == output
        }
    }

    @Test func readmeHasAtMost150Lines() throws {
        #expect(try lines(of: "README.md").count <= 150)
    }

    @Test func firstSessionPrintsTheOutputShown() throws {
        let steps = try sessionSteps(of: "README.md")
        let programs = Set(steps.map { String($0.command.prefix(while: { $0 != " " })) })
        try #require(programs.isSuperset(of: ["etclitectl", "curl", "sqlite3", "etcliteutl"]))
        try run(steps, after: [])
    }

    /// A guide assumes that the programs are installed, and that a new member runs in `default.etcd`.
    @Test(arguments: ["docs/sql.md"])
    func guidePrintsTheOutputShown(page: String) throws {
        let steps = try sessionSteps(of: page)
        try #require(!steps.isEmpty)
        try run(steps, after: ["export PATH=$PWD/.build/programs:$PATH ETCDCTL_ENDPOINTS=127.0.0.1:2379"])
    }

    private func run(_ steps: [Step], after exports: [String]) throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("default.etcd"))
        let bin = URL(fileURLWithPath: Program.server).deletingLastPathComponent().path
        // As `tools/run` leaves it.
        try FileManager.default.createDirectory(atPath: testDir(".build"), withIntermediateDirectories: true)
        try FileManager.default.createSymbolicLink(atPath: testDir(".build/programs"), withDestinationPath: bin)
        let environment = ["no_proxy": "127.0.0.1"]
        // Each command gets a new shell, which first repeats the session's exports.
        var prelude = "cd '\(testDir.path)'\n"
        for step in exports.map({ Step(command: $0) }) + steps {
            let command = step.command.replacingOccurrences(of: "127.0.0.1:2379", with: "127.0.0.1:\(server.port)")
            if command.hasPrefix("export ") {
                prelude += command + "\n"
                continue
            }
            func execute() throws -> Run { try Run("sh", ["-ec", prelude + command], environment: environment) }
            // tree.db lags the Raft log.
            if command.hasPrefix("sqlite3 ") { _ = try eventually(within: 30) { try step.matches(execute()) } }
            let run = try execute()
            try #require(step.matches(run), "\(command) ended with \(run.termination) and printed:\n\(run.text)")
        }
        try server.stop()
    }

    private func lines(of page: String) throws -> [String] {
        let text = try String(contentsOfFile: Repository.root + "/" + page, encoding: .utf8)
        return Array(text.components(separatedBy: "\n").dropLast())
    }

    private func sessionSteps(of page: String) throws -> [Step] {
        var steps: [Step] = []
        var isInSession = false
        for line in try lines(of: page) {
            if line.hasPrefix("```") {
                isInSession = line == "```console"
            } else if isInSession, line.hasPrefix("$ ") {
                steps.append(Step(command: String(line.dropFirst(2))))
            } else if isInSession {
                guard !steps.isEmpty else { throw Failure("output before the first command: \(line)") }
                steps[steps.count - 1].output += line + "\n"
            }
        }
        return steps
    }
}
