import ArgumentParser
import Recovery
import Repair

struct CheckCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "check", abstract: "Verify the integrity of a data directory.",
        discussion: """
            Verifies the checksum chain of the Raft log, SQLite's structure and page checksums, the schema, every node, the \
            state hash, the v2 events, the log positions, and the segments and base snapshots of the history. \
            If the log has never been compacted, also replays it and \
            compares the result with the state database. Exits with status 1 if it finds a problem.
            """)

    @OptionGroup var target: DirectoryArgument
    @OptionGroup var common: CommonOptions

    func run() throws {
        let result = try Check.run(target.directory, progress: common.progressReporter())
        let remedy = Check.Corruption(result.findings, in: target.directory).map { Remedy($0, of: target.directory) }
        if common.json {
            Output.print(json: CheckJSON(result, directory: target.directory, remedy: remedy))
        } else {
            for finding in result.findings { Output.print("error: " + Output.escaped(Array(finding.description.utf8))) }
            for note in result.notes { Output.print("note: " + note) }
            Output.print(remedy.map { (["next: " + $0.text] + $0.commands).joined(separator: "\n  ") } ?? summary(result))
        }
        if !result.findings.isEmpty { throw ExitCode(1) }
    }

    private func summary(_ result: FullVerification) -> String {
        var text = "clean: \(result.entries) entries, \(result.nodes) nodes, \(result.keys) v3 keys, \(result.events) events"
        if result.historyFiles > 0 { text += ", \(result.historyFiles) history files" }
        if let applied = result.applied { text += ", applied \(applied)" }
        if let hash = result.stateHash { text += ", state hash \(hash.hex)" }
        return text + (result.isVerifiedByReplay ? ", matches a replay of the log" : "")
    }
}

private struct CheckJSON: Encodable {
    struct FindingJSON: Encodable {
        let file, place, problem: String
    }

    let directory: String
    let clean: Bool
    let findings: [FindingJSON]
    let notes: [String]
    let entries, nodes, keys, events: UInt64
    let firstIndex, lastIndex, commitIndex, appliedIndex: UInt64?
    let stateHash: String?
    let provenByLog: Bool
    let historyFiles: Int
    let commands: [String]?

    init(_ result: FullVerification, directory: String, remedy: Remedy?) {
        (historyFiles, commands) = (result.historyFiles, remedy?.commands)
        self.directory = directory
        clean = result.findings.isEmpty
        findings = result.findings.map { FindingJSON(file: $0.file, place: $0.location, problem: $0.problem) }
        notes = result.notes
        entries = result.entries
        nodes = result.nodes
        keys = result.keys
        events = result.events
        firstIndex = result.first?.value
        lastIndex = result.last?.value
        commitIndex = result.commit?.value
        appliedIndex = result.applied?.value
        stateHash = result.stateHash?.hex
        provenByLog = result.isVerifiedByReplay
    }
}
