import Glibc
import Platform

/// A file that a command builds in a private directory beside its target, and that gets the target's name only when it
/// is complete.
///
/// Two commands with one target therefore share no file, and need no lock, which a network file system may lack. The
/// end of the lifetime removes what is unpublished, with SQLite's journals. After a kill, the next command with that
/// target does.
package final class StagedFile {
    /// The path at which the file is built. Nothing is there at first.
    package let path: String
    private let target: String
    private let isReplacing: Bool
    private let scratch: ScratchDirectory
    /// Open from `create` to `endAppending`.
    private var descriptor: Int32 = -1
    private var writeback = Writeback()

    /// A directory for intermediate files.
    package var directory: String { scratch.path }

    /// - Parameter isReplacing: Allows `target` to exist. The old file stays until `publish`.
    package init(for target: String, isReplacing: Bool = false) throws(StorageError) {
        guard isReplacing || FileOperations.kind(target) == nil else { throw Self.nameIsTaken(target) }
        self.target = target
        self.isReplacing = isReplacing
        scratch = try ScratchDirectory(prefix: target)
        path = scratch.path + "/partial"
    }

    deinit { if descriptor >= 0 { close(descriptor) } }

    /// Creates the file for `append`, readable only by its owner.
    package func create() throws(StorageError) {
        assert(descriptor < 0, "staged file: it is created once")
        descriptor = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else { throw FileOperations.makeError("cannot create \(target)", errno) }
    }

    package func append(_ bytes: UnsafeRawBufferPointer) throws(StorageError) {
        try FileOperations.writeAll(bytes, to: descriptor, name: target)
        guard writeback.didWrite(bytes.count, to: descriptor) else { throw writeError }
    }

    private var writeError: StorageError { FileOperations.makeError("cannot write \(target)", errno) }

    /// Syncs and closes the file. A network file system may report a full disk only now.
    ///
    /// - Parameter trailerBytes: The number of appended bytes, at the end, that do not belong to the file.
    package func endAppending(dropping trailerBytes: Int = 0) throws(StorageError) {
        guard trailerBytes == 0 || ftruncate(descriptor, lseek(descriptor, 0, SEEK_CUR) - trailerBytes) == 0,
            DiskProgress.sync(descriptor, isDataOnly: true)
        else { throw writeError }
        close(descriptor)
        descriptor = -1
    }

    /// Syncs the file, and durably gives it the target's name.
    package func publish() throws(StorageError) {
        assert(descriptor < 0, "staged file: appending has ended before it is published")
        try FileOperations.synchronize(path)
        try ScratchPaths.publishing(takeName)
    }

    private func takeName() throws(StorageError) {
        if isReplacing { return try FileOperations.rename(path, to: target) }
        // Unlike a rename, a link fails if another command has taken the name meanwhile.
        if link(path, target) == 0 { return try FileOperations.synchronizeName(of: target) }
        guard errno != EEXIST else { throw Self.nameIsTaken(target) }
        // Some file systems have no links.
        try FileOperations.renameWithoutReplacing(path, to: target)
    }

    /// Gives the file the target's name, in a private directory that need not survive a power loss.
    package func publishWithoutSync() throws(StorageError) { try FileOperations.rename(path, to: target) }

    private static func nameIsTaken(_ path: String) -> StorageError {
        .rejected("\(path) already exists; choose another name")
    }
}
