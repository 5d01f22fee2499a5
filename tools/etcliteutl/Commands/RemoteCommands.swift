import Archiving
import ArgumentParser
import Recovery
import StorageFiles

struct MarkNewCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "mark-new", abstract: "Allow a cluster to start empty from a remote archive that has no data.",
        discussion: """
            With a wrong password or path, an archive that has data looks empty too, so check both first.
            A cluster whose --initial-restore names an empty archive waits for this mark. It has no effect once there is data.
            """
    ).withExamples("--archive-remote s3:backups/prod", "--archive-remote vault:default/etclite")

    @Option(help: RemoteOptions.help)
    var archiveRemote: String

    func validate() throws { try RemoteOptions.check(archiveRemote) }

    func run() throws {
        let rclone = Rclone(archiveRemote, isInteractive: true)
        func list() throws -> RemoteListing { try RemoteListing(rclone.list(archiveRemote, CancellationToken())) }
        guard try list().isUnused else {
            throw StorageError.rejected(
                "\(archiveRemote) is not empty. A cluster needs no mark to restore its data; to start empty, "
                    + "use another path")
        }
        try rclone.add([.newArchive], scratchParent: nil)
        // A cluster that has been waiting may already have uploaded a file.
        guard try list().verdict != .noData else {
            throw StorageError.failed(
                "\(archiveRemote) has accepted the mark, but does not list it; check the path with `rclone lsf`. Some stores "
                    + "need a slash at its end")
        }
        Output.print("marked \(archiveRemote) as new: a cluster may start empty while it has no data")
    }
}

struct ChooseCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "choose", abstract: "Choose the state that --initial-restore takes from a remote archive.",
        discussion: """
            Adds records to the archive, and deletes nothing. The choice lapses when another timeline grows or begins. \
            With --to it also lapses when the chosen one grows, so stop the members first.
            """
    ).withExamples("--archive-remote s3:backups/prod", "--archive-remote s3:backups/prod --to '1h ago'")

    @Option(help: RemoteOptions.help)
    var archiveRemote: String

    @Option(help: ArgumentHelp("The timeline to restore. If there are several, omit it to list them.", valueName: "id"))
    var timeline: String?

    @OptionGroup var until: TargetOptions

    @Option(help: ArgumentHelp("Where to put the downloads. Defaults to TMPDIR or /tmp.", valueName: "dir"))
    var scratchDir: String?

    func validate() throws { try RemoteOptions.check(archiveRemote) }

    func run() throws {
        let rclone = Rclone(archiveRemote, isInteractive: true)
        let source = ArchiveSource(rclone, scratchPrefix: scratchDir.map { $0 + "/etclite" })
        let listing = try RemoteListing(source.list(archiveRemote))
        let plan = try ArchiveRestore(archiveRemote, source: source, timeline: timeline, to: until.to, in: until.space)
        // The restore does not count a timeline that has lost all its files.
        guard timeline != nil || listing.timelines == [plan.timeline] else {
            throw StorageError.rejected(
                "\(archiveRemote) has lost the files of a timeline; to accept that, add --timeline \(plan.timeline)")
        }
        let records = listing.choice(of: plan.timeline, at: until.to == nil ? nil : plan.target.index)
        try rclone.add(records, scratchParent: scratchDir)
        let state = until.to == nil ? "at its end, which is now" : "at"
        Output.print("chose timeline \(plan.timeline) \(state) \(plan.target.label)")
        Output.print(
            "a cluster whose members are all empty restores that, unless \(until.to == nil ? "another" : "any") "
                + "timeline grows first")
    }
}

extension Rclone {
    /// - Parameter scratchParent: Nil uses `TMPDIR`.
    fileprivate func add(_ records: [RemoteRecord], scratchParent: String?) throws(StorageError) {
        let scratch = try ScratchDirectory(prefix: scratchParent.map { $0 + "/etclite" })
        defer { withExtendedLifetime(scratch) {} }
        try add(records, scratch: scratch.path + "/record")
    }
}
