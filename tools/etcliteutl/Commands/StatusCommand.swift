import Archiving
import ArgumentParser
import GoCompat
import OperatorText
import Presentation
import Recovery
import StateTransfer
import StorageFiles

struct StatusCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "status",
        abstract:
            "Show the state of a data directory, a backup or an archive, or choose the best of several directories.",
        discussion: """
            For one data directory, shows identity, indexes, sizes and the history window. Log entries that are not yet in the \
            state database are applied in memory, if they are known to be committed.
            For a backup, checks it and shows its origin and contents. For an archive, shows its timelines, windows and gaps, \
            and exits with status 1 if its newest state cannot be restored.
            For several data directories, verifies each, names the best survivor after a lost quorum, and prints the commands to \
            run next. Exits with status 1 if none is usable.
            """
    ).withExamples("/var/lib/etclite", "node-1.etcd node-2.etcd node-3.etcd")

    @Argument(
        help: ArgumentHelp("A data directory, a backup or an archive, or several data directories.", valueName: "dir"))
    var directories: [String] = []

    @Option(help: RemoteOptions.help)
    var archiveRemote: String?

    @OptionGroup var common: CommonOptions

    func validate() throws {
        try RemoteOptions.check(archiveRemote)
        if archiveRemote == nil, directories.isEmpty { throw ValidationError("Missing expected argument '<dir> ...'") }
        if archiveRemote != nil, !directories.isEmpty {
            throw ValidationError("give either a directory or --archive-remote")
        }
    }

    func run() throws {
        if let remote = archiveRemote {
            return try show(Archive.require(remote, source: ArchiveSource(Rclone(remote, isInteractive: true))))
        }
        guard directories.count == 1, let path = directories.first else { return try compare() }
        if SourceKind(path) == .archive { return try show(Archive.require(path)) }
        if FileOperations.exists(path), !FileOperations.isDirectory(path) { return try show(backup: path) }
        let status: DirectoryStatus
        do throws(StorageError) { status = try DirectoryStatus(path, progress: common.progressReporter()) } catch {
            guard !error.isIOFailure, !error.isNewerFormat, DataDirectory(path: path).isInitialised else { throw error }
            throw Remedy.error(error.description, in: path)
        }
        status.notices.forEach(Output.note)
        if common.json { return Output.print(json: status.json) }
        Output.print(table: rows(status))
    }

    private func compare() throws {
        let report = try SurvivorReport(choice: SurvivorChoice(directories, progress: common.progressReporter()))
        Output.print(common.json ? report.json.line : report.text)
        if report.choice.best == nil { throw ExitCode(1) }
    }

    private func show(backup path: String) throws {
        common.startProgress("verifying")
        let manifest: CopyManifest
        do { manifest = try Backup.inspect(of: path) } catch {
            // A file of another kind is a usage error.
            guard case .rejected = error else { throw error }
            throw StorageError.failed(
                "\(path) is neither a directory nor a backup of this release; to find out what it is, run: "
                    + "etcliteutl verify \(SafeText.shellQuoted(path))")
        }
        try ExcludedPrefixes.notices(forFile: path).forEach(Output.note)
        let bytes = FileOperations.size(path) ?? 0
        if common.json { return Output.print(json: manifest.json(file: path, bytes: bytes)) }
        Output.print(table: manifest.rows(file: path) + [("size", sizeText(bytes))])
    }

    private func show(_ archive: Archive) throws {
        let timelines = HistorySummary.timelines(of: archive, progress: common.progressReporter())
        show(timelines, of: archive)
        let obstacle: String? = HistorySummary.obstacle(in: timelines)
        let choice: String? = archive.source.records?.obstacle(in: archive.path)
        if let note = choice ?? obstacle.map({ $0 + "; see docs/runbooks/failing-archive.md" }) { Output.note(note) }
        if obstacle != nil { throw ExitCode(1) }
    }

    private func show(_ timelines: [HistorySummary], of archive: Archive) {
        if common.json { return Output.print(json: ["archive": archive.path, "timelines": timelines.map(\.json)]) }
        Output.print("archive: \(archive.path)")
        for summary in timelines {
            let name =
                (summary.timeline?.description ?? "unknown") + (summary.isLatest ? " (latest)" : "")
                + (summary.isDisputed ? " (disputed)" : "")
            Output.print("")
            Output.print(table: [("timeline", name)] + summary.rows(restorable: "restore window"))
        }
    }

    private func rows(_ status: DirectoryStatus) -> [(String, String)] {
        let entries = count(status.entries, "entry", plural: "entries")
        let log = status.first.map { "\(entries), \($0) to \(status.last)" } ?? "empty, compacted up to \(status.last)"
        let directories = count(status.directories, "directory", plural: "directories")
        let unflushed = status.applied.index.value - status.stored.value
        let uncommitted = status.uncommittedTail.map { "; \($0)" } ?? ""
        var rows = [
            ("directory", status.path), ("member", status.identity.member.description),
            ("cluster", status.identity.cluster.description), ("timeline", status.timeline.description),
            ("origin", status.identity.origin),
            ("server", describeServer(status.holder)), ("cluster version", status.clusterVersion),
            ("term", "\(status.term)"), ("log", log),
            ("committed", "at least \(status.commit)\(uncommitted)"),
            (
                "applied",
                "\(status.applied.index)"
                    + (unflushed > 0 ? " (\(unflushed) not yet in tree.db, where sqlite3 looks)" : "")
            ),
            ("v2 index", "\(status.keysIndex)"),
            ("v3 revision", "\(status.revisions.current), compacted up to \(status.revisions.compacted)"),
            ("state hash", status.stateHash.hex),
            ("last entry", status.lastTime.map(TimeText.exact) ?? "unknown"),
            ("v2 keys", "\(count(status.nodes, "node")), including \(directories)"),
            ("v3 keys", "\(count(status.keys, "key")), \(count(status.leases, "lease"))"),
            ("events", "\(status.events)"),
            ("schema", "log.db \(status.logSchema), tree.db \(status.treeSchema)"),
        ]
        rows += status.history.rows(restorable: "replay window")
        for member in status.members where !member.isRemoved {
            let name = member.name.isEmpty ? "not started" : SafeText.escaped(member.name.utf8)
            rows.append(("member \(member.id)", "\(name), \(member.peerURLs.joined(separator: ","))"))
        }
        for file in status.files { rows.append((file.name, sizeText(file.bytes))) }
        return rows
    }

    private func describeServer(_ holder: DataDirectory.LockHolder) -> String {
        switch holder {
        case .unlocked: "not running"
        case .process(let pid): "running, pid \(pid.map(String.init) ?? "unknown")"
        case .unknown: "unknown: its lock file cannot be opened"
        }
    }
}

extension DirectoryStatus {
    fileprivate var json: JSONValue {
        let server: JSONValue =
            switch holder {
            case .unlocked: ["running": false]
            case .process(let pid): ["running": true, "pid": pid]
            case .unknown: [:]
            }
        let members: [JSONValue] = members.filter { $0.id.value != 0 }.map {
            [
                "id": "\($0.id)", "name": $0.name, "peerURLs": $0.peerURLs, "clientURLs": $0.clientURLs,
                "learner": $0.isLearner,
                "removed": $0.isRemoved,
            ]
        }
        let files: [JSONValue] = files.map { ["name": $0.name, "bytes": $0.bytes] }
        let schema: JSONValue = ["log": logSchema, "tree": treeSchema]
        return identity.json(directory: path).adding([
            "timeline": "\(timeline)", "server": server, "clusterVersion": clusterVersion, "term": term.value,
            "entries": entries,
            "firstIndex": first?.value, "lastIndex": last.value, "commitIndex": commit.value,
            "uncommittedEntries": uncommittedTail?.count ?? 0, "storedIndex": stored.value,
            "appliedIndex": applied.index.value,
            "appliedTerm": applied.term.value, "v2Index": keysIndex, "revision": revisions.current,
            "compactedRevision": revisions.compacted, "stateHash": stateHash.hex,
            "lastEntryTime": lastTime.flatMap(TimeText.json), "nodes": nodes, "directories": directories, "keys": keys,
            "leases": leases, "events": events, "schema": schema, "history": history.json, "members": members,
            "files": files,
        ])
    }
}

extension HistoryShortage {
    fileprivate var text: String {
        let problem =
            switch self {
            case .limitedBySize: "the size limit, not the retention, bounds the history"
            case .noBaseFits: "no base snapshot fits, which needs a size limit of about three times tree.db"
            }
        return problem + "; raise --history-max-bytes, or free disk space if the flag is higher already"
    }
}

extension HistorySummary {
    /// - Parameter restorable: The name of the row with the states that can be built.
    func rows(restorable name: String) -> [(String, String)] {
        var rows = windows.isEmpty ? [("history window", "none")] : windows.map { ("history window", $0.text) }
        rows += gaps.map { ("history gap", $0.text) }
        let files = "\(count(segments, "segment")) and \(count(bases.count, "base snapshot"))"
        rows.append(("history size", "\(sizeText(bytes)) in \(files)"))
        rows += bases.map { ("base snapshot", $0.text) }
        rows += restorable.isEmpty ? [(name, "none")] : restorable.map { (name, $0.text) }
        rows += shortages.map { ("warning", $0.text) }
        return rows + problems.map { ("unreadable", SafeText.escaped($0.utf8)) }
    }

    var json: JSONValue {
        let missing: [JSONValue] = gaps.map { ["first": $0.start.index + 1, "last": $0.end.index] }
        return [
            "directory": path, "timeline": timeline.map { $0.description }, "windows": windows, "gaps": missing,
            "restorable": restorable, "bases": bases.map(\.json), "segments": segments, "bytes": bytes,
            "shortages": shortages.map { $0.rawValue }, "unreadable": problems,
        ]
    }
}
