import Archiving
import ArgumentParser
import Discovery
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
            Leases and v2 TTLs of up to a minute end, and the cluster admits no client until the longest has passed.
            For several members, run the command on each, with the same source and flags. They agree on the cluster's ID and \
            revision when a majority has started.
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

    @Option(help: "Only hosts with the same token form a cluster. Each restore gets new IDs, whatever its token.")
    var initialClusterToken: String?

    @Option(
        help: """
            Comma-separated peer URLs of the member. Defaults to those in --initial-cluster or in the etcd data directory, or \
            else http://localhost:2380.
            """)
    var initialAdvertisePeerUrls: String?

    @Flag(help: "Do not verify the SHA-256 digest of an etcd snapshot, and accept data that etcd marked CORRUPT.")
    var skipHashCheck = false

    @Flag(help: "Create a single-member cluster from a backup or an etcd data directory of several members.")
    var singleMember = false

    @OptionGroup var bump: BumpOptions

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
        var member = Restore(
            name: initialCluster == nil ? name : name ?? "default", peerURLs: members.peerURLs,
            otherMembers: members.otherMembers, bump: bump.bumpRevision)
        member.token = initialClusterToken ?? member.token
        member.demandsMembership = true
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
        show(report)
        if report.isDoubtful { throw Backup.doubt(about: dataDir) }
    }

    private func show(_ report: Restore.Report) {
        let member: Restore.NewMember = report.member
        let revision: UInt64 = member.counters.revision
        if common.json {
            let backup = report.backup
            let contents: JSONValue = [
                "appliedIndex": backup.applied.index.value, "appliedTerm": backup.applied.term.value,
                "v2Index": member.counters.keysIndex, "revision": revision, "bump": member.bump,
                "nodes": backup.nodes, "keys": backup.keys, "stateHash": backup.stateHash,
            ]
            return Output.print(json: member.identity.json(directory: report.directory).adding(contents))
        }
        Output.print(table: [
            ("restored", report.directory), ("member", member.identity.member.description),
            ("cluster", member.identity.cluster.description), ("origin", member.identity.origin),
            ("applied", "\(report.backup.applied.index)"),
            ("revision", "\(report.backup.revision)" + (member.bump == 0 ? "" : ", bumped to \(revision)")),
            ("v2 index", "\(member.counters.keysIndex)"),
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
        let plan = try ArchiveRestore(
            archive, source: source, timeline: timeline, takesLatest: until.to == nil && member.otherMembers.isEmpty,
            to: until.to, in: until.space)
        if until.to == nil, let lapse = source.records?.lapse(in: archive) { Output.note(lapse) }
        let preview = RestorePreview(plan: plan, member: plan.informed(member))
        if !common.json { Output.print(table: preview.table) }
        if !common.json, let note = until.to?.indexNote(at: plan.target, in: until.space) { Output.print(note) }
        try plan.openFiles(progress: common.progressReporter())
        for notice in plan.notices { Output.note(notice) }
        if !member.otherMembers.isEmpty {
            Output.note(
                "members that are restored to different points in time do not form a cluster. "
                    + "Restore the other members with: \(preview.flagsForOtherMembers)")
        }
        guard let builder else {
            preview.warning.map(Output.note)
            return common.json
                ? Output.print(json: preview.json(isDryRun: true)) : Output.print("dry run: nothing was written")
        }
        let report = try plan.run(as: member, with: builder, progress: common.progressReporter())
        show(report, preview)
        if report.isDoubtful { throw Backup.doubt(about: report.directory) }
    }

    private func show(_ report: ArchiveRestore.Report, _ preview: RestorePreview) {
        for error in report.replay.skipped { Output.note("not used: \(error)") }
        for notice in report.notices { Output.note(notice) }
        let identity = report.member.identity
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
