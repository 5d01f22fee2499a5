import FoundationEssentials
import Glibc
import ReplicaRuntime
import StorageFiles

/// A log file that can be reopened and rotated. Its descriptor keeps its number, so the writer thread needs no lock.
final class LogFile: Sendable {
    let descriptor: Int32
    private let path: String
    /// Nil unless the file is rotated.
    private let backups: LogBackups?

    init(path: String, rotation: LogRotation?) throws(StartupError) {
        self.path = path
        backups = rotation.map { LogBackups(of: path, $0) }
        // As in etcd, only a rotated log gets its directory created. A failure shows when the file is opened.
        if let backups {
            try? FileManager.default.createDirectory(atPath: backups.directory, withIntermediateDirectories: true)
        }
        descriptor = try Self.open(path)
        backups?.startCleanUp()
    }

    /// Continues in the file that now has the path, from the next write on.
    func reopen() throws(StartupError) {
        let opened = try Self.open(path)
        defer { close(opened) }
        guard dup2(opened, descriptor) >= 0, fcntl(descriptor, F_SETFD, FD_CLOEXEC) >= 0 else { throw Self.error(path) }
    }

    /// Starts a new file if `bytes` more would exceed the size limit. If that fails, the log continues in the old file
    /// and the next line tries again. Called on the writer thread.
    func rotateIfFull(adding bytes: Int) {
        var status = stat()
        guard let backups, fstat(descriptor, &status) == 0, status.st_mode & S_IFMT == S_IFREG, status.st_size > 0,
            status.st_size > backups.rotation.maxBytes - bytes
        else { return }
        guard rename(path, backups.newPath(at: WallClock.systemTime)) == 0 || errno == ENOENT, (try? reopen()) != nil
        else { return }
        backups.startCleanUp()
    }

    private static func open(_ path: String) throws(StartupError) -> Int32 {
        let flags = O_APPEND | O_CREAT | O_CLOEXEC | O_NONBLOCK
        var descriptor = Glibc.open(path, O_WRONLY | flags, 0o600)
        // A named pipe whose reader has not started yet. Opening it for reading too neither blocks nor fails (fifo(7)).
        if descriptor < 0, errno == ENXIO { descriptor = Glibc.open(path, O_RDWR | flags, 0o600) }
        guard descriptor >= 0 else { throw error(path) }
        return descriptor
    }

    private static func error(_ path: String) -> StartupError {
        .fatal("open \(path): \(FileOperations.errorText(errno))")
    }
}
