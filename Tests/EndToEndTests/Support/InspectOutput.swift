import Foundation

/// The result of an `etclitectl` command with JSON output. Lines that are not JSON are its messages.
struct InspectOutput {
    let run: Run
    let objects: [[String: Any]]

    init(port: UInt16, _ arguments: [String]) throws {
        run = try Run(
            Program.client, ["--endpoints", "127.0.0.1:\(port)", "--command-timeout", "60s", "-w", "json"] + arguments)
        objects = try run.text.split(separator: "\n").filter { $0.hasPrefix("{") }.compactMap {
            try JSONSerialization.jsonObject(with: Data($0.utf8)) as? [String: Any]
        }
    }

    /// Each change as `action key before after`, with `-` for no value. Throws if the command failed.
    func changes() throws -> [String] {
        guard run.succeeded else { throw Failure(run.text) }
        return printedChanges
    }

    var printedChanges: [String] {
        objects.map { change in
            let values = ["before", "after"].map { (change[$0] as? [String: Any]).map { $0["value"] ?? "dir" } ?? "-" }
            return ([change["change"] ?? change["action"] ?? "", change["key"] ?? ""] + values).map { "\($0)" }
                .joined(separator: " ")
        }
    }

    /// The given fields of each element of a list in the only object. Throws if the command failed.
    func rows(_ list: String, _ fields: String...) throws -> [String] {
        guard run.succeeded, let rows = objects.first?[list] as? [[String: Any]] else { throw Failure(run.text) }
        return rows.map { row in fields.map { "\(row[$0] ?? "-")" }.joined(separator: " ") }
    }

    func fails(saying text: String) -> Bool { run.termination == .exit(1) && run.text.contains(text) }
}

extension RevertFixture {
    func inspect(_ arguments: String...) throws -> InspectOutput { try InspectOutput(port: server.port, arguments) }
}
