import HistoryStore
import Logging
import Recovery
import StorageFiles

/// `--initial-restore`: gives the founder of a cluster the data of a backup, an etcd snapshot or an archive.
enum InitialRestore {
    /// Clients of the earlier cluster may still run, and have seen later revisions. etcd recommends this much for Kubernetes.
    private static let bump: UInt64 = 1_000_000_000

    /// Replaces the open directory, which holds no member, and opens it again. After a crash it is still empty, or complete.
    static func run(_ configuration: ServerConfiguration, in directory: DataDirectory) throws(StorageError) {
        let source = configuration.initialRestore
        let work = DataDirectory(path: directory.path + "/member.restored")
        guard !FileOperations.resolved(source).hasPrefix(FileOperations.resolved(directory.path) + "/member") else {
            throw .rejected("the restore would remove \(source); move it out of the data directory")
        }
        let log = Logger(label: "auto-join")
        log.notice("restoring \(source)")
        var member = Restore(
            name: configuration.name, peerURLs: configuration.initialAdvertisePeerURLs.map(\.text), token: Restore.randomToken(),
            indexBump: bump)
        member.marksCompacted = true
        try FileOperations.removeTree(work.path)
        let builder = try DirectoryBuilder(work.path)
        let notices: [String]
        if FileOperations.isDirectory(source) {
            if let timelines = Archive(source)?.directories, timelines.count > 1 {
                throw .rejected(
                    "\(source) has several timelines; compare them with etcliteutl status, and set --initial-restore to one of: "
                        + timelines.sorted().joined(separator: ", "))
            }
            let plan = try ArchiveRestore(source, source: ArchiveSource(remote: nil, scratchPrefix: builder.scratch + "/files"))
            notices = try plan.run(as: member, with: builder).notices + plan.notices
        } else {
            notices = try member.run(source, with: builder).notices
        }
        for notice in notices { log.warning("\(notice)") }
        try FoundingStage.provisional.record(in: work)
        try FileOperations.removeTree(directory.member)
        directory.unlock()
        Failpoint.hit("auto-join.restored")
        try FileOperations.renameWithoutReplacing(work.member, to: directory.member)
        try FileOperations.removeTree(work.path)
        _ = try directory.openForServing()
    }
}
