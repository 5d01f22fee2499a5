import Glibc
import Storage

/// Creates a data directory atomically: builds it as `NAME.partial`, runs the server's startup checks, fsyncs it, and then
/// renames it. A crash leaves `NAME.partial`, which the next attempt removes.
struct DirectoryBuilder {
    let path: String
    let partial: DataDirectory
    private static let memberFiles =
        ["log.db.end", "diverged", "forced", "forced.partial"]
        + ["log.db", "tree.db"].flatMap { name in ["", "-wal", "-shm", "-journal", "-checkpoint"].map { name + $0 } }

    /// Builds the directory with `body`. Removes the partial directory on failure.
    static func build<Value>(
        _ path: String, _ body: (DataDirectory) throws(StorageError) -> Value,
        beforeRename: () -> Void
    ) throws(RecoveryError) -> Value {
        let builder = try DirectoryBuilder(path)
        do {
            let value = try body(builder.partial)
            try builder.verify()
            try builder.synchronize()
            beforeRename()
            if FileOperations.exists(builder.path) {
                // rename(2) fails unless the existing directory is empty.
                try FileOperations.rename(builder.partial.path, to: builder.path)
            } else {
                try FileOperations.renameWithoutReplacing(builder.partial.path, to: builder.path)
            }
            return value
        } catch {
            try? builder.removePartial()
            throw RecoveryError(error)
        }
    }

    /// Throws unless a data directory can be created at this path.
    static func requireAvailable(_ requestedPath: String) throws(RecoveryError) {
        let path = DataDirectory(path: requestedPath).path
        let parent = FileOperations.directoryOf(path)
        guard isAvailable(path) else { throw .rejected("\(path) already exists; choose a path that does not exist") }
        guard FileOperations.isDirectory(parent) else { throw .inaccessible("\(parent): no such directory") }
        guard access(parent, W_OK | X_OK) == 0 else {
            throw .inaccessible("cannot write to \(parent): \(FileOperations.errorText(errno))")
        }
        // The last step is a rename, which cannot replace a mount point.
        var (targetInfo, parentInfo) = (stat(), stat())
        guard stat(path, &targetInfo) != 0 || stat(parent, &parentInfo) != 0 || targetInfo.st_dev == parentInfo.st_dev else {
            throw .rejected("\(path) is a mount point; choose a directory inside it, such as \(path)/data")
        }
    }

    private init(_ requestedPath: String) throws(RecoveryError) {
        path = DataDirectory(path: requestedPath).path
        partial = DataDirectory(path: path + ".partial")
        try DirectoryBuilder.requireAvailable(requestedPath)
        try mappingStorageErrors { () throws(StorageError) in
            try removePartial()
            try FileOperations.makeDirectories(partial.member)
        }
    }

    /// Returns true if `path` does not exist or is an empty directory, which the operator may have created in advance.
    static func isAvailable(_ path: String) -> Bool {
        switch FileOperations.kind(path) {
        case nil: true
        case .directory: FileOperations.names(in: path).isEmpty
        default: false
        }
    }

    /// Removes only the files that an earlier attempt may have left.
    private func removePartial() throws(StorageError) {
        switch FileOperations.kind(partial.path) {
        case nil: return
        case .directory: break
        default: throw .rejected("\(partial.path) exists and is not a directory; remove it and retry")
        }
        for file in DirectoryBuilder.memberFiles { try FileOperations.remove(partial.member + "/" + file) }
        for name in FileOperations.names(in: partial.history)
        where HistoryFile(name: name.hasSuffix("-journal") ? String(name.dropLast(8)) : name) != nil {
            try FileOperations.remove(partial.history + "/" + name)
        }
        for directory in [partial.history, partial.member, partial.path] where rmdir(directory) != 0 && errno != ENOENT {
            throw .rejected("\(partial.path) exists and contains unrelated files; remove it and retry")
        }
    }

    /// Opens and checks both databases as a server does at startup.
    private func verify() throws(StorageError) {
        let tree = try StateWriter(partial.stateDatabase, historyEvents: StateReader.defaultHistoryEvents)
        let log = try LogStore(partial.log)
        try Verification.quickCheck(log: log, stateWriter: tree)
        try tree.close()
        try log.close()
    }

    private func synchronize() throws(StorageError) {
        let files = FileOperations.names(in: partial.member).map { partial.member + "/" + $0 }
        for file in files + [partial.member, partial.path] { try FileOperations.synchronize(file) }
    }
}
