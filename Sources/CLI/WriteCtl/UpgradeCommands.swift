import Ctl
import GoCompat
import InspectCtl
import InspectProto
import OperatorText
import Presentation

/// `etclitectl upgrade`. See docs/upgrading.md.
enum UpgradeCommands {
    static let command = Command(
        name: "upgrade", usage: "Shows and finalizes an upgrade of etclite", argumentsUsage: "<subcommand>",
        flags: [Flag("v2", kind: .bool, usage: "authenticate as a user of the v2 API"), InspectCommands.v3Flag],
        action: .group([
            Command(
                name: "finalize", usage: "Switches the cluster to the new format, after which there is no rollback",
                description:
                    "Every member must be connected and support the format. Needs the role root, and asks first.",
                examples: ["", "--user root --yes"],
                flags: [OwnCommands.yesFlag], action: .v3(finalize)),
            Command(
                name: "status", usage: "Shows the cluster's format and the release of each member",
                examples: ["", "-w json"],
                action: .v3(status)),
        ]))

    private static func connect(_ invocation: V3.Invocation) async throws -> InspectClient {
        try invocation.requireArguments(0, "this command takes no arguments")
        return try await InspectClient(invocation, usesToken: invocation.keySpace == .v3)
    }

    @Sendable private static func status(_ invocation: V3.Invocation) async throws {
        let isJSON = try invocation.printsJSON()
        let (report, _): (Inspect.UpgradeReport, _) = try await connect(invocation).callAny(Inspect.upgradePath)
        invocation.console.line(isJSON ? report.json.line : report.table + "\n" + report.summary)
    }

    @Sendable private static func finalize(_ invocation: V3.Invocation) async throws {
        let client = try await connect(invocation)
        let console = invocation.console
        let (report, endpoint): (Inspect.UpgradeReport, _) = try await client.callAny(Inspect.upgradePath)
        console.line(report.table)
        guard report.target > report.format else { return console.line(report.summary) }
        guard report.obstacles.isEmpty else { throw CommandError(lines: report.summary) }
        let question =
            "Switch from format \(report.format) to \(report.target)? No member can be rolled back afterwards."
        try invocation.requireConfirmation(question, to: "finalize", else: "Nothing was changed")
        var request = Inspect.Request()
        request.format = report.target
        let result: Inspect.UpgradeReport = try await client.send(Inspect.upgradePath, request, to: endpoint)
        console.line("The upgrade is finalized: the cluster has format \(result.format).")
    }
}

extension Inspect.UpgradeReport {
    fileprivate var table: String {
        let rows = members.map { member -> [String] in
            let cells = [
                member.id, member.name, member.release ?? "not connected", member.latestFormat.map { "\($0)" } ?? "-",
            ]
            return cells.map { SafeText.printable($0) }
        }
        return ColumnLayout.text([["MEMBER", "NAME", "RELEASE", "LATEST FORMAT"]] + rows, isRightAligned: true)
    }

    fileprivate var summary: String {
        let present = "The cluster has format \(format)."
        guard target > format else {
            return "\(present) No connected member has a newer one, so there is nothing to finalize."
        }
        guard !obstacles.isEmpty else {
            return "\(present) To switch to format \(target), run: etclitectl upgrade finalize"
        }
        return "\(present) It cannot switch to format \(target) yet:"
            + obstacles.map { "\n  " + SafeText.printable($0) }.joined()
    }

    fileprivate var json: JSONValue {
        let list: [JSONValue] = members.map {
            ["id": $0.id, "name": $0.name, "release": $0.release, "latestFormat": $0.latestFormat]
        }
        return ["format": format, "target": target, "members": list, "obstacles": obstacles]
    }
}
