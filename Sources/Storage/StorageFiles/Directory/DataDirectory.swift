import Glibc
import OperatorText
import SQLite

/// A member's data directory: its paths and its lock.
///
///     <data-dir>/                 mode 0700 if created here; an existing mode is kept, as it may grant read access
///     ├── member.partial/         an offline command's work directory, until `member` is complete (`DirectoryBuilder`)
///     ├── etcd-original/          etcd's files from before --import-etcd, which also adds member/import
///     ├── former-members/ID/      the `member` of an earlier identity, which --auto-join has set aside
///     └── member/
///         ├── lock                held while a server runs; contains the pid
///         ├── log.db  (-wal)      the Raft log: identity, hard state, entries, compaction point
///         ├── log.db.end          a lower bound of the log's end (`LogEndMarker`)
///         ├── log.db.commit       a lower bound of the commit index (`CommitMarker`)
///         ├── wal-dir             present if those two are in a `WALDirectory`; log.db is then a symbolic link
///         ├── tree.db (-wal)      the state database: keys, events, members, applied position
///         ├── tree.db-checkpoint  the progress of the last checkpoint (`CheckpointMarker`)
///         ├── tree.db.incoming    a snapshot that is being installed
///         ├── history/            log segments and base snapshots (`HistoryFile`)
///         ├── needs-healing/      present while tree.db must not be served; becomes damaged/ (`CorruptionMarker`)
///         ├── peers               the other members' peer URLs (`PeerAddresses`)
///         ├── forced              --force-new-cluster has acted (`MarkerFile.forced`)
///         ├── founding            with `provisional`, the stage of a cluster that --auto-join is founding
///         ├── restore             this host's vote in a restore of several members (`RestoreVote`)
///         ├── provisional.db      stands in for log.db until those have agreed
///         ├── hold                the seconds to wait after a restore that has ended leases
///         ├── backfilled          the rows from format 1 are classified (`MarkerFile.backfilled`)
///         ├── lost-pages          tree.db has pages that nothing refers to (`MarkerFile.lostPages`)
///         ├── recording           the directory belongs to a recorder (`MarkerFile.recording`)
///         ├── forgotten           the last `Forgetting` that this member has carried out
///         ├── snap/db             for scripts that look for etcd's database (`EtcdMarker`)
///         ├── reserve             space for starting on a full disk (`BallastFile`)
///         └── transfer/           unfinished copies; emptied at start-up
package final class DataDirectory {
    package let path: String
    private var lockDescriptor: Int32 = -1
    private var placement: LogPlacement?
    /// Whether the previous server was killed or crashed, which leaves its pid in the lock file.
    package private(set) var endedUncleanly = false

    package init(path: String) {
        var trimmed = path
        while trimmed.count > 1, trimmed.hasSuffix("/") { trimmed.removeLast() }
        self.path = trimmed
    }

    deinit { unlock() }

    package var member: String { path + "/member" }
    package var partialMember: String { path + "/member.partial" }
    package var etcdOriginal: String { path + "/etcd-original" }
    package var importingMember: String { path + "/member.import" }
    package var importRecord: String { member + "/import" }
    package var log: String { awaitsAgreement ? provisionalLog : logDirectory + "/log.db" }
    package var stateDatabase: String { member + "/tree.db" }
    package var databasesAndWALs: [String] { [log, log + "-wal", stateDatabase, stateDatabase + "-wal"] }
    /// The path of a staged snapshot that is about to replace the state database.
    package var incomingStateDatabase: String { stateDatabase + ".incoming" }
    package var history: String { member + "/history" }
    package var transfer: String { member + "/transfer" }
    package var lockFile: String { member + "/lock" }
    var ballastFile: String { member + "/reserve" }
    /// The directory from which `openForServing` moved the log, if it did.
    package var previousLogDirectory: String? { placement?.previousDirectory }

    /// Whether the directory already has a member. The bootstrap flags are then ignored.
    package var isInitialised: Bool {
        FileOperations.exists(log) || FileOperations.exists(walLinkFile) && FileOperations.exists(stateDatabase)
    }

    /// Creates missing directories, takes the lock, and moves the log if it is elsewhere. Returns the names of
    /// unexpected files.
    ///
    /// - Parameter walDirectory: The directory for the log; nil for `member/`.
    package func openForServing(walDirectory: String? = nil) throws(StorageError) -> [String] {
        try requireUsable(walDirectory: walDirectory)
        if MarkerFile.recording.exists(in: self) {
            throw .rejected(
                "\(path) is a recording of another cluster, and cannot be served. To make a member with its keys, run: "
                    + "etcliteutl restore --archive \(SafeText.shellQuoted(history)) --data-dir NEW")
        }
        let wal = walDirectory.map(WALDirectory.init)
        if let wal, !isInitialised, FileOperations.kind(walLinkFile) == nil {
            try wal.requireVacant(for: self)
            if !FileOperations.exists(importRecord) { try wal.requireNoEtcdWAL(for: self) }
        }
        try FileOperations.makeDirectories(path)
        if FileOperations.exists(path + "/proxy"), FileOperations.exists(member) {
            throw .rejected("invalid datadir. Both member and proxy directories exist.")
        }
        if holdsEtcdFiles, isInitialised {
            throw .rejected(
                "\(member) has etclite's data, but also files of etcd or a snapshot in snap or wal; move those away. To restore "
                    + "a snapshot, use etcliteutl restore")
        }
        if holdsEtcdFiles {
            throw .rejected(
                "\(path) belongs to etcd (it has files in member/wal or member/snap); give etclite its own directory with --data-dir"
            )
        }
        if FileOperations.exists(partialMember) {
            // An empty member would look like a restore that lost all data, and would be in the way of the next
            // attempt.
            guard FileOperations.exists(member) else {
                throw .rejected(
                    "a restore into \(path) is running or was interrupted; run it to its end, or remove \(partialMember)"
                )
            }
            // Left empty by a crash right after `member` moved out of it.
            rmdir(partialMember)
        }
        try FileOperations.makeDirectories(member)
        guard access(member, R_OK | W_OK | X_OK) == 0 else {
            throw .rejected(
                "cannot write to member directory: \(member): \(FileOperations.errorText(errno)); "
                    + "grant this user read and write permission, or choose another --data-dir")
        }
        for file in databasesAndWALs where FileOperations.exists(file) {
            guard access(file, R_OK | W_OK) == 0 else {
                throw .rejected(
                    "cannot write to \(file): \(FileOperations.errorText(errno)); it must belong to the user that the server runs as"
                )
            }
        }
        try lock()
        placement = try LogPlacement(self, in: walDirectory)
        for directory in [member, logDirectory] { try FileOperations.synchronize(directory, isStrict: true) }
        try emptyTransferDirectory()
        return FileOperations.names(in: path).filter {
            !["member", "proxy", "fixtures", "lost+found", "etcd-original", "former-members"].contains($0)
        }
    }

    /// Removes the unfinished copies of an earlier process.
    package func emptyTransferDirectory() throws(StorageError) {
        try FileOperations.makeDirectories(transfer)
        for name in FileOperations.names(in: transfer) { try FileOperations.remove(transfer + "/" + name) }
    }

    /// Throws if a directory without a log has other files of a member. They may be the last copy of the keys, and an
    /// empty member would tell its clients that all keys were deleted.
    package func requireNoRemains() throws(StorageError) {
        let marker = CorruptionMarker(in: self)
        let hasHistory = try FileOperations.list(history).contains { $0.contains(".db") }
        let remains =
            [stateDatabase] + (hasHistory ? [history] : [])
            + [
                stateDatabase + "-wal", incomingStateDatabase, marker.path, marker.keptPath,
                LogFiles.endMarkerPath(of: log),
            ]
        guard let found = remains.first(where: { !FileOperations.isAbsent($0) }) else { return }
        let quote = SafeText.shellQuoted
        let step =
            switch found {
            case stateDatabase:
                "To save its keys, run: etcliteutl salvage \(quote(path)) --into \(quote(path + ".salvaged"))"
            case history:
                "To get its keys from the history, run: "
                    + "etcliteutl restore --archive \(quote(history)) --data-dir \(quote(path + ".restored"))"
            default: "To see what is left, run: ls -lR \(quote(member))"
            }
        throw .rejected(
            "\(found) exists but \(log) is missing or empty, and the member cannot start without its log. Put the files back, "
                + "restore a backup, or move \(member) away to start as a new member. \(step)")
    }

    /// SQLite opens paths of up to 512 bytes. The rest is for the names inside the directory.
    private static let maxPathBytes = 360

    /// Throws unless SQLite can keep databases in this directory, which need not exist. Changes nothing.
    package func requireUsable(walDirectory: String? = nil) throws(StorageError) {
        if let problem = SQLiteLibrary.problem { throw .rejected(problem) }
        for case let path? in [path, walDirectory] where FileSystem.simulated == nil {
            // Swift has replaced the invalid bytes of an argument, so the path would name another directory.
            guard !path.unicodeScalars.contains("\u{fffd}") else {
                throw .rejected("the path \(path) is not valid UTF-8; rename the directory, or choose another")
            }
            let absolute = path.hasPrefix("/") ? path : FileOperations.resolved(".") + "/" + path
            var existing = absolute
            while existing.count > 1, !FileOperations.exists(existing) {
                existing = FileOperations.directoryOf(existing)
            }
            let bytes = FileOperations.resolved(existing).utf8.count + absolute.utf8.count - existing.utf8.count
            guard bytes <= Self.maxPathBytes else {
                throw .rejected(
                    "the path \(path) is too long for SQLite: it has \(bytes) bytes in full, and the limit is "
                        + "\(Self.maxPathBytes); choose a shorter one, or bind-mount the directory at one")
            }
        }
    }

    /// Moves the log of a stopped member to a WAL directory.
    package func moveLog(to walDirectory: String) throws(StorageError) {
        try lock()
        // A lock file of root would keep the server's user out.
        FileOperations.copyPermissions(from: stateDatabase, to: lockFile)
        defer { unlock(isClean: !endedUncleanly) }
        placement = try LogPlacement(self, in: walDirectory)
    }

    /// The parent of the directories that `setAside` makes.
    package var formerMembers: String { path + "/former-members" }

    /// Leaves the directory without a member, in one rename, and deletes nothing.
    ///
    /// - Parameter name: The ID of the member.
    /// - Returns: The data directory that now has the files, with the log even if that was in a WAL directory.
    package func setAside(as name: String) throws(StorageError) -> String {
        try lock()
        defer { unlock() }
        placement = try LogPlacement(self, in: nil)
        var former = DataDirectory(path: formerMembers + "/" + name)
        // A copy of one volume can return several times.
        for number in 2... {
            guard FileOperations.exists(former.member) else { break }
            former = DataDirectory(path: formerMembers + "/\(name).\(number)")
        }
        try FileOperations.makeDurableDirectory(former.path)
        Failpoint.hit("auto-join.setting-aside")
        try FileOperations.renameWithoutReplacing(member, to: former.member)
        try FileOperations.synchronize(path)
        return former.path
    }

    /// Takes the lock that keeps a server out.
    package func lock() throws(StorageError) {
        let descriptor = open(lockFile, O_RDWR | O_CREAT | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else {
            throw .rejected("cannot write to member directory: open \(lockFile): \(FileOperations.errorText(errno))")
        }
        // A tool that asks for the `lockHolder` must not make a start fail.
        for _ in 0..<100 {
            guard flock(descriptor, LOCK_EX | LOCK_NB) != 0, lockHolder == .unlocked else { break }
            usleep(50_000)
        }
        guard flock(descriptor, LOCK_EX | LOCK_NB) == 0 else {
            let code = errno
            defer { close(descriptor) }
            guard code == EWOULDBLOCK else {
                throw .rejected("cannot lock \(lockFile): \(FileOperations.errorText(code))")
            }
            var text = [UInt8](repeating: 0, count: 32)
            let count = max(read(descriptor, &text, text.count), 0)
            let pid = String(decoding: text.prefix(count).prefix { $0 >= 0x30 && $0 <= 0x39 }, as: UTF8.self)
            throw .rejected(
                "data directory \(path) is in use by process \(pid.isEmpty ? "(unknown)" : pid); "
                    + "stop it first, or choose another --data-dir")
        }
        var status = stat()
        endedUncleanly = fstat(descriptor, &status) == 0 && status.st_size > 0
        let text = Array("\(getpid())\n".utf8)
        // Overwrite instead of truncating first. On a full disk the write could then fail, and the next start would
        // mistake a crash for a clean shutdown.
        var written = pwrite(descriptor, text, text.count, 0)
        // After a clean shutdown the file is empty and needs a new block.
        if written < text.count {
            _ = BallastFile.release(in: self)
            written = pwrite(descriptor, text, text.count, 0)
        }
        guard written == text.count, ftruncate(descriptor, off_t(text.count)) == 0 else {
            let code = written < 0 || written == text.count ? errno : ENOSPC
            close(descriptor)
            let reason = "cannot write to member directory: \(lockFile): \(FileOperations.errorText(code))"
            throw code == ENOSPC || code == EDQUOT ? .diskFull(reason) : .rejected(reason)
        }
        lockDescriptor = descriptor
    }

    /// Releases the lock. The file stays, because removing it would race with the next holder. An empty file marks a
    /// clean shutdown.
    package func unlock(isClean: Bool = false) {
        placement = nil
        if lockDescriptor >= 0 {
            if isClean { _ = ftruncate(lockDescriptor, 0) }
            close(lockDescriptor)
        }
        lockDescriptor = -1
    }

    /// The holder of a data directory's lock.
    package enum LockHolder: Equatable, Sendable {
        case unlocked
        /// A running server; the pid is nil if it cannot be read.
        case process(Int?)
        /// The lock file cannot be opened.
        case unknown
    }

    /// Takes a shared lock for a moment, because `/proc/locks` omits the locks of other containers and hosts.
    package var lockHolder: LockHolder {
        let descriptor = open(lockFile, O_RDONLY | O_CLOEXEC | O_NONBLOCK)
        // A server keeps its PID in the file.
        guard descriptor >= 0 else {
            return FileOperations.isAbsent(lockFile) || FileOperations.size(lockFile) == 0 ? .unlocked : .unknown
        }
        defer { close(descriptor) }
        guard flock(descriptor, LOCK_SH | LOCK_NB) != 0 else {
            // Closing would not release it while a child process that is just starting has a copy of the descriptor.
            flock(descriptor, LOCK_UN)
            return .unlocked
        }
        // No server starts on a file system without locks.
        guard errno == EWOULDBLOCK else { return .unlocked }
        return .process(FileOperations.readSystemFile(lockFile).flatMap { Int($0.prefix { $0.isNumber }) })
    }

    /// Whether etcd has a database, a snapshot or a WAL here. Empty directories, which installers create, do not count.
    package var holdsEtcdFiles: Bool {
        for name in ["snap", "wal"] where FileOperations.isDirectory(member + "/" + name) {
            let directory = member + "/" + name
            if access(directory, R_OK | X_OK) != 0, !isInitialised { return true }
            if FileOperations.names(in: directory).contains(where: { $0.hasSuffix("." + name) }) { return true }
        }
        let database = member + "/snap/db"
        guard let bytes = FileOperations.size(database), !EtcdMarker.isMarker(database) else { return false }
        // A corrupt marker must not stop a member. bbolt's smallest file has four pages.
        return !isInitialised || bytes > 4096 && !EtcdMarker.isStateDatabase(in: member)
    }
}
