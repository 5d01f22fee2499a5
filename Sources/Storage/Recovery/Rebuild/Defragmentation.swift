import Glibc
import StateStore
import StateTransfer
import StorageFiles

/// Returns the free pages of a stopped member's state database to the file system and erases its deleted rows, in
/// place.
package enum Defragmentation {
    /// - Returns: The sizes of the file in bytes; nil if the server has a crash or corruption to recover from first.
    package static func run(_ path: String) throws(StorageError) -> (before: Int, after: Int)? {
        let directory = try ReadOnlyOpen.directory(path)
        if case .process = directory.lockHolder {
            throw .rejected("a server is running on \(path); stop it, or run: etcdctl defrag")
        }
        return try asOwner(of: directory.member) { () throws(StorageError) in
            try directory.lock()
            defer { directory.unlock(isClean: !directory.endedUncleanly) }
            guard !directory.endedUncleanly, !CorruptionMarker(in: directory).exists else { return nil }
            // Checks that the log and the state database belong together.
            let maxV2Events = try DirectoryReader(directory).maxV2Events
            let before = FileOperations.size(directory.stateDatabase) ?? 0
            try FileOperations.requireFile(directory.stateDatabase, followLinks: false)
            let tree = try StateWriter(directory.stateDatabase, maxV2Events: maxV2Events)
            // The checkpoints keep the WAL small, because the disk may be nearly full.
            while try tree.compactStep() { _ = try tree.truncateWAL() }
            while try tree.vacuumStep(isIdle: true) { _ = try tree.truncateWAL() }
            try tree.setBudget(SpaceBudget(diskOf: directory.member))
            let pass = try ErasurePass(tree)
            var progress = ErasurePass.Progress.advanced
            while progress == .advanced { progress = try pass.step() }
            try tree.close()
            guard progress == .complete else {
                throw .rejected(
                    "deleted values remain in \(directory.stateDatabase); close its readers, or free some space")
            }
            return (before, FileOperations.size(directory.stateDatabase) ?? 0)
        }
    }

    /// Root acts as the server's user, who could not open the marker and lock files that root created.
    private static func asOwner<Value>(of path: String, _ body: () throws(StorageError) -> Value) throws(StorageError)
        -> Value
    {
        var owner = stat()
        guard geteuid() == 0, stat(path, &owner) == 0, owner.st_uid != 0 else { return try body() }
        let group = getegid()
        defer { _ = seteuid(0) == 0 && setegid(group) == 0 }
        guard setegid(owner.st_gid) == 0, seteuid(owner.st_uid) == 0 else {
            throw .failed("cannot act as the owner of \(path); run this command as the user that runs the server")
        }
        return try body()
    }
}
