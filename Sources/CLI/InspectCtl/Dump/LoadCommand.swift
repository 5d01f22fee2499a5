import Ctl
import GoCompat
import History
import OperatorText
import Presentation
import Recovery

/// `etclitectl load`: checks a dump, shows a preview, asks, and writes with the guarded writes of `revert`.
final class LoadCommand {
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
            Flag("dry-run", kind: .bool, usage: "show the preview, and write nothing"),
            Flag("yes", "y", kind: .bool, usage: "do not ask"),
            Flag("v2", kind: .bool, usage: "write v2 keys (the default for a dump of v2 keys)"),
            InspectCommands.v3Flag, InspectCommands.progressFlag,
        ], action: .v3(run))

    private let invocation: V3.Invocation
    private let file: DumpFile
    private let cluster: TargetCluster
    /// Nil for v3.
    private let nodes: V2Nodes?
    /// Nil without `--force` or `--force-until`.
    private let lastOverwritable: Int64?

    private var console: Console { invocation.console }
    private var flags: ParsedFlags { invocation.flags }

    @Sendable private static func run(_ invocation: V3.Invocation) async throws {
        let command: LoadCommand = try await LoadCommand(invocation)
        switch command.file.space {
        case .v2: try await command.run(V2RevertWriter(command.cluster.connection, console: invocation.console) { 0 })
        case .v3: try await command.run(V3RevertWriter(command.cluster))
        }
    }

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
            flags.arguments[0], space: KeySpace.allCases.first { flags.bool($0.name) },
            move: DumpFile.Move(
                prefix: flags.string("prefix"),
                destination: flags.given.contains("dest-prefix") ? flags.string("dest-prefix") : nil))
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

    private func run(_ writer: some RevertWriter) async throws {
        let isJSON: Bool = try invocation.printsJSON()
        if isJSON, flags.bool("dry-run") { return try await makeReport(.json).printObject(head, preview) }
        let preview: RevertReport = try await printPreview(toStandardError: isJSON)
        if flags.bool("dry-run") { return }
        if preview[.planned] > 0 {
            guard flags.bool("yes") || console.confirms("Load?") else {
                throw CommandError(lines: "\nNothing was written. To load, answer y or add --yes.")
            }
            console.errorLine("If this is interrupted, finish it with the same credentials and: \(resumeCommand)")
        } else if !isJSON {
            return try requireComplete(preview)
        }
        var writer = writer
        let report: RevertReport = makeReport(isJSON ? .json : .result, stage: "loading keys")
        do {
            if isJSON {
                try await report.printObject(head) { try await write(with: &writer, report: $0) }
            } else {
                try await write(with: &writer, report: report)
                console.line("Done: \(report.summary).")
                if file.space == .v3, let text = RevertReport.text(ofRevisions: writer.revisions) { console.line(text) }
            }
        } catch { throw report.interruption(by: error, resumeCommand: resumeCommand) }
        try requireComplete(report)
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
    private func preview(_ report: RevertReport) async throws {
        var planner: LoadPlanner = LoadPlanner(
            file.space, lastOverwritable: lastOverwritable ?? 0, dropsExpiry: flags.bool("without-expiry"),
            isBelowTTL: file.isBelowTTL)
        try await visitPages { entries in
            let keys: [[UInt8]] = entries.map(\.key)
            let states: [[UInt8]: KeyState] =
                if let nodes { try await nodes.states(of: keys) } else { try await cluster.states(ofSorted: keys) }
            for entry in entries {
                let step: RevertStep
                do throws(LoadPlanner.BelowFile) {
                    step = try planner.step(for: entry, current: states[entry.key])
                } catch {
                    throw file.invalid(
                        error.line, "its key lies below that of line \(error.parentLine), which is no directory")
                }
                if step.status != .planned || step.current != nil {
                    try file.plan.record(step.status.rawValue, current: step.current, for: entry)
                }
                report.add(step)
            }
            return states.values.reduce(0) { $0 + $1.value.count }
        }
    }

    /// Each write is guarded by what the preview saw, so a key that has changed since is at most a conflict.
    private func write(with writer: inout some RevertWriter, report: RevertReport) async throws {
        try await visitPages { entries in
            for entry in entries {
                var step: RevertStep = RevertStep(entry, current: entry.finding?.current)
                step.status = entry.finding.flatMap { RevertStep.Status(rawValue: $0.status) } ?? .planned
                step.losesExpiry = entry.expires && step.status == .planned
                guard step.status == .planned else {
                    report.add(step, isExpected: true)
                    continue
                }
                try await writer.write(step) { report.add($0) }
            }
            return 0
        }
        try await writer.finish { report.add($0) }
    }

    // MARK: Output

    private func makeReport(
        _ form: RevertReport.Form, stage: String = "comparing keys", print: ((String) -> Void)? = nil
    ) -> RevertReport {
        RevertReport(form, of: .load, stage: stage, total: UInt64(file.plan.count), print: print ?? console.out)
    }

    private func printPreview(toStandardError: Bool) async throws -> RevertReport {
        let print: @Sendable (String) -> Void = toStandardError ? console.err : console.out
        let isTerminal: Bool = toStandardError ? console.isErrorTerminal : console.isTerminal
        print(
            "Comparing the \(counted(file.plan.count, file.space.name + " key")) of \(SafeText.printable(file.name)) with \(endpoints).\n"
        )
        // With --yes, nobody waits to read a line for each key.
        let isShort: Bool = isTerminal || flags.bool("yes") && !flags.bool("dry-run")
        let report: RevertReport = makeReport(isShort ? .shortPreview : .preview, print: print)
        try await preview(report)
        for line in report.shortPreview.lines { print(line + "\n") }
        print(
            (report[.planned] == 0 ? "Nothing to write" : "Preview") + (report.summary.isEmpty ? "" : ": ")
                + report.summary + ".\n")
        if file.omitted > 0 { print("Left out: \(counted(file.omitted, "key")) outside --prefix.\n") }
        if report[.expired] > 0 {
            print(
                "Keys with a lease or TTL are meant to vanish, and may be locks. --without-expiry writes them without one.\n"
            )
        }
        return report
    }

    private var head: JSONValue { ["api": file.space.name, "dryRun": flags.bool("dry-run"), "command": resumeCommand] }

    private func requireComplete(_ report: RevertReport) throws(CommandError) {
        try report.requireNoneTooLarge(resumeCommand: resumeCommand)
        guard report[.conflict] > 0 else { return }
        let limit: String = file.space == .v2 ? "\nNot even that changes a directory, or replaces a key by one." : ""
        throw CommandError(
            v3:
                "\(counted(report[.conflict], "conflict")) left alone. To overwrite them, run: \(commandLine(["--force"]))"
                + limit)
    }

    private var endpoints: String { cluster.client.endpoints.map(\.text).joined(separator: ",") }

    /// It overwrites no key that has changed since this run began.
    private var resumeCommand: String { commandLine(lastOverwritable.map { ["--force-until", "@\($0)"] } ?? []) }

    private func commandLine(_ options: [String]) -> String {
        let path: String = flags.arguments[0]
        let prefixes: [String] = ["prefix", "dest-prefix"].filter(flags.given.contains).map {
            "--\($0)=" + KeyFormat.format(KeyFormat.parse(flags.string($0)))
        }
        let switches: [String] =
            ["v2", "without-expiry"].filter(flags.bool).map { "--" + $0 } + (path == "-" ? ["--yes"] : [])
        let operand: [String] = path.hasPrefix("-") && path != "-" ? ["--", path] : [path]
        let words: [String] = ["etclitectl", "load", "--endpoints", endpoints] + prefixes + switches
        return (words + options + operand).map(SafeText.shellQuoted).joined(separator: " ")
    }
}
