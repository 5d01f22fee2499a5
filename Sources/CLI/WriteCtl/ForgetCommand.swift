import Ctl
import EtcdProto
import GoCompat
import History
import InspectCtl
import InspectProto
import OperatorText
import Presentation
import ProcessSupport
import Recovery

/// `etclitectl forget`: shows what goes and what remains, asks, and waits for the members. See "Erasing a secret" in
/// docs/history.md.
struct ForgetCommand {
    static let command = Command(
        name: "forget", usage: "Erases the history before a point in time on every member",
        argumentsUsage: "[options] --before <when>",
        description: """
            Compacts the v3 revisions up to that point, and drops all v2 events that are kept for watches. Then erases old changes
            from each member's history, Raft log, base snapshots, set-aside files and database. A member that is down does so when
            it returns. Needs the role root, asks first, and cannot be undone.

            <when> is \(Moment.syntax).

            The exit status is 1 unless every member has finished, and none has kept a value.
            """,
        examples: ["--before '1h ago'", "--before now --wait 30m"],
        flags: [
            Flag("before", kind: .string(), usage: "erase the changes up to this point in time (required)"),
            Flag(
                "wait", kind: .duration(default: 600_000_000_000, text: "10m0s", allowsDays: true),
                usage: "how long to wait for the members"),
            OwnCommands.yesFlag,
            Flag("v2", kind: .bool, usage: "authenticate as a user of the v2 API, and read @N as a v2 index"),
            InspectCommands.v3Flag,
        ], action: .v3(run))

    /// The time that a member gets for a response follows `--wait`, within these bounds.
    private static let responseTimes = Duration.seconds(2)...Duration.seconds(10)

    private let client: InspectClient
    private let console: Console
    private let origin: Inspect.Origin
    private let endpoints: [V3.Endpoint]

    private var members: [UInt64] { ([origin.member] + origin.peers.map(\.member)).sorted() }

    @Sendable static func run(_ invocation: V3.Invocation) async throws {
        guard let moment = try invocation.moment("before"), invocation.arguments.isEmpty else {
            throw CommandError(usage: "forget applies to all keys, and needs --before, such as --before now")
        }
        let limit = Duration.nanoseconds(invocation.flags.duration("wait"))
        var client = try await InspectClient(invocation, usesToken: invocation.keySpace == .v3)
        client.memberTimeout = min(max(limit, responseTimes.lowerBound), responseTimes.upperBound, client.queryTimeout)
        let (first, endpoint): (Inspect.ForgetReport, _) = try await client.callAny(Inspect.forgetPath)
        let history = try await HistoryClient(client, space: invocation.keySpace, console: invocation.console)
        try history.requirePast(moment, flag: "before")
        let position = try await Self.position(at: moment, in: history)
        let command = ForgetCommand(
            client: client, console: invocation.console, origin: first.origin,
            endpoints: [endpoint] + client.otherEndpoints(than: endpoint, first.origin))
        ProgressPrinter.report("waiting for the members")
        let (statuses, problems) = await command.askMembers()
        let compacts: Bool = max(first.status.compactedRevision, 1) < position.revision
        command.printPreview(position, statuses, compacts: compacts)
        command.printProblems(problems)
        if let note = moment.indexNote(at: position, in: history.space, flag: "--before") {
            invocation.console.line(note)
        }
        try invocation.requireConfirmation("Forget? This cannot be undone.", to: "forget", else: "Nothing was erased")
        if compacts { try await command.compact(to: position.revision, at: endpoint) }
        var request = Inspect.Request()
        request.upTo = position.index
        let accepted: Inspect.ForgetReport = try await client.send(Inspect.forgetPath, request, to: endpoint)
        try await command.wait(for: accepted.status.applied, atMost: limit, earlierProblems: problems)
    }

    /// Precedes the erasure, which reaches only the revisions that are compacted by then.
    private func compact(to revision: Int64, at endpoint: V3.Endpoint) async throws {
        var settings: V3.Client.Settings = V3.Client.Settings()
        settings.callTimeout = client.queryTimeout
        // The v2 root may compact too, and sends its password instead of a token.
        let v3: V3.Client = V3.Client(
            endpoints: [endpoint], http: client.v3.http, settings: settings, token: client.authorization)
        do { _ = try await v3.call(.compact, .with { $0.revision = revision }) } catch {
            // Another client may have been faster.
            let report: Inspect.ForgetReport? = try? await client.call(
                Inspect.forgetPath, Inspect.Request(), at: endpoint)
            guard report?.status.compactedRevision ?? 0 < revision else { return }
            throw CommandError(
                v3:
                    "cannot compact: \(error). Nothing was erased. Run `etclitectl compaction \(revision)` at a gRPC port, "
                    + "and then this command again")
        }
    }

    private static func position(at moment: Moment, in history: HistoryClient) async throws -> HistoryPosition {
        // The present needs no history, which may be turned off.
        if moment == .latest { return history.now }
        var windows: [RetainedWindow] = []
        await history.askAllMembers()
        if history.members.contains(where: \.status.isRecording) {
            do { return try await history.position(at: moment) } catch HistoryError.notRetained(let kept) {
                windows = kept
            }
        }
        let choice = windows.isEmpty ? "" : "name one within \(windows.text), or "
        throw CommandError(
            v3: "no member has the history of that point in time, so nothing was erased; \(choice)use --before now")
    }

    /// Returns the statuses by member ID and, if one is missing, the errors.
    private func askMembers(timeout: Duration? = nil) async -> (statuses: [UInt64: ForgetStatus], problems: [String]) {
        let results: [Result<Inspect.ForgetReport, _>] = await client.callAll(
            Inspect.forgetPath, Inspect.Request(), at: endpoints, timeout: timeout)
        var statuses = [UInt64: ForgetStatus]()
        var problems = [String]()
        for (endpoint, result) in zip(endpoints, results) {
            switch result {
            case .success(let report) where report.origin.cluster == origin.cluster:
                statuses[report.origin.member] = report.status
            case .success: problems.append("\(endpoint.text) belongs to another cluster")
            case .failure(let error):
                problems.append((error.reason == .denied ? "\(endpoint.text): " : "") + error.message)
            }
        }
        return (statuses, members.contains { statuses[$0] == nil } ? problems : [])
    }

    private func printProblems(_ problems: [String]) {
        for problem in problems { console.errorLine("Warning: " + SafeText.printable(problem)) }
    }

    private func printItem(_ text: String, of member: UInt64) {
        console.line("  member \(String(member, radix: 16)): \(SafeText.printable(text))")
    }

    private func printPreview(_ position: HistoryPosition, _ statuses: [UInt64: ForgetStatus], compacts: Bool) {
        console.line("Every member will erase:")
        if compacts {
            console.line(
                "  the v3 revisions before \(position.revision), by a compaction, so that older watches must list again"
            )
        }
        if statuses.values.contains(where: { $0.oldestEvent > 0 }) {
            console.line("  all v2 events that it keeps, so that watches with an old waitIndex must read again")
        }
        console.line("  the changes up to \(position.text), and the later ones that share a file with them")
        console.line("  all its base snapshots, so that only an archive or a backup can restore an earlier state")
        console.line("  all files that it has set aside, whatever their age")
        for member in members { for path in statuses[member]?.setAside ?? [] { printItem(path, of: member) } }
        console.line("Old values will remain in:")
        console.line("  the keys that had them at that point in time, and the history of each such key's next change")
        console.line("  every backup and saved snapshot, and the disks of removed members")
        for member in members {
            for copy in statuses[member]?.copies ?? ["no response, so its archive is unknown"] {
                printItem(copy, of: member)
            }
        }
    }

    /// Waits for the members that respond, and prints each change in their progress.
    private func wait(for entry: UInt64, atMost limit: Duration, earlierProblems: [String]) async throws {
        let deadline = ContinuousClock.now + limit
        console.line("The cluster has accepted the command:")
        var printed: [UInt64: String] = [:]
        // A member that erases may be slow to respond. It gets all the remaining time, unless one is known to be
        // silent.
        func timeout(after problems: [String]) -> Duration {
            let remaining = max(ContinuousClock.now.duration(to: deadline), Self.responseTimes.lowerBound)
            return min(remaining, client.queryTimeout, problems.isEmpty ? remaining : Self.responseTimes.upperBound)
        }
        var (latest, problems) = await askMembers(timeout: timeout(after: earlierProblems))
        while true {
            for member in members {
                let text = latest[member].map { $0.finished >= entry ? "done" : $0.activity } ?? "no response"
                if printed.updateValue(text, forKey: member) != text { printItem(text, of: member) }
            }
            guard latest.values.contains(where: { $0.finished < entry }), ContinuousClock.now < deadline else { break }
            try await Task.sleep(for: .milliseconds(500))
            (latest, problems) = await askMembers(timeout: timeout(after: problems))
        }
        printProblems(problems)
        guard members.allSatisfy({ latest[$0]?.finished ?? 0 >= entry }) else {
            throw CommandError(
                v3: "not every member has finished. Each continues by itself, also after a restart; "
                    + "look for \"forgot the history\" in its log")
        }
    }
}
