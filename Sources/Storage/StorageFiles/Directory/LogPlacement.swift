import Glibc

/// Puts the Raft log where `--wal-dir` says, and holds the lock of that directory. Runs under the lock of the data
/// directory.
///
/// `member/wal-dir` alone decides where the log is. A move copies the log, with `log.db` under the name
/// `log.db.incoming`; commits by writing or removing `member/wal-dir`; removes the source; and renames the copy. After
/// a crash, the next start discards an uncommitted copy and finishes a committed one.
final class LogPlacement {
    private unowned let directory: DataDirectory
    /// `member/`, as a place for the log.
    private let member: WALDirectory
    private var lock: WALDirectoryLock?
    /// The directory from which the log was moved, if it was.
    private(set) var previousDirectory: String?

    /// - Parameter requested: Nil for `member/`.
    init(_ directory: DataDirectory, in requested: String?) throws(StorageError) {
        self.directory = directory
        member = WALDirectory(path: directory.member)
        let target = requested.flatMap { FileOperations.isSame($0, directory.member) ? nil : WALDirectory(path: $0) }
        guard FileOperations.kind(directory.walLinkFile) != nil else {
            if FileOperations.exists(member.incomingLog) {
                try FileOperations.rename(member.incomingLog, to: member.log)
            }
            try directory.requireOwnLog()
            if let target { try move(from: member, to: target) }
            return
        }
        let recorded = WALDirectory(path: directory.logDirectory)
        if let target, let token = directory.walLink?.token, target.owner?.token == token {
            try target.requireLog(of: directory, token: token)
            lock = try WALDirectoryLock(target, for: directory)
            try requireCurrent(target, insteadOf: recorded, token: token)
            try finishMove(to: target)
            try pair(with: target, token: token)
        } else {
            try directory.requireOwnLog()
            let sourceLock = try WALDirectoryLock(recorded, for: directory)
            defer { withExtendedLifetime(sourceLock) {} }
            try finishMove(to: recorded)
            try move(from: recorded, to: target)
        }
    }

    /// Rejects a copy of the WAL directory that is older than the directory in use. It would lack votes and entries.
    private func requireCurrent(_ copy: WALDirectory, insteadOf recorded: WALDirectory, token: String)
        throws(StorageError)
    {
        guard recorded.owner?.token == token, recorded.isOwned(by: directory), FileOperations.exists(recorded.log),
            try LogFiles.readEndMarker(of: recorded.log) != LogFiles.readEndMarker(of: copy.log)
        else { return }
        throw .rejected(
            "WAL directory \(copy.path) holds an outdated copy of the log in \(recorded.path); start with --wal-dir "
                + "\(recorded.path), or empty \(copy.path) so that the log is moved there")
    }

    /// - Parameter target: Nil for `member/`.
    private func move(from source: WALDirectory, to target: WALDirectory?) throws(StorageError) {
        let hasLog = FileOperations.exists(source.log)
        // The start fails for the missing log, which the operator may yet put back.
        guard hasLog || !FileOperations.exists(directory.stateDatabase) else { return }
        // The inspection needs the `-shm` file, which is not copied.
        if hasLog { _ = try LogFiles.frames(inWALOf: source.log) }
        if let target {
            try target.requireVacant(for: directory)
            if !FileOperations.exists(target.path) {
                try FileOperations.makeDurableDirectory(target.path)
                FileOperations.copyPermissions(from: directory.member, to: target.path)
            }
            lock = try WALDirectoryLock(target, for: directory)
            // Another member may have come first.
            try target.requireVacant(for: directory)
            let token = String(UInt64.random(in: 1 << 60...UInt64.max), radix: 16)
            try target.removeCompanions()
            try DirectoryLink(token: token, path: FileOperations.resolved(directory.path)).write(to: target.ownerFile)
            if hasLog { try copy(from: source, to: target) }
            try pair(with: target, token: token)
        } else {
            if hasLog { try copy(from: source, to: member) }
            try FileOperations.remove(directory.walLinkFile)
            try FileOperations.synchronize(directory.member)
        }
        Failpoint.hit("wal-dir.committed")
        try source.removeLog()
        Failpoint.hit("wal-dir.source-removed")
        guard hasLog else { return }
        let destination = target ?? member
        try FileOperations.rename(destination.incomingLog, to: destination.log)
        previousDirectory = source.path
        directory.linkLog()
    }

    private func copy(from source: WALDirectory, to target: WALDirectory) throws(StorageError) {
        // The WAL comes first: if a shell checkpoints it meanwhile, its commits are in the database file.
        let companions = ["-wal", ".end", ".commit"].map { (source.log + $0, target.log + $0) }
        do throws(StorageError) {
            for (old, new) in companions + [(source.log, target.incomingLog)] where FileOperations.exists(old) {
                try FileOperations.copy(old, to: new)
                directory.shareAsMember(new)
                try FileOperations.synchronize(new)
            }
            try FileOperations.synchronize(target.path)
        } catch {
            try? target.removeCompanions()
            throw error
        }
        Failpoint.hit("wal-dir.copied")
    }

    /// Finishes a committed move to the WAL directory, and discards an uncommitted one to `member/`.
    private func finishMove(to target: WALDirectory) throws(StorageError) {
        if FileOperations.exists(target.incomingLog) {
            try member.removeLog()
            try FileOperations.rename(target.incomingLog, to: target.log)
        }
        try directory.requireSingleLog()
        try member.removeCompanions()
    }

    /// Records the current paths of both directories.
    private func pair(with target: WALDirectory, token: String) throws(StorageError) {
        let data = FileOperations.resolved(directory.path)
        let wal = FileOperations.resolved(target.path)
        try DirectoryLink(token: token, path: data).write(to: target.ownerFile)
        let path = wal == data ? "." : wal.hasPrefix(data + "/") ? String(wal.dropFirst(data.count + 1)) : wal
        try DirectoryLink(token: token, path: path).write(to: directory.walLinkFile)
        if geteuid() == 0 { for file in [target.ownerFile, directory.walLinkFile] { directory.shareAsMember(file) } }
    }
}

extension DataDirectory {
    package var walLinkFile: String { member + "/wal-dir" }
    var walLink: DirectoryLink? { DirectoryLink(file: walLinkFile) }

    /// The directory of `log.db`: the WAL directory if there is one, else `member/`.
    package var logDirectory: String {
        walLink.map { $0.path.hasPrefix("/") ? $0.path : path + "/" + $0.path } ?? member
    }

    /// Whether the log and the state database compete for the same free space.
    package var isLogOnStateDisk: Bool { FileOperations.sharesDisk(logDirectory, member) }

    /// Throws if the WAL directory is missing, or holds a log that is not this directory's.
    package func requireOwnLog() throws(StorageError) {
        if let walLink {
            let wal = WALDirectory(path: logDirectory)
            try wal.requireLog(of: self, token: walLink.token)
            if !FileOperations.exists(wal.incomingLog) { try requireSingleLog() }
            return
        }
        let isLinked =
            FileOperations.kind(log) == .symbolicLink && FileOperations.exists(FileOperations.resolved(log) + ".owner")
        guard isLinked || FileOperations.kind(walLinkFile) != nil else { return }
        throw .rejected(
            "\(walLinkFile) is missing or unreadable; it must have the first line of log.db.owner in the WAL directory, and "
                + "then the path of that directory")
    }

    /// Rejects a log that was copied into `member/`, by hand or by a tool that follows links. Either one could be the
    /// right one.
    fileprivate func requireSingleLog() throws(StorageError) {
        guard FileOperations.kind(member + "/log.db") == .file, FileOperations.size(member + "/log.db") != 0 else {
            return
        }
        throw .rejected(
            "\(path) has two logs, in \(member) and in WAL directory \(logDirectory); remove \(member)/log.db to use the latter, "
                + "or \(walLinkFile) if all files in \(member) were replaced")
    }

    /// Creates an empty log in the WAL directory, with the owner of `member/`.
    package func prepareNewLog() throws(StorageError) {
        guard walLink != nil, !FileOperations.exists(log) else { return }
        try FileOperations.createPrivateFile(log)
        shareAsMember(log)
    }

    /// Gives a file the owner of `member/`, whose server could not open it if root has created it.
    func shareAsMember(_ file: String) {
        var status = stat()
        guard stat(member, &status) == 0 else { return }
        FileOperations.setOwner(of: file, like: status)
    }

    /// Makes `member/log.db` a symbolic link to the log in the WAL directory. Only `sqlite3` uses it, so a failure is
    /// ignored.
    package func linkLog() {
        guard let walLink, !FileOperations.isSame(member + "/log.db", log) else { return }
        unlink(member + "/log.db")
        _ = symlink((walLink.path.hasPrefix("/") ? "" : "../") + walLink.path + "/log.db", member + "/log.db")
    }
}
