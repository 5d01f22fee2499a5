import ArgumentParser
import FoundationEssentials
import Recovery
import V2Store

struct LogCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "log", abstract: "List the entries of the Raft log: who changed which key, and when.",
        discussion:
            "Prints one entry per line: index, term, time, client, operation, key and value. With --json, prints one object per line."
    )

    @OptionGroup var target: DirectoryArgument
    @OptionGroup var common: CommonOptions

    @Option(help: "The first log index to show.")
    var from: UInt64?

    @Option(help: "The last log index to show.")
    var to: UInt64?

    @Option(help: "Show only changes to v2 or v3 keys with this prefix.")
    var key: String?

    @Option(
        help:
            "Show only entries at or after this time (2026-11-21T11:22:33Z, 2026-11-21) or within this duration before now (90s, 15m, 2h30m, 3d)."
    )
    var since: String?

    @Option(help: "Show only requests made by this user.")
    var user: String?

    func run() throws {
        var listing = LogListing(
            from: from, to: to, pathPrefix: key.map { Array($0.utf8) }, user: user.map { Array($0.utf8) })
        if let since {
            let now = Int64(Date().timeIntervalSince1970) * 1_000_000_000
            guard let time = TimestampFormat.parse(since, now: now) else {
                throw ValidationError("--since \(since): expected a time (2026-11-21T11:22:33Z) or a duration (15m)")
            }
            listing.since = time
        }
        try listing.visit(target.directory) { line in
            if common.json { Output.print(json: EntryJSON(line)) } else { Output.print(format(line)) }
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
        if !payload.value.isEmpty { columns.append(Output.escaped(payload.value)) }
        if !line.isKnownCommitted { columns.append("(not known to be committed)") }
        return columns.joined(separator: " ")
    }
}

private struct EntryJSON: Encodable {
    let index, term: UInt64
    let kind, operation, path, value, client: String
    let pathBase64, valueBase64: String?
    let time: String?
    let request: UInt64
    let knownCommitted: Bool
    let dir, recursive, refresh: Bool?
    let expiration, prevValue: String?
    let prevIndex: UInt64?

    init(_ line: LogListing.Line) {
        let payload = line.entry.payload
        index = line.entry.index.value
        term = line.entry.term.value
        kind = line.kind
        operation = line.operation
        let (path, value) = (BytesJSON(payload.path), BytesJSON(payload.value))
        (self.path, pathBase64) = (path.text, path.base64)
        (self.value, valueBase64) = (value.text, value.base64)
        client = String(decoding: payload.client, as: UTF8.self)
        time = payload.time == 0 ? nil : TimestampFormat.format(payload.time)
        request = payload.request
        knownCommitted = line.isKnownCommitted
        let command = line.command
        dir = command?.isDirectory
        recursive = command?.isRecursive
        refresh = command?.isRefresh
        expiration = command?.expiration.map(TimestampFormat.format)
        prevValue = command?.previousValue.map { String(decoding: $0, as: UTF8.self) }
        prevIndex = command.flatMap { $0.previousIndex == 0 ? nil : $0.previousIndex }
    }
}
