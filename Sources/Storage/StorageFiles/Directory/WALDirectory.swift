import Glibc
import OperatorText

/// The directory that `--wal-dir` names. It holds the Raft log of one data directory, and may hold unrelated files.
///
///     <wal-dir>/
///     ├── log.db  (-wal), log.db.end     as in `member/` otherwise
///     ├── log.db.owner                   the data directory that the log belongs to (`DirectoryLink`)
///     ├── log.db.lock                    held while a server runs (`WALDirectoryLock`)
///     ├── log.db.incoming                a log that is being moved here (`LogPlacement`)
///     └── log.db.reserve                 space for starting on a full disk (`BallastFile`)
package struct WALDirectory {
    package let path: String

    package init(path: String) { self.path = DataDirectory(path: path).path }

    var log: String { path + "/log.db" }
    package var incomingLog: String { log + ".incoming" }
    var ballastFile: String { log + ".reserve" }
    var lockFile: String { log + ".lock" }
    var ownerFile: String { log + ".owner" }
    var owner: DirectoryLink? { DirectoryLink(file: ownerFile) }

    /// Throws unless this directory can take the log of `directory`. Changes nothing.
    package func requireVacant(for directory: DataDirectory) throws(StorageError) {
        guard !FileOperations.isSame(path, directory.member) else { return }
        var existing = path
        while FileOperations.kind(existing) == nil, existing != "." { existing = FileOperations.directoryOf(existing) }
        let isDirectory = FileOperations.isDirectory(existing)
        guard isDirectory, access(existing, W_OK | X_OK) == 0 else {
            let reason = FileOperations.errorText(isDirectory ? errno : ENOTDIR)
            throw .rejected(
                "cannot write to WAL directory \(path): \(existing): \(reason). To see why, run: namei -l \(quoted)")
        }
        let isForeignMove = FileOperations.exists(incomingLog) && !isOwned(by: directory)
        guard FileOperations.kind(log) != nil || isForeignMove else { return }
        let origin =
            isOwned(by: directory) || owner?.path == directory.path
            ? "the log of what \(directory.path) held before it was emptied or replaced"
            : "the log of \(owner?.path ?? "another data directory"), not of \(directory.path)"
        throw .rejected(
            "WAL directory \(path) holds \(origin). Use that data directory, or give each member its own --wal-dir. "
                + "If that data is no longer in use, to set its log aside, run: mv \(quoted)/log.db* \"$(mktemp -d \(quoted)/old.XXXX)\""
        )
    }

    /// Rejects a new member where an etcd member has its WAL: its data directory is probably not mounted, or misspelt.
    func requireNoEtcdWAL(for directory: DataDirectory) throws(StorageError) {
        guard FileOperations.names(in: path).contains(where: { $0.hasSuffix(".wal") }) else { return }
        throw .rejected(
            "WAL directory \(path) holds the WAL of an etcd member, but \(directory.path) holds no member. Start with that "
                + "member's --data-dir and --import-etcd, or choose another --wal-dir. To see the files, run: ls -l \(quoted)"
        )
    }

    /// Throws unless the log here is that of `directory`, whose link has `token`.
    func requireLog(of directory: DataDirectory, token: String) throws(StorageError) {
        guard let owner, owner.token == token else {
            let problem =
                owner != nil
                ? "holds another log now"
                : access(ownerFile, R_OK) != 0 && errno == EACCES ? "is not readable" : "does not hold it"
            throw .rejected(
                "\(directory.path) keeps its Raft log in WAL directory \(path), which \(problem). Mount that disk. If the log "
                    + "was moved, name its directory with --wal-dir, or in the second line of \(directory.walLinkFile). If it "
                    + "is lost, replace this member or restore a backup. To see what is there, run: ls -l \(quoted)")
        }
        // A directory that was renamed keeps its log. It is a copy if the original is still there and uses this log.
        let original = DataDirectory(path: owner.path)
        guard !isOwned(by: directory), original.walLink?.token == token,
            FileOperations.isSame(original.logDirectory, path)
        else { return }
        throw .rejected(
            "\(directory.path) is a copy of \(original.path), and the log in WAL directory \(path) belongs to the original. "
                + "Copy that directory too and name the copy with --wal-dir, or in the second line of \(directory.walLinkFile). "
                + "For a copy in one file, run: etcliteutl backup \(SafeText.shellQuoted(original.path)) backup.db")
    }

    func isOwned(by directory: DataDirectory) -> Bool {
        owner.map { FileOperations.isSame($0.path, directory.path) } ?? false
    }

    /// Removes the log. `log.db` goes first, so that it never exists without its WAL.
    func removeLog() throws(StorageError) {
        guard FileOperations.names(in: path).contains(where: { $0.hasPrefix("log.db") }) else { return }
        try FileOperations.remove(log)
        try FileOperations.synchronize(path)
        try removeCompanions()
        try FileOperations.remove(lockFile)
    }

    func removeCompanions() throws(StorageError) {
        for suffix in [".incoming", "-wal", "-shm", "-journal", ".end", ".commit", ".reserve", ".owner"] {
            try FileOperations.remove(log + suffix)
        }
    }

    private var quoted: String { SafeText.shellQuoted(path) }
}
