import ArgumentParser
import HistoryStore
import OperatorText
import Presentation
import Recovery
import StateTransfer
import StorageFiles

import enum GoCompat.GoLiteral
import enum GoCompat.JSONValue

struct BackupCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "backup",
        abstract: "Back up a data directory or a running server to a single, verified SQLite file.",
        usage: "etcliteutl backup <dir> <file>\netcliteutl backup [--endpoints <url>] <file>",
        discussion: """
            Reads a data directory, on which a server may be running.
            Without a directory, downloads the backup from the first of the endpoints that is healthy. With authentication, --user needs the role root.
            With - as the file, the backup is made and verified in TMPDIR and then written to standard output, and all messages \
            go to standard error.
            If the member has no quorum, or is stopped and has other voters or writes that are not known to be committed, the \
            backup may lack acknowledged writes. It is then kept, but the exit status is 1.
            """
    ).withExamples("/var/lib/etclite backup.db", "--endpoints http://192.168.0.10:2379 backup.db")

    @OptionGroup(title: "Connection") var connection: ConnectionOptions

    @Option(
        help: ArgumentHelp(
            "Fail if a download takes longer, such as 10m. By default, there is no limit.", valueName: "duration"),
        transform: { text in
            let nanoseconds = GoLiteral.duration(text, allowsDays: true) ?? 0
            guard nanoseconds > 0 else { throw ValidationError("expected a positive duration, such as 10m") }
            return .nanoseconds(min(nanoseconds, HistorySettings.maxDuration))
        })
    var commandTimeout: Duration?

    @Flag(
        help:
            "Back up only the state database (tree.db), for when the log is unreadable. The latest writes may be missing."
    )
    var treeOnly = false

    @Argument(
        help: ArgumentHelp(
            "The data directory (omitted for a download) and the backup file to create.", valueName: "dir file"))
    var paths: [String]

    @OptionGroup var common: CommonOptions

    func validate() throws {
        guard paths.count == 1 || paths.count == 2 && connection.endpoints == nil else {
            throw ValidationError("expected either a data directory or --endpoints, and a backup file")
        }
        guard paths.count == 2 || !treeOnly else { throw ValidationError("--tree-only needs a data directory") }
        guard !FileOperations.isDirectory(paths[paths.count - 1]) else {
            throw ValidationError("the last argument is a directory; end with the backup file to create")
        }
    }

    private func make(_ file: String) async throws -> Backup.Outcome {
        let result = try await copy(to: file)
        for notice in result.doubt.notices { Output.note(notice) }
        if treeOnly {
            Output.note("the log was not read; writes after index \(result.manifest.applied.index) are omitted")
        }
        for notice in try ExcludedPrefixes.notices(forFile: file) { Output.note(notice) }
        return result
    }

    private func copy(to file: String) async throws -> Backup.Outcome {
        if paths.count == 1 {
            common.startProgress("waiting for the server's copy")
            return try await connection.downloadBackup(to: file, within: commandTimeout)
        }
        if treeOnly { return try Backup.make(ofStateIn: paths[0], to: file, progress: common.progressReporter()) }
        return try Remedy.suggesting(for: paths[0]) {
            try Backup.make(of: paths[0], to: file, progress: common.progressReporter())
        }
    }

    func run() async throws {
        let file = paths[paths.count - 1]
        let (outcome, bytes) =
            file == StandardStreams.name
            ? try await StandardStreams.send(make) : (try await make(file), FileOperations.size(file) ?? 0)
        if common.json {
            Output.print(json: outcome.manifest.json(file: file, bytes: bytes, omittedTail: outcome.doubt.omittedTail))
        } else {
            Output.print(table: outcome.manifest.rows(file: file) + [("size", sizeText(bytes))])
        }
        if outcome.doubt.isDoubtful { throw Backup.doubt(about: file == StandardStreams.name ? "the backup" : file) }
    }
}

extension CopyManifest {
    func rows(file: String) -> [(String, String)] {
        [
            ("backup", file), ("source member", "\(member) of cluster \(cluster)"),
            ("applied", "\(applied.index), term \(applied.term)"), ("revision", "\(revision)"),
            ("v2 index", "\(keysIndex)"),
            ("last entry", TimeText.exact(time)), ("v2 keys", count(nodes, "node")), ("v3 keys", "\(keys)"),
            ("state hash", stateHash),
        ]
    }

    func json(file: String, bytes: Int, omittedTail: UncommittedTail? = nil) -> JSONValue {
        [
            "file": file, "memberID": "\(member)", "clusterID": "\(cluster)",
            "created": created.split(separator: " ").joined(separator: "T") + "Z",
            "appliedIndex": applied.index.value, "appliedTerm": applied.term.value, "revision": revision,
            "v2Index": keysIndex,
            "lastEntryTime": TimeText.json(time), "uncommittedEntries": omittedTail?.count ?? 0, "nodes": nodes,
            "keys": keys,
            "stateHash": stateHash, "schema": schema, "bytes": bytes,
        ]
    }
}
