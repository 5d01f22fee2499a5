import Glibc
import Raft
import Storage

/// Opening what is only looked at.
package enum Looking {
    /// The data directory at `path`, if there is one.
    ///
    /// - Throws: `cannotLook` when nothing is there or it may not be read; `refused` when it is something else.
    package static func directory(_ path: String) throws(RecoveryError) -> DataDirectory {
        guard FileOperations.exists(path) else { throw .cannotLook("\(path): \(FileOperations.systemText(errno))") }
        guard FileOperations.isDirectory(path) else { throw .cannotLook("\(path) is not a directory") }
        let directory = DataDirectory(path: path)
        for folder in [path, directory.member] where FileOperations.exists(folder) {
            guard access(folder, R_OK | X_OK) == 0 else {
                throw .cannotLook(
                    "cannot read \(folder): \(FileOperations.systemText(errno)); run this as the user of the server")
            }
        }
        guard FileOperations.kind(directory.log) != nil || FileOperations.kind(directory.tree) != nil else {
            let hint = FileOperations.exists(directory.member + "/wal") ? ": it belongs to etcd" : ": it has no member/log.db"
            throw .refused("\(path) is not a data directory of etclite\(hint)")
        }
        for file in [directory.log, directory.tree] where FileOperations.exists(file) {
            guard access(file, R_OK) == 0 else {
                throw .cannotLook("cannot read \(file): \(FileOperations.systemText(errno)); run this as the user of the server")
            }
        }
        return directory
    }

    /// Opens both files of a data directory.
    ///
    /// On a running member of a cluster, only the tree shows that an entry was committed, up to a second later. This waits
    /// until it covers the entries that the log had at the first look, so that a write acknowledged before is not left out.
    static func reader(_ path: String) throws(RecoveryError) -> DirectoryReader {
        let directory = try directory(path)
        return try recovering { () throws(StorageError) in
            var reader = try DirectoryReader(directory)
            let wanted = reader.tail.position.index
            for _ in 0..<maxPolls where reader.committed < wanted && directory.holder != .nobody {
                usleep(pollMicroseconds)
                reader = try DirectoryReader(directory)
            }
            return reader
        }
    }

    /// Three seconds in all: a member without a quorum never catches up.
    private static let maxPolls = 30
    private static let pollMicroseconds: UInt32 = 100_000

    /// Refuses a directory with a running server, for commands whose output keeps the member's identity.
    ///
    /// The copy would lack the votes and acknowledgements that the member gives after it was read.
    static func requireStopped(_ directory: DataDirectory) throws(StorageError) {
        guard case .process = directory.holder else { return }
        throw .refused(
            "a server is running on \(directory.path), and a copy with its identity would lack what it acknowledges meanwhile; "
                + "stop it first, or make a backup")
    }

    /// A backup file that can be read.
    static func file(_ path: String) throws(RecoveryError) {
        if FileOperations.isDirectory(path) {
            let below = ["wal", "snap"].contains { FileOperations.exists("\(path)/\($0)") }
            throw .refused("\(path) is neither a backup nor the data directory of an etcd" + (below ? ", but a part of one: give the directory above" : ""))
        }
        // A pipe would wait for somebody who writes.
        let descriptor = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK)
        guard descriptor >= 0 else { throw .cannotLook("\(path): \(FileOperations.systemText(errno))") }
        defer { close(descriptor) }
        let mark = Array("SQLite format 3\0".utf8)
        var beginning = [UInt8](repeating: 0, count: mark.count)
        let count = pread(descriptor, &beginning, mark.count, 0)
        // What is no file at all is refused as that where it is opened.
        guard count < 0 || count == mark.count && beginning == mark else {
            throw .refused("\(path) is no backup of etclite, which is an SQLite file, and nothing that an etcd has made")
        }
    }
}
