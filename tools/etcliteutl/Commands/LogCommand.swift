import ArgumentParser
import FoundationEssentials
import GoCompat
import OperatorText
import Presentation
import Recovery
import V2Store

struct LogCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "log", abstract: "List the log entries and their outcomes: who changed which key, and when.",
        discussion: """
            Prints one entry per line: index, term, time, client, operation, key and value. After "=>" follows the outcome, if \
            it is not simply the request: a failure, or the keys that a transaction, a wider deletion or an expiry changed. \
            The listing reaches as far back as the history. With --json, prints one object per line.
            """)

    @Argument(help: ArgumentHelp("The data directory or archive.", valueName: "dir"))
    var directory: String

    @Option(help: "The timeline to list, if the archive has several.")
    var timeline: String?

    @OptionGroup var common: CommonOptions

    @Option(help: "The first log index to show.")
    var from: UInt64?

    @Option(help: "The last log index to show.")
    var to: UInt64?

    @Option(help: "Show only entries that changed v2 or v3 keys with this prefix, or tried to.")
    var key: String?

    @Option(
        help:
            "Show only entries at or after this time (2026-11-21T11:22:33Z, 2026-11-21) or within this duration before now (90s, 2h30m, 3d, '1h ago')."
    )
    var since: String?

    @Option(help: "Show only requests made by this user.")
    var user: String?

    func run() throws {
        var listing = LogListing(
            from: from, to: to, pathPrefix: key.map(KeyFormat.parse), user: user.map { Array($0.utf8) })
        listing.timeline = timeline
        if let since {
            let now = Int64(Date().timeIntervalSince1970) * 1_000_000_000
            guard let time = TimestampFormat.parse(since, now: now) else {
                throw ValidationError("--since \(since): expected a time (2026-11-21T11:22:33Z) or an age ('15m ago')")
            }
            listing.since = time
        }
        let onNotice = { (text: String) in Output.standardError("note: " + SafeText.escaped(text.utf8)) }
        try listing.visit(directory, progress: common.progressReporter(), onNotice: onNotice) { line in
            guard common.json else {
                Output.print(format(line))
                return true
            }
            let changes = line.outcome == nil ? nil : JSONValue.array(line.changes.first.map(\.json))
            Output.print(json: EntryJSON(line), adding: [("changes", changes)])
            return true
        }
    }

    private func format(_ line: LogListing.Line) -> String {
        let payload = line.entry.payload
        let time = payload.time == 0 ? "-" : TimestampFormat.format(payload.time)
        let client = payload.client.isEmpty ? "-" : Output.escaped(payload.client)
        var columns = ["\(line.entry.index)", "\(line.entry.term)", time, client]
        columns.append(line.operation.isEmpty ? line.kind : line.operation)
        if !payload.path.isEmpty || line.command != nil { columns.append(Output.escaped(TreePath(clean: payload.path))) }
        if line.command?.isDirectory == true { columns.append("(directory)") }
        // A transaction's entry shows one of its values, which it need not have written.
        if !payload.value.isEmpty, line.operation != "txn" || line.outcome == nil {
            columns.append(line.hasKeyValue ? format(value: line.value) : Output.escaped(line.value))
        }
        return (columns + [outcome(of: line)].compactMap { $0 }).joined(separator: " ")
    }

    private func format(value: [UInt8]) -> String {
        let display = ValueDisplay(value)
        return display.format == .text && display.inline != nil ? Output.escaped(value) : display.summary
    }

    private static let maxChangesShown = 20

    /// Nil if the entry did what its request says.
    private func outcome(of line: LogListing.Line) -> String? {
        guard line.isKnownCommitted else { return "(not known to be committed)" }
        let (first, count) = (line.changes.first, line.changes.count)
        var changes = first.prefix(Self.maxChangesShown).map { change in
            let value = change.after.map { $0.isDirectory ? "(directory)" : format(value: $0.value) }
            return [change.action.name, KeyFormat.format(change.key), value ?? ""].filter { !$0.isEmpty }.joined(separator: " ")
        }
        if count > changes.count { changes.append("and \(count - changes.count) more") }
        let list = changes.joined(separator: ", ")
        switch line.outcome {
        case nil: return line.kind == "empty" ? nil : "(no recorded outcome)"
        case .denied: return "=> failed: permission denied"
        case .rejected: return "=> failed: rejected"
        case .comparisonFailed: return "=> failed: comparison" + (count == 0 ? "" : "; else: " + list)
        case .applied:
            if count == 0 { return line.isKeyRequest ? "=> no change" : nil }
            let payload = line.entry.payload
            let isAsRequested = count == 1 && first[0].key == payload.path && (first[0].after?.value ?? []) == payload.value
            return isAsRequested && line.operation != "txn" ? nil : "=> " + list
        }
    }
}

private struct EntryJSON: Encodable {
    let index, term: UInt64
    let kind, operation, path, client: String
    let pathBase64, value, valueBase64: String?
    let hidden: Bool?
    let time: String?
    let request: UInt64
    let knownCommitted: Bool
    let outcome: String
    let failed: Bool?
    let changeCount: Int?
    let dir, recursive, refresh: Bool?
    let expiration, prevValue: String?
    let prevIndex: UInt64?

    init(_ line: LogListing.Line) {
        let payload = line.entry.payload
        index = line.entry.index.value
        term = line.entry.term.value
        kind = line.kind
        operation = line.operation
        let (path, value) = (BytesJSON(payload.path), BytesJSON(line.value))
        (self.path, pathBase64) = (path.text, path.base64)
        (self.value, valueBase64, hidden) = ValueDisplay.isSecret(line.value) ? (nil, nil, true) : (value.text, value.base64, nil)
        client = String(decoding: payload.client, as: UTF8.self)
        time = payload.time == 0 ? nil : TimestampFormat.format(payload.time)
        request = payload.request
        knownCommitted = line.isKnownCommitted
        outcome =
            switch line.outcome {
            case .applied: "applied"
            case .comparisonFailed: "comparisonFailed"
            case .rejected: "rejected"
            case .denied: "denied"
            case nil: line.isKnownCommitted ? "unknown" : "notApplied"
            }
        (failed, changeCount) = (line.outcome.map { $0 != .applied }, line.outcome.map { _ in line.changes.count })
        let command = line.command
        dir = command?.isDirectory
        recursive = command?.isRecursive
        refresh = command?.isRefresh
        expiration = command?.expiration.map { TimestampFormat.format($0 &- (command?.ttlClockOffset ?? 0)) }
        prevValue = command?.previousValue.map { String(decoding: $0, as: UTF8.self) }
        prevIndex = command.flatMap { $0.previousIndex == 0 ? nil : $0.previousIndex }
    }
}
