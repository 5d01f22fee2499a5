import Ctl
import GoCompat
import History
import InspectProto
import OperatorText
import Presentation

/// How far back the history of a cluster and of each member reaches.
struct HistorySummary: Sendable {
    private let now: HistoryPosition
    private let windows: [RetainedWindow]
    private let members: [HistoryClient.Member]
    /// The reasons why members or parts of their history are missing.
    let warnings: [String]

    /// The history has not answered in time, as while a member records a large deletion.
    struct Timeout: Error {
        let error: CommandError
    }

    /// Ends within two rounds, of which a member that does not answer costs one.
    static func read(_ invocation: V3.Invocation, _ client: V3.Client, as user: V3.Credentials?, round: Duration)
        async throws -> HistorySummary
    {
        let deadline = ContinuousClock.now + round * 2
        let usesToken = invocation.keySpace == .v3
        let advice = "within \(GoFormat.duration(round * 2)); follow the advice above, or raise --command-timeout"
        let noLogin = CommandError(v3: "no login was possible \(advice)", status: CommandError.badConnection)
        let v3 = try await run(until: deadline, orThrow: noLogin) {
            try await client.authenticated(as: usesToken ? user : nil)
        }
        let noHistory = CommandError(v3: "the history could not be read \(advice). --consistency s needs no quorum")
        return try await run(until: deadline, orThrow: Timeout(error: noHistory)) {
            var connection = try InspectClient(invocation, v3, basicUser: usesToken ? nil : user, usesToken: usesToken)
            connection.memberTimeout = round
            let history = try await HistoryClient(connection, space: invocation.keySpace, console: invocation.console)
            await history.askAllMembers(timeout: min(round, (deadline - .now) * 0.9))
            return HistorySummary(
                now: history.now, windows: history.windows, members: history.members, warnings: history.problems)
        }
    }

    private static func run<Value: Sendable>(
        until deadline: ContinuousClock.Instant, orThrow late: any Error,
        _ body: @escaping @Sendable () async throws -> Value
    ) async throws -> Value {
        // A task group would wait for `body`, and a connection attempt does not end when it is cancelled.
        let (results, sink) = AsyncThrowingStream.makeStream(of: Value.self)
        let work = Task { do { _ = sink.yield(try await body()) } catch { sink.finish(throwing: error) } }
        let timer = Task {
            try? await Task.sleep(until: deadline)
            sink.finish()
        }
        defer {
            work.cancel()
            timer.cancel()
        }
        for try await value in results { return value }
        throw late
    }

    var problems: [Problem] {
        members.filter { !$0.status.problems.isEmpty }.map {
            Problem(.corruptionFound, "the member at \($0.endpoint.text) cannot read a part of its history")
        }
    }

    var text: String {
        var lines = ["current: \(now.text)", "history: \(windows.text)"]
        for member in members {
            let windows = member.status.isRecording ? member.windows.text : "turned off"
            lines.append("  member \(GoFormat.hex(member.status.origin.member)) at \(member.endpoint.text): \(windows)")
            lines += Self.shortages(member.status).map { "    " + $0 }
        }
        return SafeText.printable(lines.joined(separator: "\n"))
    }

    private static func shortages(_ status: Inspect.Status) -> [String] {
        var texts: [String] = []
        if status.isLimitedBySize {
            texts.append("the size limit of \(status.allowedBytes) bytes, not the retention, bounds the history")
        }
        if status.bytesNeededForBase > 0 {
            texts.append("no base snapshot fits, which needs a size limit of \(status.bytesNeededForBase) bytes")
        }
        return texts.map { $0 + "; raise --history-max-bytes, or free disk space if the flag is higher already" }
    }

    var json: JSONValue {
        let members: [JSONValue] = members.map { member in
            [
                "id": GoFormat.hex(member.status.origin.member), "endpoint": member.endpoint.text,
                "recording": member.status.isRecording, "windows": member.windows,
                "allowedBytes": member.status.allowedBytes,
                "limitedBySize": member.status.isLimitedBySize, "baseNeededBytes": member.status.bytesNeededForBase,
            ]
        }
        return ["current": now, "windows": windows, "members": members]
    }
}
