import ArgumentParser
import Discovery
import HistoryStore
import Presentation
import Recovery
import StorageFiles

import enum GoCompat.JSONValue

struct RestoreCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "restore",
        abstract: "Create a data directory for a new cluster from a backup, an archive or etcd's data.",
        usage: """
            etcliteutl restore <source> --data-dir <dir> [<options>]
            etcliteutl restore --archive <dir> [--to <when>] --data-dir <dir> [<options>]
            etcliteutl restore --archive-remote <remote> [--to <when>] --data-dir <dir> [<options>]
            etcliteutl restore --restore-command <command> --list-command <command> --data-dir <dir> [<options>]
            """,
        discussion: """
            The source is an etclite backup, an etcd snapshot, or the data directory of a stopped etcd. From an etcd data \
            directory, both v2 and v3 keys are imported with their indexes, revisions, leases and TTLs. Users, roles, passwords \
            and the authentication switch are kept.
            With --archive, the state at any moment is rebuilt from a server's --archive-dir. The command first prints what \
            clients will see. Without --to it restores the last archived entry, or fails if a gap or a corrupt file prevents that.
            The v2 events are dropped, so v2 watchers of the old cluster get error 401 (event index cleared). The revision \
            and the v2 index are bumped, so that v3 clients that have seen later revisions get "compacted" and list again.
            For several members, run the command on each, with the same source, --to, --initial-cluster and token.
            """
    ).withExamples("backup.db --data-dir new.etcd", "--archive /mnt/archive --to @567 --data-dir new.etcd")

    @Argument(
        help: ArgumentHelp(
            "The etclite backup, etcd snapshot or etcd data directory; - for standard input.", valueName: "source")
    )
    var file: String?

    @Option(
        name: [.long, .customLong("into")],
        help: ArgumentHelp("The data directory to create, or an empty one.", valueName: "dir"))
    var dataDir: String?

    @Option(help: ArgumentHelp("Restore from this archive, or from one of its timeline directories.", valueName: "dir"))
    var archive: String?

    @OptionGroup var remote: RemoteOptions
    @OptionGroup var until: TargetOptions

    @Option(help: ArgumentHelp("The timeline to restore, if the archive has several.", valueName: "id"))
    var timeline: String?

    @Flag(help: "With --archive, only print what clients would see.")
    var dryRun = false

    @Option(help: "The member name. Defaults to the name in the etcd data directory, or else \"default\".")
    var name: String?

    @Option(help: "All members of the new cluster, as name=URL,name=URL. Defaults to this member alone.")
    var initialCluster: String?

    @Option(
        help: """
            Token from which the member and cluster IDs are derived; use a new one for each restore. Defaults to "etcd-cluster" \
            with --initial-cluster, and is random otherwise.
            """)
    var initialClusterToken: String?

    @Option(
        help: """
            Comma-separated peer URLs of the member. Defaults to those in --initial-cluster or in the etcd data directory, or \
            else http://localhost:2380.
            """)
    var initialAdvertisePeerUrls: String?

    @Flag(help: "Do not verify the SHA-256 digest of an etcd snapshot, and accept data that etcd marked CORRUPT.")
    var skipHashCheck = false

    @Flag(help: "Create a single-member cluster from the data directory of a multi-member etcd cluster.")
    var singleMember = false

    @Option(
        name: .customLong("bump-revision"),
        help: ArgumentHelp(
            """
            Add this to the v3 revision and the v2 index, because clients may have seen higher values than the source has. By \
            default, a sole member takes the amount from the clock, and several members add 1000000000. With --archive, it is a \
            multiple of 1000000000 that leads well past the whole archive, and for etcd's files it is 0.
            """, valueName: "amount"))
    var bump: UInt64?

    @Flag(help: "Compact the v3 revisions, so that all v3 watchers of the old cluster must list again.")
    var markCompacted = false

    @OptionGroup var auth: AuthOptions
    @OptionGroup var common: CommonOptions

    func validate() throws {
        guard [file, archive, remote.restoreCommand, remote.archiveRemote].count(where: { $0 != nil }) == 1 else {
            throw ValidationError("expected either a source or --archive or --restore-command or --archive-remote")
        }
        guard file == nil || until.to == nil && timeline == nil && !dryRun else {
            throw ValidationError("--to, --timeline and --dry-run require --archive")
        }
        guard dataDir != nil || dryRun else { throw ValidationError("Missing expected argument '--data-dir <dir>'") }
        _ = try member()
    }

    private func member() throws -> Restore {
        let members = try RestoredMembership.ofFlags(
            name: name, initialCluster: initialCluster, advertised: initialAdvertisePeerUrls)
        let token = initialClusterToken ?? (initialCluster == nil ? Restore.randomToken() : "etcd-cluster")
        var member = Restore(
            name: initialCluster == nil ? name : name ?? "default", peerURLs: members.peerURLs,
            otherMembers: members.otherMembers, token: token, indexBump: bump ?? 0)
        member.bumpTime = bump == nil && file != nil ? timeOfDay : nil
        member.mayDropAuth = auth.withoutAuth
        member.skipsDigest = skipHashCheck
        member.marksCompacted = markCompacted
        member.isMembershipExplicit = singleMember || initialCluster != nil
        return member
    }

    func run() throws {
        if file == nil { return try restore(archive: archive ?? remote.path) }
        guard let file, let dataDir else { return }
        let builder = try DirectoryBuilder(dataDir)
        let report = try StandardStreams.withInput(file, in: builder.scratch) { file in
            common.startProgress("verifying and restoring")
            return try member().run(file, with: builder)
        }
        for notice in report.notices { Output.note(notice) }
        let revision: Int64 = report.backup.revision + Int64(clamping: report.bump)
        if common.json {
            let backup = report.backup
            let contents: JSONValue = [
                "appliedIndex": backup.applied.index.value, "appliedTerm": backup.applied.term.value,
                "v2Index": report.keysIndex, "revision": revision, "bump": report.bump,
                "nodes": backup.nodes, "keys": backup.keys, "stateHash": backup.stateHash,
            ]
            return Output.print(json: report.identity.json(directory: report.directory).adding(contents))
        }
        Output.print(table: [
            ("restored", report.directory), ("member", report.identity.member.description),
            ("cluster", report.identity.cluster.description), ("origin", report.identity.origin),
            ("applied", "\(report.backup.applied.index)"),
            ("revision", "\(report.backup.revision)" + (report.bump == 0 ? "" : ", bumped to \(revision)")),
            ("v2 index", "\(report.keysIndex)"),
            ("v2 keys", count(report.backup.nodes, "node")), ("v3 keys", "\(report.backup.keys)"),
            ("state hash", report.backup.stateHash),
        ])
    }

    private func restore(archive: String) throws {
        if let dataDir { try DirectoryBuilder.requireAvailable(dataDir) }
        let member = try member()
        let builder = dryRun ? nil : try dataDir.map { try DirectoryBuilder($0) }
        let prefix = builder.map { $0.scratch + "/files" }
        let source = ArchiveSource(try remote.open(scratchPrefix: prefix), scratchPrefix: prefix)
        // For several members the latest timeline is no default, because it changes when the first of them starts.
        // Nor is it for an earlier moment, at which another timeline may have been the cluster's.
        var timeline: String? = timeline
        if timeline == nil, case .time(let time)? = until.to, until.to != .latest {
            timeline = try Archive.require(archive, source: source).timeline(at: time)?.description
        }
        let plan = try ArchiveRestore(
            archive, source: source, timeline: timeline, takesLatest: until.to == nil && member.otherMembers.isEmpty,
            to: until.to, in: until.space, bump: bump)
        if until.to == nil, let lapse = source.records?.lapse(in: archive) { Output.note(lapse) }
        try plan.requireSharedBump(for: member)
        let preview = RestorePreview(plan: plan, marksCompacted: markCompacted)
        if !common.json { Output.print(table: preview.table) }
        if !common.json, let note = until.to?.indexNote(at: plan.target, in: until.space) { Output.print(note) }
        try plan.openFiles(progress: common.progressReporter())
        for notice in plan.notices { Output.note(notice) }
        if !member.otherMembers.isEmpty {
            Output.note(
                "members that are restored to different points in time reject each other. "
                    + "Restore the other members with: \(preview.flagsForOtherMembers)")
        }
        guard let builder else {
            return common.json
                ? Output.print(json: preview.json(isDryRun: true)) : Output.print("dry run: nothing was written")
        }
        let report = try plan.run(as: member, with: builder, progress: common.progressReporter())
        for error in report.replay.skipped { Output.note("not used: \(error)") }
        for notice in report.notices { Output.note(notice) }
        let identity = report.identity
        if common.json {
            let result = identity.json(directory: report.directory).adding(report.replay.json)
            return Output.print(json: result.adding(preview.json(isDryRun: false)))
        }
        Output.print("")
        Output.print(table: [
            ("restored", report.directory), ("member", "\(identity.member)"), ("cluster", "\(identity.cluster)"),
            ("from", report.replay.startText), ("entries applied", "\(report.replay.replayed)"),
            ("state hash", report.replay.state.hash.hex), ("verification", report.replay.verificationText),
        ])
    }
}

extension Identity {
    func json(directory: String) -> JSONValue {
        ["directory": directory, "memberID": "\(member)", "clusterID": "\(cluster)", "origin": origin]
    }
}
