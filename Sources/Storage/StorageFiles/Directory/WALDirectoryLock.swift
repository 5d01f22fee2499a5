import Glibc
import OperatorText

/// The lock that keeps a second member out of a `WALDirectory`, for as long as this object exists.
///
/// It is on a private file, because any user who may read the directory can lock that.
final class WALDirectoryLock {
    private var descriptor: Int32 = -1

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
        guard access(wal.path, R_OK | W_OK) == 0 else { throw failure(errno) }
        descriptor = open(wal.lockFile, O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else { throw failure(errno) }
        // A lock file of root would keep the server's user out.
        if geteuid() == 0 { directory.shareAsMember(wal.lockFile) }
        guard flock(descriptor, LOCK_EX | LOCK_NB) == 0 else { throw failure(errno) }
    }

    deinit { if descriptor >= 0 { close(descriptor) } }
}
