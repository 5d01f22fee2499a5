import Glibc
import RaftLog
import StateStore
import StateTransfer
import StorageFiles

/// Creates a member atomically: builds it in a work directory, runs the server's startup checks, fsyncs it, and renames
/// it.
///
/// A new data directory is built as `NAME.partial`. An existing one may be a mount point, or have a parent that is not
/// writable, so it is never replaced: the work directory is `NAME/member.partial`, and only `member` moves out of it. A
/// crash leaves the work directory, which the next attempt clears. The end of the builder's lifetime removes it.
package final class DirectoryBuilder {
    package let path: String
    private let partial: DataDirectory
    private let isInPlace: Bool
    /// The missing parents that were created, innermost first.
    private var createdParents: [String] = []
    /// The work directory, locked against a second builder; nil while it is not this builder's to remove.
    private var descriptor: Int32?
    /// The data directory that the new one is made from.
    private var source: DataDirectory?

    /// A private directory for intermediate files, on the file system of the result.
    package var scratch: String { partial.path + "/scratch" }

    /// Claims a path that does not exist or is an empty directory, and creates its missing parents.
    ///
    /// - Parameter source: The data directory whose owner gets the result, if root builds it.
    package convenience init(_ path: String, from source: DataDirectory? = nil) throws(StorageError) {
        try Self.requireAvailable(path)
        try self.init(ignoringContentsOf: path)
        self.source = source
    }

    /// Claims a directory that may have other files. It must have no `member` once `beforeRename` has returned.
    package init(ignoringContentsOf requestedPath: String) throws(StorageError) {
        let target = DataDirectory(path: requestedPath)
        path = target.path
        isInPlace = FileOperations.isDirectory(path)
        partial = DataDirectory(path: isInPlace ? target.partialMember : path + ".partial")
        createdParents = Self.missingParents(of: path)
        try FileOperations.makeDurableDirectory(partial.path)
        try claimWorkDirectory()
        for directory in [scratch, partial.member] { try FileOperations.makeDirectories(directory) }
    }

    deinit {
        if let descriptor {
            try? FileOperations.removeTree(partial.path)
            ScratchPaths.release(partial.path)
            close(descriptor)
        }
        for parent in createdParents { rmdir(parent) }
    }

    /// Throws unless a data directory can be created at this path. Changes nothing.
    package static func requireAvailable(_ requestedPath: String) throws(StorageError) {
        let directory = DataDirectory(path: requestedPath)
        let path = directory.path
        guard !path.isEmpty else { throw .rejected("the path of the new data directory is empty; name a directory") }
        try directory.requireUsable()
        let exists = FileOperations.kind(path) != nil
        let container = exists ? path : FileOperations.directoryOf(missingParents(of: path).last ?? path)
        guard FileOperations.isDirectory(container) else {
            throw .rejected("\(container) exists and is not a directory; choose another path")
        }
        guard access(container, (exists ? R_OK : 0) | W_OK | X_OK) == 0 else {
            throw .failed(
                "cannot write to \(container): \(FileOperations.errorText(errno)); give this user an empty directory at \(path), "
                    + "or choose another path")
        }
        let ignored = [path + "/lost+found", directory.partialMember]
        let names = try FileOperations.list(path)
        guard names.allSatisfy({ ignored.contains(path + "/" + $0) }) else {
            throw .rejected("\(path) exists and is not empty; move its contents aside, or choose another directory")
        }
    }

    /// Builds the member with `body`, and moves it into place.
    package func build<Value>(
        _ body: (DataDirectory) throws(StorageError) -> Value, beforeRename: () throws(StorageError) -> Void
    ) throws(StorageError) -> Value {
        let value = try body(partial)
        for name in try FileOperations.list(scratch) { try FileOperations.removeTree(scratch + "/" + name) }
        try verify()
        try EtcdMarker.create(in: partial.member)
        let owner = serviceUser()
        if let owner { try give(entries(from: "member"), to: owner) }
        for entry in entries(from: "member") { try FileOperations.synchronize(partial.path + "/" + entry) }
        try FileOperations.synchronize(partial.path)
        try beforeRename()
        try ScratchPaths.publishing { () throws(StorageError) in try moveIntoPlace(for: owner) }
        ScratchPaths.release(partial.path)
        if let descriptor { close(descriptor) }
        descriptor = nil
        createdParents = []
        return value
    }

    private func moveIntoPlace(for owner: stat?) throws(StorageError) {
        rmdir(scratch)
        if isInPlace {
            try FileOperations.renameWithoutReplacing(partial.member, to: DataDirectory(path: path).member)
            rmdir(partial.path)
        } else {
            try FileOperations.renameWithoutReplacing(partial.path, to: path)
            // Last, because its owner could redirect what root does in it.
            if let owner {
                try give(["."], to: owner)
                try FileOperations.synchronize(path)
            }
        }
    }

    private static func missingParents(of path: String) -> [String] {
        let parent = FileOperations.directoryOf(path)
        return parent == path || FileOperations.kind(parent) != nil ? [] : [parent] + missingParents(of: parent)
    }

    /// Locks the work directory, and removes what an earlier attempt left there.
    private func claimWorkDirectory() throws(StorageError) {
        let opened = open(partial.path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
        guard opened >= 0 else {
            throw .rejected("cannot open \(partial.path): \(FileOperations.errorText(errno)); remove it and retry")
        }
        // Some network file systems cannot lock a directory, which is no reason to fail a restore.
        let isFree = flock(opened, LOCK_EX | LOCK_NB) == 0 || errno != EWOULDBLOCK
        // The previous holder of the lock may have just renamed or removed the directory that was opened.
        var status = stat()
        var named = stat()
        guard isFree, fstat(opened, &status) == 0, lstat(partial.path, &named) == 0, status.st_ino == named.st_ino
        else {
            close(opened)
            throw .rejected("another command is creating \(path); wait until it has finished")
        }
        let names = FileOperations.names(in: partial.path)
        // A lock file means that a server has used this directory. Without `scratch`, it is a finished one of that
        // name.
        let isUnfinished = isInPlace || names.isEmpty || names.contains("scratch")
        guard isUnfinished, names.allSatisfy(["member", "scratch"].contains), !FileOperations.exists(partial.lockFile)
        else {
            close(opened)
            throw .rejected("\(partial.path) exists and contains unrelated files; move it away and retry")
        }
        descriptor = opened
        ScratchPaths.add(partial.path, parents: createdParents)
        if status.st_uid != geteuid() || status.st_mode & 0o077 != 0 {
            if status.st_uid != geteuid() { _ = fchown(opened, geteuid(), gid_t.max) }
            fchmod(opened, 0o700)
        }
        for name in names { try FileOperations.removeTree(partial.path + "/" + name) }
    }

    /// Opens and checks both databases as a server does at startup.
    private func verify() throws(StorageError) {
        let tree = try StateWriter(partial.stateDatabase, maxV2Events: StateReader.defaultMaxV2Events)
        let log = try LogStore(partial.log)
        try Verification.quickCheck(log: log, stateWriter: tree)
        try log.migrate(to: tree.state.format)
        try tree.close()
        try log.close()
    }

    /// The user whose server could not open the files if root kept them: the owner of the existing directory, or else
    /// of the source. Nil unless root builds for another user.
    private func serviceUser() -> stat? {
        guard geteuid() == 0 else { return nil }
        for case let candidate? in [isInPlace ? path : nil, source?.member] {
            var owner = stat()
            if stat(candidate, &owner) == 0, owner.st_uid != 0 { return owner }
        }
        return nil
    }

    private func give(_ entries: [String], to owner: stat) throws(StorageError) {
        guard let descriptor else { return }
        // Relative to the descriptor, because that user can replace the work directory with a link.
        for entry in entries
        where fchownat(descriptor, entry, owner.st_uid, owner.st_gid, AT_SYMLINK_NOFOLLOW) != 0 && errno != EPERM {
            throw .failed("cannot change the owner of \(partial.path)/\(entry): \(FileOperations.errorText(errno))")
        }
    }

    /// The paths from `entry` down, relative to the work directory. A directory follows its contents.
    private func entries(from entry: String) -> [String] {
        let path = partial.path + "/" + entry
        let names = FileOperations.kind(path) == .directory ? FileOperations.names(in: path) : []
        return names.flatMap { entries(from: entry + "/" + $0) } + [entry]
    }
}
