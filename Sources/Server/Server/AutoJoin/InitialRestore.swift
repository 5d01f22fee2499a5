import HistoryStore
import Logging
import Recovery
import ReplicaRuntime
import StorageFiles

/// `--initial-restore`: gives the founder of a cluster the data of a backup, an etcd snapshot or an archive.
enum InitialRestore {
    /// The Unix time in microseconds. The flag stays set, so earlier clusters may have started from the same source,
    /// and their clients may still run. No archive need tell their revisions, but no cluster makes more than one in a
    /// microsecond.
    private static var clockRevision: UInt64 { UInt64(clamping: WallClock.systemTime / 1000) }

    /// Replaces the open directory, which holds no member, and opens it again. After a crash it is still empty, or
    /// complete.
    static func run(_ configuration: ServerConfiguration, in directory: DataDirectory) throws(StorageError) {
        let source = configuration.initialRestore
        guard !FileOperations.resolved(source).hasPrefix(FileOperations.resolved(directory.path) + "/member") else {
            throw .rejected("the restore would remove \(source); move it out of the data directory")
        }
        let log = Logger(label: "auto-join")
        log.notice("restoring \(source)")
        let builder = try makeBuilder(in: directory)
        // An archive that cannot be listed must not pass for one without timelines.
        if let archive = configuration.history.archiveDirectory, FileOperations.isDirectory(archive) {
            _ = try FileOperations.list(archive)
        }
        let files = ArchiveSource(remote: nil, scratchPrefix: builder.scratch + "/files")
        let archived = configuration.history.archiveDirectory.flatMap { Archive($0, source: files) }.map {
            TimelineEnds(of: $0)
        }
        let member = founder(configuration, minRevision: archived?.safeRevision ?? 0)
        var notices = archived?.notices ?? []
        if FileOperations.isDirectory(source) {
            if let timelines = Archive(source)?.directories, timelines.count > 1 {
                throw .rejected(
                    "\(source) has several timelines; compare them with `etcliteutl status \(source)`, "
                        + "and set --initial-restore to one of: " + timelines.sorted().joined(separator: ", "))
            }
            let plan = try ArchiveRestore(source, source: files)
            notices += try plan.run(as: member, with: builder).notices + plan.notices
        } else {
            notices += try member.run(source, with: builder).notices
        }
        for notice in Set(notices).sorted() { log.warning("\(notice)") }
        try install(in: directory)
    }

    /// The place of the restored member until it is installed.
    static func workDirectory(in directory: DataDirectory) -> DataDirectory {
        DataDirectory(path: directory.path + "/member.restored")
    }

    static func makeBuilder(in directory: DataDirectory) throws(StorageError) -> DirectoryBuilder {
        let path = workDirectory(in: directory).path
        try FileOperations.removeTree(path)
        return try DirectoryBuilder(path)
    }

    /// The only member of the new cluster, which the others join.
    static func founder(_ configuration: ServerConfiguration, minRevision: UInt64) -> Restore {
        var member = Restore(
            name: configuration.name, peerURLs: configuration.initialAdvertisePeerURLs.map(\.text),
            token: Restore.randomToken(), indexBump: TimelineEnds.bumpStep)
        member.minRevision = max(minRevision, clockRevision)
        member.marksCompacted = true
        member.isMembershipExplicit = true
        return member
    }

    /// Moves the restored member into the open directory, and opens that again.
    static func install(in directory: DataDirectory) throws(StorageError) {
        let work = workDirectory(in: directory)
        try FoundingStage.provisional.record(in: work)
        try FileOperations.removeTree(directory.member)
        directory.unlock()
        Failpoint.hit("auto-join.restored")
        try FileOperations.renameWithoutReplacing(work.member, to: directory.member)
        try FileOperations.removeTree(work.path)
        _ = try directory.openForServing()
    }
}
