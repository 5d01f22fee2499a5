import Glibc
import OperatorText

/// The lock that keeps a second member out of a `WALDirectory`, for as long as this object exists.
///
/// It is on a private file, because any user who may read the directory can lock that. Releases up to 1.1 lock only the
/// directory, so it is locked too where that is possible.
final class WALDirectoryLock {
    private var descriptors: [Int32] = []

    /// Together two seconds, in which a member that has just locked the directory opens its log.
    private static let maxPolls = 20
    private static let pollMicroseconds: UInt32 = 100_000
    /// F_OFD_GETLK, which Swift does not import (man 2 fcntl).
    private static let getLock: Int32 = 36

    /// This process must not have the log open: closing a descriptor of that file would end SQLite's locks.
    init(_ wal: WALDirectory, for directory: DataDirectory) throws(StorageError) {
        let quoted = SafeText.shellQuoted(wal.path)
        func failure(_ code: Int32) -> StorageError {
            .rejected(
                code == EWOULDBLOCK
                    ? "WAL directory \(wal.path) is in use; give each member its own --wal-dir. To find the process, run: "
                        + "fuser -v \(quoted) \(quoted)/log.db*"
                    : "cannot write to WAL directory \(wal.path): \(FileOperations.errorText(code)). To see why, run: namei -l \(quoted)"
            )
        }
        let folder = open(wal.path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        guard folder >= 0 else { throw failure(errno) }
        descriptors.append(folder)
        guard access(wal.path, W_OK) == 0 else { throw failure(errno) }
        let file = open(wal.lockFile, O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0o600)
        guard file >= 0 else { throw failure(errno) }
        descriptors.append(file)
        // A lock file of root would keep the server's user out.
        if geteuid() == 0 { directory.shareAsMember(wal.lockFile) }
        guard flock(file, LOCK_EX | LOCK_NB) == 0 else { throw failure(errno) }
        // A shared lock suffices to exclude a member of 1.1, which needs an exclusive one. The holder of an exclusive
        // one is such a member only if it uses the log, which no other user can open.
        for _ in 0..<Self.maxPolls {
            if flock(folder, LOCK_SH | LOCK_NB) == 0 { return }
            guard errno == EWOULDBLOCK else { throw failure(errno) }
            if Self.isLocked(wal.log) { throw failure(EWOULDBLOCK) }
            usleep(Self.pollMicroseconds)
        }
    }

    deinit { for descriptor in descriptors { close(descriptor) } }

    /// A connection in WAL mode holds a lock on its database until it is closed (sqlite.org/walformat.html).
    private static func isLocked(_ database: String) -> Bool {
        let descriptor = open(database, O_RDONLY | O_NONBLOCK | O_CLOEXEC)
        guard descriptor >= 0 else { return errno != ENOENT }
        defer { close(descriptor) }
        var lock = flock(l_type: Int16(F_WRLCK), l_whence: Int16(SEEK_SET), l_start: 0, l_len: 0, l_pid: 0)
        return fcntl(descriptor, getLock, &lock) != 0 || Int32(lock.l_type) != F_UNLCK
    }
}
