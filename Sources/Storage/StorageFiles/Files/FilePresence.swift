import Glibc
import SQLite

/// Detects that open files were removed or replaced. SQLite keeps writing to such a file, and those writes are lost
/// when the process exits.
package struct FilePresence: Sendable {
    private let files: [(path: String, inode: UInt64)]

    /// Watches those of `paths` that exist now.
    package init(_ paths: [String]) {
        files = paths.compactMap { path in FileOperations.inode(path).map { (path: path, inode: $0) } }
    }

    /// Watches a database file, its WAL and the WAL index.
    package init(database path: String) { self.init([path, path + "-wal", path + "-shm"]) }

    package var isIntact: Bool { firstMissing == nil }

    /// - Throws: `removed`.
    package func require() throws(StorageError) {
        if let firstMissing { throw .removed(file: firstMissing) }
    }

    /// A file that cannot be examined for another reason counts as present.
    private var firstMissing: String? {
        for file in files {
            let (inode, code) = FileIdentity.inode(of: file.path)
            let isMissing = code == 0 ? inode != file.inode : code == ENOENT || code == ENOTDIR
            if isMissing { return file.path }
        }
        return nil
    }
}
