import ArgumentParser
import GoCompat
import History
import OperatorText
import Presentation
import Recovery

struct LogCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "log", abstract: "List the log entries and their outcomes: who changed which key, and when.",
        discussion: """
            Prints one entry per line: index, term, time, client, kind, operation, key and value. After "=>" follows the outcome, if \
            it is not simply the request: a failure, or the keys that a transaction, a wider deletion or an expiry changed. \
            The listing reaches as far back as the history. With -w json, prints one object per line.
            """
    ).withExamples("/var/lib/etclite --since '10m ago' --by alice", "/var/lib/etclite --from @100 --to @200")

    @Argument(help: "A data directory or an archive.")
    var source: String

    @Option(help: ArgumentHelp("The timeline to list, if the archive has several.", valueName: "id"))
    var timeline: String?

    @Option(help: Moment.help("The first entry to show"), transform: Moment.option)
    var from: Moment?

    @Option(name: [.long, .customLong("until")], help: Moment.help("The last entry to show"), transform: Moment.option)
    var to: Moment?

    @Option(
        help: ArgumentHelp(
            "Show only entries that changed v2 or v3 keys with this prefix, or tried to.", valueName: "prefix"))
    var key: String?

    @Option(
        help: Moment.help("Show the entries after this index or revision, or from this time on"),
        transform: Moment.option)
    var since: Moment?

    @Option(help: ArgumentHelp("Show only the requests of this user.", valueName: "name"))
    var by: String?

    @OptionGroup var revisions: RevisionOptions

    @OptionGroup var common: CommonOptions

    func run() throws {
        var listing = LogListing(pathPrefix: key.map(KeyFormat.parse), user: by.map { Array($0.utf8) })
        listing.timeline = timeline
        if let from { try start(&listing, at: from, skipping: 0) }
        if let since { try start(&listing, at: since, skipping: 1) }
        if let to, to != .latest { listing.to = try index(at: to) }
        let onNotice = { (text: String) in Output.note(SafeText.escaped(text.utf8)) }
        var needsHeader = !common.json
        try listing.visit(source, progress: common.progressReporter(), onNotice: onNotice) { line in
            if needsHeader { Output.print(Self.aligned(Self.fixedColumns.map(\.title)) + " REQUEST") }
            needsHeader = false
            Output.print(common.json ? line.json.line : format(line))
            return true
        }
    }

    /// Leaves out the entries before `moment`.
    ///
    /// - Parameter skipping: 1 also leaves out the entry that an index or a revision names.
    private func start(_ listing: inout LogListing, at moment: Moment, skipping: Int128) throws {
        if case .time(let time) = moment {
            listing.since = max(listing.since ?? .min, time)
        } else {
            let first = UInt64(clamping: Int128(try index(at: moment)) + skipping)
            listing.from = max(listing.from ?? 0, first)
        }
    }

    private func index(at moment: Moment) throws -> UInt64 {
        // An index needs no history, so it also works in a corrupt directory.
        if case .index(let index) = moment { return index }
        let view = try StoreView(
            source, timeline: timeline, scope: .changes(from: nil, to: nil), progress: common.progressReporter())
        do { return try view.index(at: moment, in: revisions.space) } catch {
            // Only the end of the listing comes here as a time.
            guard let latest = error.ambiguousIndexes.last else { throw error }
            Output.note(UnclearTime.widenedListingNote(index: latest, isStart: false))
            return latest
        }
    }

    /// The widths suit most entries, which are printed before the widest is known.
    private static let fixedColumns: [(title: String, width: Int)] = [
        ("INDEX", 7), ("TERM", 4), ("TIME", 30), ("CLIENT", 21), ("KIND", 10),
    ]

    private static func aligned(_ cells: [String]) -> String {
        zip(cells, fixedColumns).map { ColumnLayout.padded($0, to: $1.width) }.joined(separator: " ")
    }

    private func format(_ line: LogListing.Line) -> String {
        let payload = line.entry.payload
        let time = payload.time == 0 ? "-" : TimeText.exact(payload.time)
        let client = payload.client.isEmpty ? "-" : SafeText.escaped(payload.client)
        var columns = [Self.aligned(["\(line.entry.index)", "\(line.entry.term)", time, client, line.kindName])]
        columns.append(line.operationName.isEmpty ? "-" : line.operationName)
        if !payload.path.isEmpty || line.command != nil {
            columns.append(payload.path.isEmpty ? "/" : KeyFormat.format(payload.path))
        }
        if line.command?.isDirectory == true { columns.append("(directory)") }
        // A transaction's entry shows one of its values, which it need not have written.
        if !payload.value.isEmpty, !line.isTransaction || line.outcome == nil {
            columns.append(
                line.hasKeyValue ? format(value: line.value, of: payload.path) : SafeText.escaped(line.value))
        }
        return (columns + [outcome(of: line)].compactMap { $0 }).joined(separator: " ")
    }

    private func format(value: [UInt8], of key: [UInt8]) -> String {
        let display = ValueDisplay(value, of: key)
        return display.format == .text && display.inline != nil ? SafeText.escaped(value) : display.summary
    }

    private static let maxChangesShown = 20

    /// Nil if the entry did what its request says.
    private func outcome(of line: LogListing.Line) -> String? {
        guard line.isKnownCommitted else { return "(not known to be committed)" }
        let first = line.changes.first
        let count = line.changes.count
        var changes = first.prefix(Self.maxChangesShown).map { change in
            let value = change.after.map { $0.isDirectory ? "(directory)" : format(value: $0.value, of: change.key) }
            return [change.action.name, KeyFormat.format(change.key), value ?? ""].filter { !$0.isEmpty }.joined(
                separator: " ")
        }
        if count > changes.count { changes.append("and \(count - changes.count) more") }
        let list = changes.joined(separator: ", ")
        switch line.outcome {
        case nil: return line.kind == .empty ? nil : "(no recorded outcome)"
        case .denied: return "=> failed: permission denied"
        case .rejected: return "=> failed: rejected"
        case .comparisonFailed: return "=> failed: comparison" + (count == 0 ? "" : "; else: " + list)
        case .applied:
            if count == 0 { return line.isKeyRequest ? "=> no change" : nil }
            let payload = line.entry.payload
            let isAsRequested =
                count == 1 && first[0].key == payload.path && (first[0].after?.value ?? []) == payload.value
            return isAsRequested && !line.isTransaction ? nil : "=> " + list
        }
    }
}

extension LogListing.Line {
    private var outcomeName: String {
        switch outcome {
        case .applied: "applied"
        case .comparisonFailed: "comparisonFailed"
        case .rejected: "rejected"
        case .denied: "denied"
        case nil: isKnownCommitted ? "unknown" : "notApplied"
        }
    }

    fileprivate var json: JSONValue {
        let payload = entry.payload
        var json: JSONValue = [
            "index": entry.index.value, "term": entry.term.value, "time": TimeText.json(payload.time),
            "user": user.map(JSONBytes.init), "client": JSONValue.string(address),
            "request": payload.request, "kind": kindName, "operation": operationName,
            "knownCommitted": isKnownCommitted, "outcome": outcomeName, "key": JSONBytes(payload.path),
        ]
        json = json.adding(.contents(value, of: payload.path))
        if let command {
            let expiration = command.expiration.flatMap { TimeText.json($0 &- command.ttlClockOffset) }
            json = json.adding([
                "dir": command.isDirectory, "recursive": command.isRecursive, "refresh": command.isRefresh,
                "expiration": expiration, "prevValue": command.previousValue.map(JSONBytes.init),
                "prevIndex": command.previousIndex == 0 ? nil : command.previousIndex,
            ])
        }
        guard let outcome else { return json }
        return json.adding([
            "failed": outcome != .applied, "changeCount": changes.count, "changes": changes.first.map(\.json),
        ])
    }
}
