import Glibc

/// Lets a command ask the process that runs on a data directory to write what it has buffered, and see whether it has
/// a leader.
///
/// Each side signals by a shared lock on one byte of `member/`. That needs neither write permission nor disk space,
/// works between containers, and ends with its process. Where the file system has no such locks, nothing is signalled.
/// Confined to one thread.
package final class FlushSignal {
    private enum Byte: Int {
        case unlogged, requested, leaderless
    }

    private let descriptor: Int32

    // F_OFD_GETLK and F_OFD_SETLK, which Swift does not import (man 2 fcntl). Closing another descriptor does not end
    // these locks.
    private static let getLock: Int32 = 36
    private static let setLock: Int32 = 37
    /// Together three seconds, because the other process may be paused, or its disk full.
    private static let maxPolls = 300
    private static let pollMicroseconds: UInt32 = 10_000

    package init(_ directory: DataDirectory) { descriptor = open(directory.member, O_RDONLY | O_DIRECTORY | O_CLOEXEC) }

    deinit { if descriptor >= 0 { close(descriptor) } }

    // MARK: For the running process

    package var isRequested: Bool { isHeldElsewhere(.requested) }

    /// Set by a recorder while it may have changes that are not in its log: in memory, or on their way from etcd.
    package var hasUnloggedChanges = false {
        didSet { if hasUnloggedChanges != oldValue { hold(.unlogged, hasUnloggedChanges) } }
    }

    /// Set by a member while it knows no leader. It may then lack writes that the others have acknowledged.
    package var hasNoLeader: Bool = false {
        didSet { if hasNoLeader != oldValue { hold(.leaderless, hasNoLeader) } }
    }

    // MARK: For a command

    package var isMemberLeaderless: Bool { isHeldElsewhere(.leaderless) }

    package func setRequested(_ isRequested: Bool) { hold(.requested, isRequested) }

    /// Waits until a recorder has logged all that it had received. Returns false if it has not responded in time.
    package func requestUnloggedChanges() -> Bool { request { !isHeldElsewhere(.unlogged) } }

    /// Asks for a flush unless `isDone`, and waits for that. Returns false at the time limit.
    package func request(until isDone: () -> Bool) -> Bool {
        defer { setRequested(false) }
        for _ in 0..<Self.maxPolls {
            if isDone() { return true }
            setRequested(true)
            usleep(Self.pollMicroseconds)
        }
        return false
    }

    private func hold(_ byte: Byte, _ isHeld: Bool) {
        _ = control(Self.setLock, byte, type: isHeld ? F_RDLCK : F_UNLCK)
    }
    private func isHeldElsewhere(_ byte: Byte) -> Bool { control(Self.getLock, byte, type: F_WRLCK) == F_RDLCK }

    /// Returns the resulting type of the lock; nil on an error.
    private func control(_ command: Int32, _ byte: Byte, type: Int32) -> Int32? {
        var lock = flock(l_type: Int16(type), l_whence: Int16(SEEK_SET), l_start: byte.rawValue, l_len: 1, l_pid: 0)
        return fcntl(descriptor, command, &lock) == 0 ? Int32(lock.l_type) : nil
    }
}
