import Glibc

extension DataDirectory {
    /// The holder of a data directory's lock.
    package enum LockHolder: Equatable, Sendable {
        case unlocked
        /// A running server; the pid is nil if it cannot be read.
        case process(Int?)
        /// The lock cannot be tried.
        case unknown
    }

    /// Takes a shared lock for a moment, because `/proc/locks` omits the locks of other containers and hosts.
    package var lockHolder: LockHolder {
        let descriptor = open(lockFile, O_RDONLY | O_CLOEXEC | O_NONBLOCK)
        guard descriptor >= 0 else { return FileOperations.isAbsent(lockFile) ? .unlocked : .unknown }
        defer { close(descriptor) }
        guard flock(descriptor, LOCK_SH | LOCK_NB) != 0 else {
            // Closing would not release it while a child process that is just starting has a copy of the descriptor.
            flock(descriptor, LOCK_UN)
            return .unlocked
        }
        guard errno == EWOULDBLOCK else { return .unknown }
        return .process(FileOperations.readSystemFile(lockFile).flatMap { Int($0.prefix { $0.isNumber }) })
    }
}
