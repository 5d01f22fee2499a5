import Ctl
import GoCompat
import History
import InspectProto
import Presentation

/// `etclitectl history`, `diff`, `du` and `status`. See "Who changed what" in docs/history.md.
enum HistoryCommands {
    @Sendable static func history(_ invocation: V3.Invocation) async throws {
        guard !invocation.arguments.isEmpty, invocation.flags.int("limit") >= 0 else {
            throw CommandError(v3: "history needs a key, and a --limit that is not negative", status: CommandError.badUsage)
        }
        let flags = invocation.flags
        let filter: ChangeFilter
        do {
            filter = try ChangeFilter(actions: flags.list("action"), users: flags.list("by"), excluded: flags.list("exclude"))
        } catch {
            throw CommandError(v3: "--action: \(error)", status: CommandError.badUsage)
        }
        try await query(invocation, isPrefix: flags.bool("prefix")).printHistory(
            since: invocation.moment("since"), until: invocation.moment("until"), filter: filter,
            limit: Int(clamping: flags.int("limit")), isBrief: flags.bool("brief"))
    }

    @Sendable static func diff(_ invocation: V3.Invocation) async throws {
        guard let from = try invocation.moment("from") else {
            throw CommandError(v3: "diff needs --from, such as --from '10m ago'", status: CommandError.badUsage)
        }
        try await query(invocation).printDifferences(from: from, to: invocation.moment("to"))
    }

    @Sendable static func usage(_ invocation: V3.Invocation) async throws {
        try await query(invocation).printUsage(at: invocation.moment("at"), depth: invocation.positive("depth"))
    }

    private static func query(_ invocation: V3.Invocation, isPrefix: Bool = true) throws -> KeyQuery {
        guard invocation.arguments.count <= 1 else {
            throw CommandError(v3: "expected one key or prefix; quote a moment such as '10m ago'", status: CommandError.badUsage)
        }
        guard !invocation.flags.bool("v2") || !invocation.flags.bool("v3") else {
            throw CommandError(v3: "give either --v2 or --v3", status: CommandError.badUsage)
        }
        return try KeyQuery(
            KeyArgument(invocation.arguments.first ?? "", isPrefix: isPrefix),
            in: invocation.fileSource().map { .files($0) } ?? .cluster(invocation), isJSON: invocation.printsJSON(),
            line: invocation.console.line, errorLine: invocation.console.errorLine)
    }

    private static func warnings(_ status: Inspect.Status) -> [String] {
        var warnings: [String] = []
        if status.isLimitedBySize {
            warnings.append("the size limit of \(status.allowedBytes) bytes, not the retention, bounds the history")
        }
        if status.bytesNeededForBase > 0 {
            warnings.append("no base snapshot fits, which needs a size limit of \(status.bytesNeededForBase) bytes")
        }
        return warnings.map { $0 + "; raise --history-max-bytes, or free disk space if the flag is higher already" }
    }

    @Sendable static func status(_ invocation: V3.Invocation) async throws {
        let isJSON = try invocation.printsJSON()
        let client = try await HistoryClient(invocation, space: invocation.keySpace)
        await client.askAllMembers()
        client.printProblems()
        guard isJSON else {
            invocation.console.line("current: \(client.now.text)\nhistory: \(client.windows.text)")
            for member in client.members {
                let windows = member.status.isRecording ? member.windows.text : "turned off"
                invocation.console.line(
                    "  member \(GoFormat.hex(member.status.origin.member)) at \(member.endpoint.text): \(windows)")
                for warning in warnings(member.status) { invocation.console.line("    " + warning) }
            }
            return
        }
        let members: [JSONValue] = client.members.map { member in
            [
                "id": GoFormat.hex(member.status.origin.member), "endpoint": member.endpoint.text,
                "recording": member.status.isRecording, "windows": member.windows, "allowedBytes": member.status.allowedBytes,
                "limitedBySize": member.status.isLimitedBySize, "baseNeededBytes": member.status.bytesNeededForBase,
            ]
        }
        let json: JSONValue = ["current": client.now, "windows": client.windows, "members": members]
        invocation.console.line(json.line)
    }
}
