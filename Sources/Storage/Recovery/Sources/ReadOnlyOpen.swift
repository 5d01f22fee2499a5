import Glibc
import StateTransfer
import StorageFiles

/// Validates and opens data directories and backups for read-only access.
package enum ReadOnlyOpen {
    /// Returns the data directory at `path`.
    ///
    /// - Throws: `failed` if the directory is missing or unreadable; `rejected` if it is not an etclite data directory.
    package static func directory(_ path: String) throws(StorageError) -> DataDirectory {
        guard FileOperations.exists(path) else { throw .failed("\(path): \(FileOperations.errorText(errno))") }
        guard FileOperations.isDirectory(path) else {
            throw .failed("\(path) is not a directory; name a data directory, or restore a backup into one first")
        }
        let directory = DataDirectory(path: path)
        try requireAccess(R_OK | X_OK, to: [path, directory.member])
        guard
            [directory.log, directory.stateDatabase, directory.walLinkFile].contains(where: {
                FileOperations.kind($0) != nil
            })
        else {
            guard SourceKind(path) != .archive else {
                throw .rejected(
                    "\(path) is an archive, not a data directory; use etcliteutl verify, or restore --archive")
            }
            try directory.requireNoRemains()
            let hint =
                directory.holdsEtcdFiles
                ? ": it belongs to etcd" : ": it has no member/log.db; name the server's --data-dir"
            throw .rejected("\(path) is not an etclite data directory\(hint)")
        }
        try requireAccess(R_OK, to: [directory.log, directory.stateDatabase])
        try directory.requireSupportedFormat()
        return directory
    }

    private static func requireAccess(_ mode: Int32, to paths: [String]) throws(StorageError) {
        for path in paths where FileOperations.exists(path) && access(path, mode) != 0 {
            throw .failed(
                "cannot read \(path): \(FileOperations.errorText(errno)); run this command as the user that runs the server"
            )
        }
    }

    /// Rejects a directory on which a server is running. Used by commands whose output keeps the member's identity.
    ///
    /// The copy would lack the votes and acknowledgements that the member sends after the directory was read.
    static func requireStopped(_ directory: DataDirectory) throws(StorageError) {
        guard !directory.awaitsAgreement else {
            throw .rejected(
                "\(directory.path) is restored, but gets its identity only at its first start; start it, or restore it again"
            )
        }
        guard directory.lockHolder != .unlocked else { return }
        throw .rejected(
            "a server is running on \(directory.path), and a copy with the same identity would lack the writes it acknowledges meanwhile; "
                + "stop the server first, or make a backup instead")
    }

    /// Throws unless `path` is a readable file that starts with the SQLite header.
    static func validateBackupFile(_ path: String) throws(StorageError) {
        if FileOperations.isDirectory(path) {
            guard SourceKind(path) != .archive else {
                throw .rejected("\(path) is an archive; to restore from it, name it with --archive")
            }
            if FileOperations.exists(DataDirectory(path: path).log) {
                _ = try directory(path)
                throw .rejected("\(path) is a data directory, not a backup; make one with etcliteutl backup")
            }
            let isMemberDirectory = ["wal", "snap"].contains { FileOperations.exists("\(path)/\($0)") }
            throw .rejected(
                "\(path) is neither a backup nor an etcd data directory"
                    + (isMemberDirectory
                        ? "; it looks like the member subdirectory of one, so use its parent directory" : ""))
        }
        guard !EtcdMarker.isMarker(path) else {
            throw .rejected(
                "\(path) is not a backup: in an etclite data directory, member/snap/db is a marker without data. To make a "
                    + "backup, run: etcliteutl backup DATA-DIR FILE")
        }
        // Without O_NONBLOCK, opening a FIFO would block until it has a writer.
        let descriptor = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK)
        guard descriptor >= 0 else { throw .failed("\(path): \(FileOperations.errorText(errno))") }
        defer { close(descriptor) }
        let magic = Array("SQLite format 3\0".utf8)
        var header = [UInt8](repeating: 0, count: 32)
        let count = pread(descriptor, &header, header.count, 0)
        // If the read fails, this is not a regular file. That is reported later, when the database is opened.
        guard count < 0 || header.starts(with: magic) else {
            throw .rejected("\(path) is neither an etclite backup (an SQLite file) nor an etcd snapshot")
        }
        // The size of a page and their number; see sqlite.org/fileformat.html.
        let expected: Int = [header[16..<18], header[28..<32]].map { $0.reduce(0) { $0 << 8 | Int($1) } }.reduce(1, *)
        guard let size = FileOperations.size(path), size < expected else { return }
        throw .corrupted(
            file: path, location: "its end", reason: "it is cut short, and has \(size) of \(expected) bytes")
    }
}
