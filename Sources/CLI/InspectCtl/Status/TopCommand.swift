import Ctl
import GoCompat
import History
import InspectProto
import Presentation
import ProcessSupport
import Recovery

/// `etclitectl top`. See "Space and load" in docs/history.md.
enum TopCommand {
    @Sendable static func run(_ invocation: V3.Invocation) async throws {
        let limit = try invocation.positive("limit")
        let isJSON = try invocation.printsJSON()
        let milliseconds = Int(invocation.flags.duration("duration") / 1_000_000)
        guard (1...Inspect.maxSampleMilliseconds).contains(milliseconds), invocation.arguments.isEmpty else {
            throw CommandError(usage: "top takes no argument, and a --duration from 1ms to 10m")
        }
        ProgressPrinter.report("counting requests")
        let samples = try await sample(invocation, milliseconds: milliseconds)
        let space: KeySpace? = invocation.namedSpace
        func busiest(_ rows: [Inspect.Traffic.Row]) -> TrafficTable {
            let wanted = rows.filter { space == nil || $0.name.api == space?.rawValue }
            return TrafficTable(rows: Inspect.Traffic.busiest(limit, of: wanted), milliseconds: milliseconds)
        }
        let prefixes = busiest(samples.flatMap(\.prefixes))
        let clients = busiest(samples.flatMap(\.clients))
        guard isJSON else {
            let scope = "in \(Double(milliseconds) / 1000) s on \(counted(samples.count, "member"))"
            guard !clients.rows.isEmpty else { return invocation.console.line("No key requests \(scope).") }
            return invocation.console.line(
                "Key requests \(scope):\n\n\(prefixes.text("PREFIX"))\n\n\(clients.text("CLIENT"))")
        }
        let json: JSONValue = [
            "milliseconds": milliseconds, "members": samples.count, "prefixes": prefixes.json("prefix"),
            "clients": clients.json("client"),
        ]
        invocation.console.line(json.line)
    }

    /// One sample from each member that can be reached, all taken at the same time.
    private static func sample(_ invocation: V3.Invocation, milliseconds: Int) async throws -> [Inspect.Traffic] {
        var request = Inspect.Request()
        request.depth = try invocation.positive("depth")
        let client = try await InspectClient(invocation, usesToken: false)
        // A sample of no length lists the members.
        let (first, endpoint): (Inspect.Traffic, _) = try await client.callAny(Inspect.trafficPath, request)
        request.milliseconds = milliseconds
        let results: [Result<Inspect.Traffic, _>] = await client.callAll(
            Inspect.trafficPath, request, at: [endpoint] + client.otherEndpoints(than: endpoint, first.origin),
            timeout: .milliseconds(milliseconds) + client.v3.callTimeout)
        var samples = [UInt64: Inspect.Traffic]()
        var problems = [String]()
        for result in results {
            switch result {
            case .success(let sample):
                if sample.origin.cluster == first.origin.cluster { samples[sample.origin.member] = sample }
            case .failure(let failure): problems.append(failure.message)
            }
        }
        guard !samples.isEmpty else { throw CommandError(v3: problems.joined(separator: "\n")) }
        let missing = ([first.origin.member] + first.origin.peers.map(\.member)).filter { samples[$0] == nil }
        if !missing.isEmpty {
            let members = missing.map {
                "the requests of member \(GoFormat.hex($0)) are missing; add its address to --endpoints"
            }
            for line in problems + members { invocation.console.errorLine("Warning: " + line) }
        }
        return Array(samples.values)
    }

}

/// The prefixes or the clients of `top`.
private struct TrafficTable {
    let rows: [Inspect.Traffic.Row]
    let milliseconds: Int

    func text(_ heading: String) -> String {
        let lines = rows.map { row in
            let counts = row.counts
            let tenths = Int128(row.counts.requests) * 10_000 / Int128(milliseconds)
            return [
                "\(tenths / 10).\(tenths % 10)", "\(counts.reads)", "\(counts.writes)",
                GoFormat.size(counts.writtenBytes),
                "v\(row.name.api)", row.name.text.map { KeyFormat.format(Array($0)) } ?? "(other)",
            ]
        }
        return ColumnLayout.text(
            [["PER SECOND", "READS", "WRITES", "WRITTEN", "API", heading]] + lines, isRightAligned: true)
    }

    func json(_ field: String) -> [JSONValue] {
        rows.map { row in
            [
                field: row.name.text.map { JSONBytes(Array($0)) }, "other": row.name.text == nil ? true : nil,
                "api": "v\(row.name.api)", "reads": row.counts.reads, "writes": row.counts.writes,
                "writtenBytes": row.counts.writtenBytes,
            ]
        }
    }
}
