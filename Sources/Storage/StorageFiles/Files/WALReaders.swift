import Glibc

/// Finds the processes that block a checkpoint, through `/proc/locks`, because SQLite does not report them. A WAL
/// reader locks one of five bytes of the `-shm` file for the duration of its transaction
/// (sqlite.org/walformat.html#wal_locks).
package enum WALReaders {
    package struct Holder: Equatable, Sendable, CustomStringConvertible {
        package let pid: Int
        /// The name that `ps` shows; empty if the process has exited or is not accessible.
        package let name: String

        package var description: String { name.isEmpty ? "process \(pid)" : "process \(pid) (\(name))" }
    }

    /// Bytes 120 to 127 are the write, checkpoint and recovery locks, then the five read locks.
    private static let readerBytes = 123...127
    private static let writerBytes = 120...120

    /// The other processes that are reading or writing `database`. Omits those that the system does not report, such as
    /// processes in another container.
    package static func find(of database: String, writing: Bool = false) -> [Holder] {
        guard let inode = FileOperations.inode(database + "-shm") else { return [] }
        // `3: POSIX  ADVISORY  READ 4409 fe:00:16220347 124 124`
        let locks = (FileOperations.readSystemFile("/proc/locks") ?? "").split(separator: "\n")
            .map { $0.split(separator: " ") }
            .filter { $0.count >= 8 && $0[1] == "POSIX" && $0[5].hasSuffix(":\(inode)") }
        let ownPID = Int(getpid())
        // Other file systems have the same inode numbers, and `stat` gives another device on an overlay. But this process
        // has the database open, so it holds a lock on the same file.
        let files = Set(locks.filter { Int($0[4]) == ownPID }.map { $0[5] })
        var pids: [Int] = []
        for fields in locks where files.contains(fields[5]) {
            guard let pid = Int(fields[4]), pid != ownPID, !pids.contains(pid), let first = Int(fields[6]) else {
                continue
            }
            let bytes = first...max(first, Int(fields[7]) ?? .max)
            if bytes.overlaps(writing ? writerBytes : readerBytes) { pids.append(pid) }
        }
        return pids.map { Holder(pid: $0, name: name(of: $0)) }
    }

    private static func name(of pid: Int) -> String {
        String((FileOperations.readSystemFile("/proc/\(pid)/comm") ?? "").prefix { $0 != "\n" })
    }
}
