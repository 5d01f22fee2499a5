import ArgumentParser
import OperatorText
import Presentation
import Recovery
import StateTransfer
import StorageFiles

import enum GoCompat.JSONValue

struct ReplayCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "replay",
        abstract: "Rebuild the state database (tree.db) from the history and the Raft log, in a new directory.",
        discussion: """
            Replay starts from the newest base snapshot in member/history, or from the first entry, and works even if tree.db is \
            missing or corrupt. It must reproduce every recorded state hash on its way, and that of tree.db if that is readable. \
            A member without a history whose log has been compacted can be replayed only from tree.db onwards.
            Only entries that are known to be committed are applied. The new directory keeps the member's identity, log and \
            history, so the server must be stopped. With --to, it is a restore: it becomes the only member of a new cluster.
            """
    ).withExamples("/var/lib/etclite --into new.etcd", "/var/lib/etclite --into new.etcd --to '1h ago'")

    @Argument(help: ArgumentHelp("The data directory.", valueName: "dir"))
    var directory: String

    @Option(
        name: [.long, .customLong("data-dir")], help: ArgumentHelp("The data directory to create.", valueName: "dir"))
    var into: String

    @OptionGroup var until: TargetOptions

    @OptionGroup var bump: BumpOptions
    @OptionGroup var auth: AuthOptions
    @OptionGroup var common: CommonOptions

    func validate() throws {
        guard until.to != nil || bump.bumpRevision ?? 0 == 0 else {
            throw ValidationError("--bump-revision requires --to")
        }
    }

    func run() throws {
        var replay = Replay(to: until.to)
        replay.space = until.space
        replay.bump = bump.bumpRevision
        replay.mayDropAuth = auth.withoutAuth
        let report = try Remedy.suggesting(for: directory) {
            try replay.run(directory, into: into, progress: common.progressReporter())
        }
        show(report, isNewCluster: replay.to != nil)
        if report.isDoubtful { throw Backup.doubt(about: into) }
    }

    private func show(_ report: Replay.Report, isNewCluster: Bool) {
        for notice in report.notices { Output.note(notice) }
        for error in report.skipped { Output.note("not used: \(error)") }
        if common.json {
            let json: JSONValue = [
                "directory": report.directory, "memberID": "\(report.identity.member)",
                "clusterID": "\(report.identity.cluster)",
                "revision": report.state.revisions.current, "v2Index": report.state.keysIndex,
                "bump": report.member?.bump ?? 0,
                "sameAsSource": report.isSameAsSource, "uncommittedEntries": report.uncommittedTail?.count ?? 0,
            ]
            return Output.print(json: json.adding(report.replay.json))
        }
        let ids = isNewCluster ? " (new)" : ""
        let start = report.member.flatMap { $0.bump == 0 ? nil : $0.counters }
        let state = report.state
        Output.print(table: [
            ("replayed", report.directory), ("member", "\(report.identity.member)\(ids)"),
            ("cluster", "\(report.identity.cluster)\(ids)"), ("from", report.replay.startText),
            ("entries applied", "\(report.replay.replayed)"), ("applied", "\(state.applied.index)"),
            ("last entry", TimeText.exact(state.time)),
            ("revision", "\(state.revisions.current)" + (start.map { ", bumped to \($0.revision)" } ?? "")),
            ("v2 index", "\(state.keysIndex)" + (start.map { ", bumped to \($0.keysIndex)" } ?? "")),
            ("state hash", state.hash.hex), ("verification", report.replay.verificationText),
        ])
        guard !isNewCluster else {
            return Output.print(
                "To run the new cluster, with ports of its own if the old one still runs: "
                    + "etclite --data-dir \(SafeText.shellQuoted(into))")
        }
        printRetainedTail(report.uncommittedTail)
        printNextStep(replacing: directory, with: into)
    }
}

private func printRetainedTail(_ tail: UncommittedTail?) {
    if let tail { Output.print("note: \(tail): kept in the log, not applied") }
}

/// Names no `mv`, because either directory may be a mount point, and the new one may be in its place already.
private func printNextStep(replacing old: String, with new: String) {
    Output.print(
        "\(SafeText.shellQuoted(old)) is unchanged. To run the member from the copy instead, "
            + "use its usual flags and --data-dir \(SafeText.shellQuoted(new)).")
    Output.print("Both directories are the same member: once either has been started, the other must never run again.")
}

struct CompactCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "compact",
        abstract: "Copy a data directory with the same identity and state, but without the applied log entries.",
        discussion: """
            The server must be stopped. Entries that are not known to be committed stay in the log and are not applied.
            To discard old v3 revisions, use etclitectl compaction instead.
            """
    ).withExamples("/var/lib/etclite --into new.etcd", "/var/lib/etclite --into new.etcd -w json")

    @Argument(help: ArgumentHelp("The data directory.", valueName: "dir"))
    var directory: String

    @Option(
        name: [.long, .customLong("data-dir")], help: ArgumentHelp("The data directory to create.", valueName: "dir"))
    var into: String

    @OptionGroup var common: CommonOptions

    func run() throws {
        let report = try Compaction.run(directory, into: into, progress: common.progressReporter())
        report.notices.forEach(Output.note)
        if common.json {
            return Output.print(json: [
                "directory": report.directory, "appliedIndex": report.state.applied.index.value,
                "v2Index": report.state.keysIndex, "stateHash": report.state.hash.hex,
                "entriesCut": report.compactedEntries,
                "uncommittedEntries": report.uncommittedTail?.count ?? 0, "bytesBefore": report.bytesBefore,
                "bytesAfter": report.bytesAfter,
            ])
        }
        let reserved = FileOperations.size(DataDirectory(path: into).log + "-wal") ?? 0
        Output.print(table: [
            ("compacted", report.directory), ("applied", "\(report.state.applied.index)"),
            ("v2 index", "\(report.state.keysIndex)"), ("state hash", "\(report.state.hash.hex) (unchanged)"),
            ("entries removed", "\(report.compactedEntries)"),
            ("log size", "\(sizeText(report.logBytesBefore)) before, \(sizeText(report.logBytesAfter)) after"),
            (
                "both databases",
                "\(sizeText(report.bytesAfter)), of which \(sizeText(reserved)) are reserved for new entries"
            ),
        ])
        printRetainedTail(report.uncommittedTail)
        printNextStep(replacing: directory, with: into)
    }
}
