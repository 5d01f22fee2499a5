import Ctl
import GoCompat
import OperatorText
import Presentation

/// `etclitectl status`. See "Status" in docs/monitoring.md.
enum StatusCommand {
    static let command = Command(
        name: "status", usage: "Says whether the cluster is healthy, and what a loss of all disks would cost",
        argumentsUsage: "[options]",
        description: """
            Prints a verdict, the members, each problem with its runbook, and the state of the continuous backup.
            One endpoint is enough. It answers within --command-timeout, also without a quorum, and says what it could not see.
            """,
        examples: ["--check", "--consistency s -w json"],
        flags: [
            Flag("check", kind: .bool, usage: "exit with 1 unless the verdict is Healthy"),
            Flag("history", kind: .bool, usage: "also show how far back the history of each member reaches"),
            Flag("v2", kind: .bool, usage: "authenticate as a user of the v2 API"), InspectCommands.v3Flag,
            InspectCommands.consistency, InspectCommands.progressFlag,
        ], usesKubeadm: true, action: .v3(run))

    private static let retryDelay = Duration.milliseconds(300)

    private static func examine(_ client: V3.Client, _ authorization: String?, round: Duration) async -> ClusterHealth {
        let survey = await ClusterSurvey(client, authorization: authorization, roundTimeout: round)
        var health = ClusterHealth(members: survey.members, answers: survey.answers)
        if let failure = survey.listFailure { health.unseen.append("the list of members (\(failure))") }
        return health
    }

    @Sendable private static func run(_ invocation: V3.Invocation) async throws {
        let isJSON = try invocation.printsJSON()
        let client = try await invocation.unauthenticatedClient()
        let user = try invocation.credentials()
        // The survey takes two rounds, and the history is read meanwhile. The rest is for starting and printing.
        let round = invocation.options.commandTimeout / 5 * 2
        let reading = Task { try await HistorySummary.read(invocation, client, as: user, round: round) }
        let authorization = user.map(InspectClient.basicAuthorization) ?? client.token
        let lastStart = ContinuousClock.now + round
        var health = await examine(client, authorization, round: round)
        // Otherwise a check that directly follows an installation would fail.
        while health.awaitsListing || health.awaitsCheck || health.awaitsFirstUpload && !health.isNew,
            ContinuousClock.now + retryDelay < lastStart
        {
            try await Task.sleep(for: retryDelay)
            health = await examine(client, authorization, round: round / 2)
        }
        let isCheck = invocation.flags.bool("check")
        var history: HistorySummary?
        var failure: (any Error)?
        do { history = try await reading.value } catch let timeout as HistorySummary.Timeout {
            // A member that serves may be busy recording a large write. That matters only if the history was asked for.
            let isWanted: Bool = invocation.flags.bool("history") || isJSON && !isCheck
            if isWanted || health.serving.isEmpty { failure = timeout.error }
        } catch { failure = error }
        if failure != nil { health.unseen.append("the history; the error says why") }
        for problem in history?.problems ?? [] { health.add(problem) }
        if isJSON {
            invocation.console.line((history?.json ?? [:]).adding(["health": health.json]).line)
        } else {
            invocation.console.line(health.text)
            if let history, invocation.flags.bool("history") { invocation.console.line("\n" + history.text) }
        }
        for warning in history?.warnings ?? [] {
            invocation.console.errorLine("Warning: " + SafeText.printable(warning))
        }

        if isCheck, let failure = failure as? CommandError {
            throw CommandError(lines: String(failure.text.dropLast()))
        }
        if let failure { throw failure }
        if isCheck, health.verdict != .healthy {
            throw CommandError(v3: "the verdict is not Healthy; follow the advice above")
        }
    }
}
