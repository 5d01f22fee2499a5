import ArgumentParser
import GoCompat
import HistoryStore
import OperatorText
import Presentation
import Recovery
import StorageFiles

struct StatusCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "status",
        abstract: "Show the state of a data directory or an archive, or choose the best of several directories.",
        discussion: """
            For one data directory, shows identity, indexes, sizes and the history window. Log entries that are not yet in the \
            state database are applied in memory, if they are known to be committed.
            For an archive, shows its timelines, windows and gaps.
            For several data directories, verifies each, names the best survivor after a lost quorum, and prints the commands to \
            run next. Exits with status 1 if none is usable.
            """)

    @Argument(help: ArgumentHelp("A data directory or an archive, or several data directories.", valueName: "dir"))
    var directories: [String]

    @OptionGroup var common: CommonOptions

    func run() throws {
        guard directories.count == 1, let path = directories.first else { return try compare() }
        if let archive = Archive(path), !DataDirectory(path: path).isInitialised { return show(archive) }
        if FileOperations.exists(path), !FileOperations.isDirectory(path) {
            let verify = "etcliteutl verify \(SafeText.shellQuoted(path))"
            throw RecoveryError.inaccessible("\(path) is not a directory; if it is a backup, run: \(verify)")
        }
        let status: DirectoryStatus
        do throws(RecoveryError) { status = try DirectoryStatus(path, progress: common.progressReporter()) } catch {
            guard case .rejected(let reason) = error, DataDirectory(path: path).isInitialised else { throw error }
            throw Remedy.error(reason, in: path)
        }
        if common.json { return Output.print(json: StatusJSON(status), adding: [("history", status.history.json)]) }
        Output.print(table: rows(status))
    }

    private func compare() throws {
        let report = try SurvivorReport(choice: SurvivorChoice(directories, progress: common.progressReporter()))
        Output.print(common.json ? report.json.line : report.text)
        if report.choice.best == nil { throw ExitCode(1) }
    }

    private func show(_ archive: Archive) {
        let timelines = HistorySummary.timelines(of: archive, progress: common.progressReporter())
        guard !common.json else {
            let fields: [JSONField] = [("archive", JSONValue(archive.path)), ("timelines", .array(timelines.map(\.json)))]
            return Output.print(JSONValue(fields: fields).line)
        }
        Output.print("archive: \(archive.path)")
        for summary in timelines {
            Output.print("")
            Output.print(
                table: [("timeline", summary.timeline?.description ?? "unknown")] + summary.rows(restorable: "restore window"))
        }
    }

    private func rows(_ status: DirectoryStatus) -> [(String, String)] {
        let first = status.first.map { "\($0)" } ?? "none"
        let unflushed = status.applied.index.value - status.stored.value
        let uncommitted = status.uncommittedTail.map { "; \($0)" } ?? ""
        var rows = [
            ("directory", status.path), ("member", status.identity.member.description),
            ("cluster", status.identity.cluster.description), ("timeline", status.timeline.description),
            ("origin", status.identity.origin),
            ("server", describeServer(status.holder)), ("cluster version", status.clusterVersion),
            ("term", "\(status.term)"), ("log", "\(status.entries) entries, \(first) to \(status.last)"),
            ("committed", "at least \(status.commit)\(uncommitted)"),
            ("applied", "\(status.applied.index)" + (unflushed > 0 ? " (\(unflushed) not yet in the state database)" : "")),
            ("v2 index", "\(status.keysIndex)"),
            ("v3 revision", "\(status.revisions.current), compacted up to \(status.revisions.compacted)"),
            ("state hash", status.stateHash.hex),
            ("last entry", status.lastTime.map(TimestampFormat.format) ?? "unknown"),
            ("v2 keys", "\(status.nodes) nodes, including \(status.directories) directories"),
            ("v3 keys", "\(status.keys) keys, \(status.leases) leases"), ("events", "\(status.events)"),
            ("schema", "log.db \(status.logSchema), tree.db \(status.treeSchema)"),
        ]
        rows += status.history.rows(restorable: "replay window")
        for member in status.members where !member.isRemoved {
            let name = member.name.isEmpty ? "not started" : Output.escaped(Array(member.name.utf8))
            rows.append(("member \(member.id)", "\(name), \(member.peerURLs.joined(separator: ","))"))
        }
        for file in status.files { rows.append((file.name, "\(file.bytes) bytes")) }
        return rows
    }

    private func describeServer(_ holder: DataDirectory.LockHolder) -> String {
        switch holder {
        case .unlocked: "not running"
        case .process(let pid): "running, pid \(pid.map(String.init) ?? "unknown")"
        case .unknown: "unknown: the operating system does not report file locks"
        }
    }
}

private struct StatusJSON: Encodable {
    struct MemberJSON: Encodable {
        let id: String
        let name: String
        let peerURLs: [String]
        let clientURLs: [String]
        let learner: Bool
        let removed: Bool
    }

    struct FileJSON: Encodable {
        let name: String
        let bytes: Int
    }

    struct SchemaJSON: Encodable {
        let log: Int
        let tree: Int
    }

    struct ServerJSON: Encodable {
        /// Absent if the operating system does not report file locks.
        let running: Bool?
        let pid: Int?
    }

    let directory, memberID, clusterID, origin, clusterVersion, stateHash, timeline: String
    let server: ServerJSON
    let members: [MemberJSON]
    let term, commitIndex, lastIndex, storedIndex, appliedIndex, appliedTerm, keysIndex: UInt64
    let firstIndex: UInt64?
    let lastEntryTime: String?
    let nodes, directories, entries, uncommittedEntries, events: UInt64
    let revision, compactedRevision, keys: Int64
    let leases: Int
    let files: [FileJSON]
    let schema: SchemaJSON

    init(_ status: DirectoryStatus) {
        directory = status.path
        memberID = status.identity.member.description
        clusterID = status.identity.cluster.description
        origin = status.identity.origin
        timeline = status.timeline.description
        clusterVersion = status.clusterVersion
        stateHash = status.stateHash.hex
        switch status.holder {
        case .unlocked: server = ServerJSON(running: false, pid: nil)
        case .process(let pid): server = ServerJSON(running: true, pid: pid)
        case .unknown: server = ServerJSON(running: nil, pid: nil)
        }
        members = status.members.filter { $0.id.value != 0 }.map {
            MemberJSON(
                id: $0.id.description, name: $0.name, peerURLs: $0.peerURLs, clientURLs: $0.clientURLs,
                learner: $0.isLearner, removed: $0.isRemoved)
        }
        term = status.term.value
        commitIndex = status.commit.value
        firstIndex = status.first?.value
        lastIndex = status.last.value
        storedIndex = status.stored.value
        appliedIndex = status.applied.index.value
        appliedTerm = status.applied.term.value
        keysIndex = status.keysIndex
        lastEntryTime = status.lastTime.map(TimestampFormat.format)
        nodes = status.nodes
        directories = status.directories
        entries = status.entries
        uncommittedEntries = status.uncommittedTail?.count ?? 0
        events = status.events
        (revision, compactedRevision) = (status.revisions.current, status.revisions.compacted)
        (keys, leases) = (status.keys, status.leases)
        files = status.files.map { FileJSON(name: $0.name, bytes: $0.bytes) }
        schema = SchemaJSON(log: status.logSchema, tree: status.treeSchema)
    }
}
