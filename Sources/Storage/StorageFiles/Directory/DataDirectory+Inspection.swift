import Glibc

extension DataDirectory {
    /// The holder of a data directory's lock.
    package enum LockHolder: Equatable, Sendable {
        case unlocked
        /// A running server; the pid is nil if it cannot be read.
        case process(Int?)
        /// The system does not report locks.
        case unknown
    }

    /// Reads `/proc/locks` instead of trying the lock, which could make a server fail that is starting at that moment.
    package var lockHolder: LockHolder {
        let path = member + "/lock"
        var status = stat()
        guard stat(path, &status) == 0 else { return FileOperations.isAbsent(path) ? .unlocked : .unknown }
        guard let list = FileOperations.readSystemFile("/proc/locks") else {
            // Without /proc, that risk is smaller than taking a running member for a stopped one.
            let descriptor = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK)
            guard descriptor >= 0 else { return .unknown }
            defer { close(descriptor) }
            return flock(descriptor, LOCK_SH | LOCK_NB) == 0 ? .unlocked : errno == EWOULDBLOCK ? .process(nil) : .unknown
        }
        // `3: FLOCK  ADVISORY  WRITE 4409 fe:00:16220347 0 EOF`. The device is ignored, because overlay file systems report a
        // different one.
        let isHeld = list.split(separator: "\n").contains { line in
            let fields = line.split(separator: " ")
            return fields.contains("FLOCK") && fields.contains { $0.hasSuffix(":\(status.st_ino)") }
        }
        guard isHeld else { return .unlocked }
        return .process(FileOperations.readSystemFile(path).flatMap { Int($0.prefix { $0.isNumber }) })
    }

    /// Whether a server may be running. For commands that need it stopped, and may therefore try the lock: `/proc/locks` can be
    /// unreadable, and omits the locks of other containers and hosts.
    package var mayBeInUse: Bool {
        let descriptor = open(lockFile, O_RDONLY | O_CLOEXEC | O_NONBLOCK)
        guard descriptor >= 0 else { return lockHolder != .unlocked }
        defer { close(descriptor) }
        guard flock(descriptor, LOCK_SH | LOCK_NB) == 0 else { return errno == EWOULDBLOCK || lockHolder != .unlocked }
        flock(descriptor, LOCK_UN)
        return false
    }
}
