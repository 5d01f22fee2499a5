import Glibc

/// Sees whether the files of a member are still there. SQLite writes on to a file that was removed, and whatever is acknowledged then is
/// gone with the process.
package struct FilePresence: Sendable {
    private let files: [String]

    /// Looks after those that are there now.
    package init(of directory: DataDirectory) {
        files = [directory.lockFile, directory.log, directory.tree].filter { !FilePresence.isGone($0) }
    }

    /// - Throws: `removed`.
    package func require() throws(StorageError) {
        for file in files where FilePresence.isGone(file) { throw .removed(file: file) }
    }

    /// Not when the system cannot say.
    private static func isGone(_ path: String) -> Bool { access(path, F_OK) != 0 && (errno == ENOENT || errno == ENOTDIR) }
}
