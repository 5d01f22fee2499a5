import Archiving
import HistoryStore
import Logging
import Recovery
import StorageFiles

/// `--initial-restore`: gives the member that bootstraps a cluster the data of a backup, an etcd snapshot or an archive.
enum InitialRestore {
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
        let files = ArchiveSource(scratchPrefix: builder.scratch + "/files")
        let archived = try ownArchives(configuration.history, files: files, scratch: builder.scratch).map {
            TimelineEnds(of: $0)
        }
        let member = firstMember(configuration, knownEnd: archived.map(\.highest).max() ?? 0)
        var notices = archived.flatMap(\.notices)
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

    /// The archives that this member will write to, and in which earlier clusters may have left their revisions.
    ///
    /// - Throws: If one cannot be listed, because it must not pass for one without timelines.
    private static func ownArchives(_ settings: HistorySettings, files: ArchiveSource, scratch: String)
        throws(StorageError) -> [Archive]
    {
        var archives = [Archive?]()
        if let directory = settings.archiveDirectory, FileOperations.isDirectory(directory) {
            _ = try FileOperations.list(directory)
            archives.append(Archive(directory, source: files))
        }
        if let remote = settings.archiveRemote {
            let source = ArchiveSource(
                Rclone(remote), scratchPrefix: scratch + "/remote",
                cancellation: CancellationToken(when: { Signals.isShutdownPending }))
            do throws(StorageError) { _ = try source.list(remote) } catch {
                throw .failed(
                    "the new revisions must be above those in the archive, but \(error). If that archive is lost, "
                        + "start once without --archive-remote, and restart the clients of the earlier cluster")
            }
            archives.append(Archive(remote, source: source))
        }
        return archives.compactMap { $0 }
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
    static func firstMember(_ configuration: ServerConfiguration, knownEnd: UInt64) -> Restore {
        var member = Restore(
            name: configuration.name, peerURLs: configuration.initialAdvertisePeerURLs.map(\.text), bump: nil)
        member.knownEnd = knownEnd
        member.marksCompacted = true
        member.mayDropAuth = !configuration.rootPasswordFile.isEmpty
        member.isMembershipExplicit = true
        return member
    }

    /// Moves the restored member into the open directory, and opens that again.
    static func install(in directory: DataDirectory) throws(StorageError) {
        let work = workDirectory(in: directory)
        try BootstrapStage.provisional.record(in: work)
        try FileOperations.removeTree(directory.member)
        directory.unlock()
        Failpoint.hit("auto-join.restored")
        try FileOperations.renameWithoutReplacing(work.member, to: directory.member)
        try FileOperations.removeTree(work.path)
        _ = try directory.openForServing()
    }
}
