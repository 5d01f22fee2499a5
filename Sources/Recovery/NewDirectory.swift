import Glibc
import Storage

/// A data directory in the making: built beside its final name, checked as a server would at its start, made durable, and only
/// then renamed. A crash leaves `NAME.partial`, which the next attempt clears away.
struct NewDirectory {
    let path: String
    let partial: DataDirectory
    private static let memberFiles = ["log.db.end", "diverged"]
        + ["log.db", "tree.db"].flatMap { name in ["", "-wal", "-shm", "-journal", "-checkpoint"].map { name + $0 } }

    /// Builds with `body`. Nothing is left behind when it throws.
    static func build<Value>(
        _ path: String, _ body: (DataDirectory) throws(StorageError) -> Value,
        pass: () -> Void
    ) throws(RecoveryError) -> Value {
        let new = try NewDirectory(path)
        do {
            let value = try body(new.partial)
            try new.prove()
            try new.synchronize()
            pass()
            if FileOperations.exists(new.path) {
                // It is empty, or this fails (rename(2)).
                try FileOperations.rename(new.partial.path, to: new.path)
            } else {
                try FileOperations.renameIfFree(new.partial.path, to: new.path)
            }
            return value
        } catch {
            try? new.clear()
            throw RecoveryError(error)
        }
    }

    /// Whether a directory can be made there.
    static func requireFree(_ given: String) throws(RecoveryError) {
        let path = DataDirectory(path: given).path
        let folder = FileOperations.directoryOf(path)
        guard isFree(path) else { throw .refused("\(path) exists; choose a directory that does not") }
        guard FileOperations.isDirectory(folder) else { throw .cannotLook("\(folder): no such directory") }
        guard access(folder, W_OK | X_OK) == 0 else { throw .cannotLook("cannot write to \(folder): \(FileOperations.systemText(errno))") }
        // It is renamed when it is complete, and a mount point keeps its name.
        var (own, above) = (stat(), stat())
        guard stat(path, &own) != 0 || stat(folder, &above) != 0 || own.st_dev == above.st_dev else {
            throw .refused("\(path) is where a disk is mounted; choose a directory in it: \(path)/data")
        }
    }

    private init(_ given: String) throws(RecoveryError) {
        path = DataDirectory(path: given).path
        partial = DataDirectory(path: path + ".partial")
        try NewDirectory.requireFree(given)
        try recovering { () throws(StorageError) in
            try clear()
            try FileOperations.makeDirectories(partial.member)
        }
    }

    /// Nothing is there, or an empty directory, which somebody may have made for it.
    static func isFree(_ path: String) -> Bool {
        switch FileOperations.kind(path) {
        case nil: true
        case .directory: FileOperations.names(in: path).isEmpty
        default: false
        }
    }

    /// Removes what an earlier attempt may have left, and nothing else.
    private func clear() throws(StorageError) {
        switch FileOperations.kind(partial.path) {
        case nil: return
        case .directory: break
        default: throw .refused("\(partial.path) is in the way; remove it")
        }
        for file in NewDirectory.memberFiles { try FileOperations.remove(partial.member + "/" + file) }
        for directory in [partial.member, partial.path] where rmdir(directory) != 0 && errno != ENOENT {
            throw .refused("\(partial.path) is in the way and holds something else; remove it")
        }
    }

    /// Opens both files as a server does.
    private func prove() throws(StorageError) {
        let tree = try TreeStore(partial.tree, historyEvents: TreeReader.historyEventsDefault)
        let log = try LogStore(partial.log)
        try Verification.quick(log: log, tree: tree)
        try tree.close()
        try log.close()
    }

    private func synchronize() throws(StorageError) {
        let files = FileOperations.names(in: partial.member).map { partial.member + "/" + $0 }
        for file in files + [partial.member, partial.path] { try FileOperations.synchronize(file) }
    }
}
