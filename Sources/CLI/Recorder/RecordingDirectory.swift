import Glibc
import HistoryStore
import Members
import Raft
import RaftLog
import Recovery
import StateTransfer
import StorageFiles

/// The locked data directory of a recorder, and the two ways in which a listing becomes its state. The store must be
/// closed for both.
final class RecordingDirectory {
    /// Begins the origin of a recording whose `ExcludedPrefixes.key` is its own, and not that of a restored cluster.
    static let excludingOrigin = "recorded with --exclude-prefix"

    let files: DataDirectory
    /// Keeps out a second recorder even while there is no `member`.
    private let descriptor: Int32

    init(_ path: String) throws {
        files = DataDirectory(path: path)
        try files.requireUsable()
        try files.requireSupportedFormat()
        try FileOperations.makeDurableDirectory(files.path)
        descriptor = open(files.path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        guard descriptor >= 0 else { throw FileOperations.makeError("cannot open \(path)", errno) }
        // Any user who may read the directory can lock it, so the private lock of a recording decides, once there is
        // one.
        let isLocked = flock(descriptor, LOCK_EX | LOCK_NB) != 0 && errno == EWOULDBLOCK
        if isLocked, try !hasRecording() || files.lockHolder != .unlocked {
            throw StorageError.rejected(
                "another recorder is using \(path); stop it first, or choose another --data-dir")
        }
        if try hasRecording() { try files.lock() }
    }

    deinit {
        files.unlock(isClean: true)
        close(descriptor)
    }

    func hasRecording() throws -> Bool {
        if FileOperations.isAbsent(files.member) { return false }
        if MarkerFile.recording.exists(in: files) { return true }
        throw StorageError.rejected("\(files.path) belongs to a server, not to a recorder; choose another --data-dir")
    }

    /// The data directory that a timeline moves to when it ends.
    func path(ofEnded timeline: Timeline) -> String { "\(files.path)/timeline-\(timeline)" }

    func startTimeline(with listing: Listing, ending old: Timeline?) throws {
        let cluster = ClusterID(listing.head.cluster)
        let member = MemberID(.random(in: 1 ... .max))
        let origin =
            "\(listing.isExcluding ? Self.excludingOrigin : "recorded") from revision \(listing.head.revision) on"
        let identity = Identity(member: member, cluster: cluster, origin: origin)
        try listing.builder.build { (new: DataDirectory) throws(StorageError) in
            let start = try listing.write(
                to: new.stateDatabase, after: 0, member: member, timeline: .random(in: 2 ... .max),
                format: FormatVersion.latest
            )
            .applied
            try LogStore.create(
                new.log, identity: identity, hardState: HardState(term: start.term, commit: start.index),
                start: ChainLink(position: start, checksum: 0))
            try MarkerFile.recording.create(in: new)
        } beforeRename: { () throws(StorageError) in
            guard let old else { return }
            let ended = DataDirectory(path: path(ofEnded: old))
            try FileOperations.makeDurableDirectory(ended.path)
            try FileOperations.renameWithoutReplacing(files.member, to: ended.member)
            files.unlock(isClean: true)
            Failpoint.hit("record.set-aside")
        }
        try files.lock()
    }

    /// Saves the state as a backup, unless the history can restore it. Returns the path of that file.
    func preserveState(at index: Index, of timeline: Timeline) throws -> String? {
        let history = try? HistoryDirectory(of: files, cluster: timeline.cluster)
        if history?.restorable.contains(where: { $0.contains(index.value) }) == true { return nil }
        let path = "\(files.path)/before-gap-\(timeline)-\(index).db"
        if FileOperations.isAbsent(path) {
            _ = try BackupFile.make(of: DirectoryReader(files), to: path, progress: nil)
        }
        return path
    }

    /// Installs the listing like a leader's snapshot, which leaves a gap in the history. The recording keeps its format,
    /// so that the previous release can still continue it.
    ///
    /// - Parameter clockSteps: The count so far. Readers of an archive find the steps by bisection, so it must not
    ///   start again.
    func continueTimeline(_ timeline: Timeline, with listing: Listing, clockSteps: Int64) throws {
        let log = try LogStore(files.log)
        let path = listing.builder.scratch + "/state.db"
        let state = try listing.write(
            to: path, after: log.tail.position.index, member: log.identity.member, timeline: timeline.number,
            format: log.format, clockSteps: clockSteps)
        try SnapshotInstall.stage(path, in: files)
        try log.beginInstall(at: ChainLink(position: state.applied, checksum: 0), stateHash: state.hash.hex)
        _ = try SnapshotInstall.resume(in: files, log: log)
        try log.close()
    }
}
