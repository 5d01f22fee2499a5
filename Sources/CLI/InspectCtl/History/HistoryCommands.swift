import Ctl
import GoCompat
import History
import InspectProto
import Presentation

/// `etclitectl history`, `diff` and `status`. See "Who changed what" in docs/history.md.
enum HistoryCommands {
    @Sendable static func history(_ invocation: V3.Invocation) async throws {
        guard !invocation.arguments.isEmpty, invocation.flags.int("limit") >= 0 else {
            throw CommandError(v3: "history needs a key, and a --limit that is not negative", status: CommandError.badUsage)
        }
        let isPrefix = invocation.flags.bool("prefix")
        let (keys, isJSON) = (try invocation.selectedKeys(isPrefix: isPrefix), try invocation.printsJSON())
        let (since, until) = (try invocation.moment("since"), try invocation.moment("until"))
        let (filter, isBrief) = (try filter(invocation), invocation.flags.bool("brief"))
        let client = try await HistoryClient(invocation, space: keys.space)
        let end = if let until { try await client.position(at: until) } else { client.now }
        let (ranges, isComplete) = try await ranges(since: since, upTo: end, client)
        let limit = invocation.flags.int("limit") == 0 ? Int.max : Int(clamping: invocation.flags.int("limit"))
        var count = 0
        for (start, end) in ranges where count < limit {
            let pageSize = filter.isEmpty ? limit - count : Int.max
            try await client.visitChanges(of: keys, after: start, upTo: end, pageSize: pageSize) { changes in
                let shown = changes.filter(filter.includes).prefix(limit - count)
                invocation.console.out(shown.map { $0.output(isJSON: isJSON, isBrief: isBrief) + "\n" }.joined())
                count += shown.count
                return count < limit
            }
        }
        let hint = isPrefix ? "" : " For the keys below it, add --prefix."
        let hasGap = since == nil && client.windows.count > 1
        let none =
            !filter.isEmpty
            ? "No changes match the filters." : hasGap ? "No changes were recorded, but the history has a gap." : "No changes."
        invocation.explainResult(isFiltered: client.isFiltered, isEmpty: count == 0 && isComplete, none + hint)
        guard isComplete else { throw client.notRetained() }
        if since == nil, client.windows.count > 1 || client.windows.first?.start.index != 0 {
            client.printProblems()
            invocation.console.errorLine("The retained history is \(client.windows.text).")
        }
    }

    private static func filter(_ invocation: V3.Invocation) throws(CommandError) -> ChangeFilter {
        let flags = invocation.flags
        let excluded = flags.list("exclude").map { invocation.keys(named: $0, isPrefix: true) }
        do { return try ChangeFilter(actions: flags.list("action"), users: flags.list("by"), excluded: excluded) } catch {
            throw CommandError(v3: "--action: \(error)", status: CommandError.badUsage)
        }
    }

    /// The retained ranges of log indexes after `since`, and whether they are all that was asked for.
    private static func ranges(since: Moment?, upTo end: HistoryPosition, _ client: HistoryClient) async throws
        -> (ranges: [(start: UInt64, end: UInt64)], isComplete: Bool)
    {
        var start: UInt64? = 0
        if let since {
            do { start = try await client.index(since: since) } catch HistoryError.notRetained { start = nil }
        }
        guard start ?? 0 <= end.index else { throw CommandError(v3: "--since is later than --until; exchange them") }
        var isCovered: Bool {
            start.map { start in client.windows.contains { $0.contains(start) && $0.contains(end.index) } } ?? false
        }
        if !isCovered { await client.askAllMembers() }
        guard !client.windows.isEmpty else { throw client.notRetained() }
        // A moment that cannot be resolved lies before a window, so the windows that start later are wanted whole.
        let windows = client.windows.filter { window in
            guard start == nil, let since else { return true }
            return window.starts(after: since, in: client.space)
        }
        let ranges = windows.map { (start: max($0.start.index, start ?? 0), end: min($0.end.index, end.index)) }
        // Without `since`, the query is for all that is retained, which includes the files that cannot be read.
        let hasAllRetained = since == nil && client.members.allSatisfy(\.status.problems.isEmpty)
        return (ranges.filter { $0.start < $0.end }, isCovered || hasAllRetained)
    }

    @Sendable static func diff(_ invocation: V3.Invocation) async throws {
        let (keys, isJSON) = (try invocation.selectedKeys(isPrefix: true), try invocation.printsJSON())
        let to = try invocation.moment("to")
        guard let from = try invocation.moment("from") else {
            throw CommandError(v3: "diff needs --from, such as --from '10m ago'", status: CommandError.badUsage)
        }
        let client = try await HistoryClient(invocation, space: keys.space)
        let start = try await client.index(since: from)
        let end = if let to { try await client.position(at: to).index } else { client.now.index }
        guard start <= end else { throw CommandError(v3: "--from is later than --to; exchange them") }
        var (remaining, isEmpty) = (Optional(keys), true)
        while let keys = remaining {
            let page = try await client.differences(of: keys, after: start, upTo: end)
            let shown = page.differences.filter { !$0.isUnchanged }
            invocation.console.out(shown.map { (isJSON ? $0.json.line : $0.text) + "\n" }.joined())
            (remaining, isEmpty) = (page.next.map(keys.resuming), isEmpty && shown.isEmpty)
        }
        invocation.explainResult(isFiltered: client.isFiltered, isEmpty: isEmpty, "No differences.")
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
        let members = client.members.map { member in
            JSONValue(fields: [
                ("member", JSONValue(GoFormat.hex(member.status.origin.member))), ("endpoint", JSONValue(member.endpoint.text)),
                ("recording", .bool(member.status.isRecording)), ("windows", member.windows.json),
                ("allowedBytes", JSONValue(member.status.allowedBytes)), ("limitedBySize", .bool(member.status.isLimitedBySize)),
                ("baseNeededBytes", JSONValue(member.status.bytesNeededForBase)),
            ])
        }
        let fields: [JSONField] = [("current", client.now.json), ("windows", client.windows.json), ("members", .array(members))]
        invocation.console.line(JSONValue(fields: fields).line)
    }
}
