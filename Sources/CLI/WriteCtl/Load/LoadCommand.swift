import Ctl
import GoCompat
import History
import InspectCtl
import OperatorText
import Presentation
import Recovery

/// `etclitectl load`: checks a dump, and writes its keys.
final class LoadCommand: WriteJob {
    static let command: Command = Command(
        name: "load", usage: "Writes the keys of a dump to the cluster", argumentsUsage: "[options] <file>",
        description: """
            Checks the whole file, shows a preview, asks, and then writes ordinary guarded changes. The cluster may be etcd.
            The file comes from `etclitectl dump`, or from `etcliteutl dump` for a backup; - is standard input. A line needs only
            {"key":"/config/colour","value":"blue"}.

            Nothing is deleted. A key that exists with another value is a conflict, and is left alone. The exit status is then 1,
            except with --dry-run. Keys that had a lease or a TTL are skipped.
            """,
        examples: [
            "config.jsonl --endpoints staging:2379",
            "config.jsonl --prefix /config/ --dest-prefix /test/config/ --dry-run",
        ],
        flags: [
            Flag("prefix", kind: .string(), usage: "load only the keys with this prefix"),
            Flag(
                "dest-prefix", kind: .string(),
                usage: "replace --prefix by this; without --prefix, put it before each key"),
            Flag("force", kind: .bool, usage: "overwrite the keys that exist with another value"),
            Flag(
                "force-until", kind: .string(),
                usage: "like --force, but keep the keys that changed after this revision, such as @567"),
            Flag("without-expiry", kind: .bool, usage: "write the keys that had a lease or a TTL, without one"),
            OwnCommands.dryRunFlag,
            OwnCommands.yesFlag,
            Flag("v2", kind: .bool, usage: "write v2 keys (the default for a dump of v2 keys)"),
            InspectCommands.v3Flag, InspectCommands.progressFlag,
        ], action: .v3 { try await LoadCommand($0).run() })

    let invocation: V3.Invocation
    let purpose: WriteReport.Purpose = .load
    let tail: JSONValue = [:]
    private let file: DumpFile
    private let cluster: TargetCluster
    /// Nil for v3.
    private let nodes: V2Nodes?
    /// Nil without `--force` or `--force-until`.
    private let lastOverwritable: Int64?
    private var isCompared: Bool = false

    private init(_ invocation: V3.Invocation) async throws {
        let flags: ParsedFlags = invocation.flags
        try invocation.requireArguments(1, "load takes one file, or - for standard input")
        _ = try invocation.printsJSON()
        guard flags.arguments[0] != "-" || flags.bool("yes") || flags.bool("dry-run") else {
            throw CommandError(usage: "load cannot ask while it reads standard input; add --dry-run or --yes")
        }
        var forceUntil: Int64?
        switch try invocation.moment("force-until") {
        case .revision(let revision): forceUntil = revision
        case .index, .time: throw CommandError(usage: "give --force-until as a revision of the cluster, such as @567")
        case nil: break
        }
        self.invocation = invocation
        file = try DumpFile(
            flags.arguments[0], space: invocation.namedSpace,
            move: DumpFile.Move(
                prefix: flags.string("prefix"),
                destination: flags.optionalString("dest-prefix")))
        cluster = TargetCluster(try await InspectClient(invocation, usesToken: file.space == .v3))
        if file.space == .v3 { try await cluster.requireReachable() }
        nodes = file.space == .v2 ? try V2Nodes(cluster.connection, console: invocation.console) : nil
        if forceUntil == nil, flags.bool("force"),
            let first = try file.plan.entries(from: [], limit: PageLimit(items: 1)).first
        {
            forceUntil =
                if let nodes { try await nodes.index(reading: first.key) } else { try await cluster.revision() }
        }
        lastOverwritable = forceUntil
    }

    // MARK: The two passes

    /// - Parameter body: Returns the bytes that it has read for the page, by which the next one is sized.
    private func visitPages(_ body: ([LoadPlan.Entry]) async throws -> Int) async throws {
        let most: PageLimit = PageLimit()
        var items: Int = 16
        var start: [UInt8] = []
        while case let entries = try file.plan.entries(from: start, limit: PageLimit(items: items)),
            let last = entries.last
        {
            let bytes: Int = try await body(entries)
            items = min(4 * entries.count, entries.count * most.bytes / max(bytes, 1), most.items)
            start = last.key + [0]
        }
    }

    /// Compares the file with the cluster. The plan records each key that is not simply to be created.
    func preview(_ report: WriteReport) async throws {
        guard !exchange(&isCompared, with: true) else { return try await visitSteps { report.add($0) } }
        var planner: LoadPlanner = LoadPlanner(
            file.space, lastOverwritable: lastOverwritable ?? 0, dropsExpiry: flags.bool("without-expiry"),
            isBelowTTL: file.isBelowTTL)
        try await visitPages { entries in
            for entry in entries where nodes != nil { try await requireAccepted(entry) }
            let keys: [[UInt8]] = entries.map(\.key)
            let states: [[UInt8]: KeyState] =
                if let nodes { try await nodes.states(of: keys) } else { try await cluster.states(ofSorted: keys) }
            for entry in entries {
                let step: WriteStep
                do throws(LoadPlanner.BelowFile) {
                    step = try planner.step(for: entry, current: states[entry.key])
                } catch {
                    throw file.invalid(
                        error.line, "its key lies below that of line \(error.parentLine), which is no directory")
                }
                if step.status != .planned || step.current != nil {
                    try file.plan.record(step.status, current: step.current, for: entry)
                }
                report.add(step)
            }
            return states.values.reduce(0) { $0 + $1.value.count }
        }
    }

    /// Has the server judge a v2 key or value that may be beyond its limits, so that the load does not stop halfway.
    private func requireAccepted(_ entry: LoadPlan.Entry) async throws {
        do {
            // A key may have 256 levels.
            if entry.key.count > 512 { _ = try await nodes?.api.get(entry.key) }
            // The default limit of a form, in which a byte takes up to three.
            guard entry.value.count > (10 << 20) / 3 - 10, !flags.bool("dry-run") else { return }
            let failing: ClusterRequest = ClusterRequest(
                "PUT", key: entry.key, query: ["prevIndex": "\(Int64.max)"], form: ["value": entry.value])
            if let response = try await nodes?.api.response(to: failing) { _ = try V2Client.result(of: response) }
        } catch let error as UnexpectedResponse {
            throw file.invalid(entry.line, "the server rejects its key or its value: \(error)")
        }
    }

    /// Visits what the preview has found.
    private func visitSteps(_ body: (WriteStep) async throws -> Void) async throws {
        try await visitPages { entries in
            for entry in entries {
                var step: WriteStep = WriteStep(entry, current: entry.finding?.current)
                step.status = entry.finding?.status ?? .planned
                step.losesExpiry = entry.expires && step.status == .planned
                try await body(step)
            }
            return 0
        }
    }

    func prepare(count: UInt64?) {}

    func write(_ report: WriteReport) async throws -> [Int64] {
        let writer: any GuardedWriter =
            if let nodes { V2Writer(nodes.api) } else { V3Writer(cluster) }
        try await visitSteps { try await writer.add($0, to: report) }
        try await writer.finish { report.add($0) }
        return writer.revisions
    }

    func cleanUp(after report: WriteReport) {}
    func requireComplete(_ report: WriteReport) {}

    // MARK: Output

    var count: UInt64? { UInt64(file.plan.count) }
    var head: JSONValue { ["api": file.space.name] }

    var heading: String {
        "Comparing the \(counted(file.plan.count, file.space.name + " key")) of \(SafeText.printable(file.name)) with \(cluster.connection.endpointList)."
    }

    func notes(on preview: WriteReport) -> [String] {
        let expiring: String =
            "Keys with a lease or TTL are meant to vanish, and may be locks. --without-expiry writes them without one."
        return (file.omitted > 0 ? ["Left out: \(counted(file.omitted, "key")) outside --prefix."] : [])
            + (preview[.expired] > 0 ? [expiring] : [])
    }

    func conclusion(of report: WriteReport, revisions: [Int64]) -> [String] {
        ["Done: \(report.summary)."] + WriteReport.lines(ofRevisions: file.space == .v3 ? revisions : [])
    }

    var conflictAdvice: String {
        "To overwrite such keys, run: \(commandLine(["--force"]))"
            + (file.space == .v2 ? "\nNot even that changes a directory, or replaces a key by one." : "")
    }

    var resumeCommand: String { commandLine(lastOverwritable.map { ["--force-until", "@\($0)"] } ?? []) }

    private func commandLine(_ options: [String]) -> String {
        let path: String = flags.arguments[0]
        let prefixes: [String] = ["prefix", "dest-prefix"].filter(flags.given.contains).map {
            "--\($0)=" + KeyFormat.format(KeyFormat.parse(flags.string($0)))
        }
        let switches: [String] = invocation.given("v2", "without-expiry") + (path == "-" ? ["--yes"] : [])
        let operand: [String] = path.hasPrefix("-") && path != "-" ? ["--", path] : [path]
        return
            (["etclitectl", "load", "--endpoints", cluster.connection.endpointList] + prefixes + switches + options
            + operand).commandText
    }
}
