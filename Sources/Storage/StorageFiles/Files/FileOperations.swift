import Glibc
import Platform
import SQLite

/// The file and directory system calls that the storage layer makes outside SQLite.
package enum FileOperations {
    package static func exists(_ path: String) -> Bool {
        if let files = FileSystem.simulated { return files.stat(path) != nil }
        return access(path, F_OK) == 0
    }

    /// Whether the path is known not to exist. Unlike `!exists`, this is false after an I/O error or a lack of
    /// permission.
    package static func isAbsent(_ path: String) -> Bool {
        if let files = FileSystem.simulated { return files.stat(path) == nil }
        var status = stat()
        return lstat(path, &status) != 0 && (errno == ENOENT || errno == ENOTDIR)
    }

    /// The size in bytes; nil if `stat` fails.
    package static func size(_ path: String) -> Int? {
        if let files = FileSystem.simulated { return files.stat(path)?.size }
        var status = stat()
        return stat(path, &status) == 0 ? Int(status.st_size) : nil
    }

    /// Nil if `stat` fails.
    static func inode(_ path: String) -> UInt64? {
        var status = stat()
        return stat(path, &status) == 0 ? UInt64(status.st_ino) : nil
    }

    /// Reads up to about 4 MiB of a text file, such as those in `/proc`.
    package static func readSystemFile(_ path: String) -> String? {
        let descriptor = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK)
        guard descriptor >= 0 else { return nil }
        defer { close(descriptor) }
        var bytes: [UInt8] = []
        var buffer = [UInt8](repeating: 0, count: 1 << 16)
        while bytes.count < 1 << 22 {
            let count = read(descriptor, &buffer, buffer.count)
            guard count >= 0 else { return nil }
            if count == 0 { break }
            bytes += buffer[..<count]
        }
        return String(decoding: bytes, as: UTF8.self)
    }

    package static func isDirectory(_ path: String) -> Bool {
        if let files = FileSystem.simulated { return files.stat(path)?.kind == .directory }
        var status = stat()
        return stat(path, &status) == 0 && status.st_mode & S_IFMT == S_IFDIR
    }

    /// Durably creates the directory and its missing parents with mode 0700.
    package static func makeDirectories(_ path: String) throws(StorageError) {
        if let files = FileSystem.simulated { return files.makeDirectory(path) }
        var prefix = path.hasPrefix("/") ? "/" : ""
        for part in path.split(separator: "/") {
            prefix += (prefix.isEmpty || prefix.hasSuffix("/") ? "" : "/") + part
            if mkdir(prefix, 0o700) == 0 {
                // A directory can be synced only by a user who may read it.
                if access(directoryOf(prefix), R_OK) == 0 { try synchronize(directoryOf(prefix)) }
            } else if errno != EEXIST {
                throw .rejected("cannot access data directory: mkdir \(prefix): \(errorText(errno))")
            }
        }
        guard isDirectory(path) else { throw .rejected("cannot access data directory: \(path) is not a directory") }
    }

    /// The bytes available to this user on the file system of `path`; nil if unknown.
    package static func freeBytes(_ path: String) -> Int? {
        if let files = FileSystem.simulated { return files.freeBytes(path) }
        var status = statvfs()
        // Some FUSE and network file systems report 0 for every size, and others the largest number.
        guard statvfs(path, &status) == 0, status.f_blocks > 0 else { return nil }
        return Int(min(Double(RootReserve.usableBlocks(status, of: path)) * Double(status.f_frsize), 0x1p60))
    }

    /// False if checkpointing the WAL might use up the remaining space, which is needed more urgently to create the
    /// `-shm` file of a database being opened.
    package static func hasSpaceToCheckpoint(at path: String) -> Bool {
        freeBytes(path).map { $0 > (size(path + "-wal") ?? 0) + 1 << 20 } ?? true
    }

    /// Gives a replacement file the owner and mode of the original, so that read access carries over. If that is not
    /// permitted, the new file stays private to the server.
    package static func copyPermissions(from old: String, to new: String) {
        var status = stat()
        guard FileSystem.simulated == nil, stat(old, &status) == 0 else { return }
        // Change the owner first, because `chown` clears mode bits.
        setOwner(of: new, like: status)
        _ = chmod(new, status.st_mode & 0o7777)
    }

    /// Gives a file the owner and group of another, or only the group, as far as that is permitted.
    ///
    /// Makes no call that would change nothing: a service's system call filter may end the process for a `chown`.
    static func setOwner(of path: String, like model: stat) {
        var status = stat()
        guard stat(path, &status) == 0 else { return }
        if status.st_uid != model.st_uid, chown(path, model.st_uid, model.st_gid) == 0 { return }
        if status.st_gid != model.st_gid { _ = chown(path, uid_t.max, model.st_gid) }
    }

    /// Like `list`, but empty after an error. Only for callers that conclude nothing from a missing name.
    package static func names(in directory: String) -> [String] { (try? list(directory)) ?? [] }

    /// The sorted names in a directory; empty only if it has none or does not exist.
    package static func list(_ directory: String) throws(StorageError) -> [String] {
        if let files = FileSystem.simulated { return files.names(directory) }
        func failure(_ code: Int32) -> StorageError {
            .failed("cannot list \(directory): \(errorText(code)); check its permissions and its volume")
        }
        guard let handle = opendir(directory) else {
            let code = errno
            guard isAbsent(directory) else { throw failure(code) }
            return []
        }
        defer { closedir(handle) }
        var names: [String] = []
        while true {
            errno = 0
            guard let entry = readdir(handle) else { break }
            let name = withUnsafePointer(to: &entry.pointee.d_name) {
                $0.withMemoryRebound(to: CChar.self, capacity: 256) { String(cString: $0) }
            }
            if name != ".", name != ".." { names.append(name) }
        }
        guard errno == 0 else { throw failure(errno) }
        return names.sorted()
    }

    package static func remove(_ path: String) throws(StorageError) {
        if let files = FileSystem.simulated {
            _ = files.remove(path)
            return
        }
        guard unlink(path) == 0 || errno == ENOENT else {
            throw .failed("cannot remove \(path): \(errorText(errno))")
        }
    }

    /// Renames, and makes the new name durable.
    package static func rename(_ old: String, to new: String) throws(StorageError) {
        let isDone = FileSystem.simulated?.rename(old, new) ?? (Glibc.rename(old, new) == 0)
        guard isDone else { throw makeError("cannot rename \(old) to \(new)", errno) }
        try synchronizeName(of: new)
    }

    /// Makes a new name durable by syncing its directory.
    ///
    /// A user who may only write to the directory, as to one of mode 0733, cannot sync it. The file itself is synced
    /// then, which on a journaling file system commits its name too.
    package static func synchronizeName(of path: String) throws(StorageError) {
        let directory = directoryOf(path)
        do { try synchronize(directory) } catch {
            guard FileSystem.simulated == nil, access(directory, R_OK) != 0, errno == EACCES else { throw error }
            try synchronize(path)
        }
    }

    /// Calls fsync on a file or directory. A failure is never retried.
    ///
    /// - Parameter isStrict: Also fails on a file system that cannot sync any directory, such as some SMB shares. That
    ///   is acceptable for backups and archives, but not for a member's files.
    package static func synchronize(_ path: String, isStrict: Bool = false) throws(StorageError) {
        if let files = FileSystem.simulated {
            guard files.synchronize(path) else { throw .failed("fsync of \(path)") }
            return
        }
        let descriptor = open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { throw .failed("cannot open \(path): \(errorText(errno))") }
        defer { close(descriptor) }
        if DiskProgress.sync(descriptor, isDataOnly: false) { return }
        let code = errno
        if !isStrict, [EINVAL, ENOTSUP, ENOSYS].contains(code), isDirectory(path) { return }
        throw .failed("fsync of \(path): \(errorText(code))")
    }

    /// Maps an errno to an error. Only a lack of space is transient.
    package static func makeError(_ operation: String, _ code: Int32) -> StorageError {
        SQLiteResult.isOutOfSpace(systemError: code)
            ? .diskFull(operation) : .failed("\(operation): \(errorText(code))")
    }

    package static func directoryOf(_ path: String) -> String {
        guard let slash = path.lastIndex(of: "/") else { return "." }
        return slash == path.startIndex ? "/" : String(path[..<slash])
    }

    package static func errorText(_ code: Int32) -> String {
        // Thread-safe in glibc since 2.32. Lowercased to match the Go messages that etcd users know.
        String(cString: strerror(code)).lowercased()
    }

    /// The suffix that SQLite appends to the path of a database for each of its files.
    package static let databaseSuffixes = ["", "-wal", "-shm", "-journal"]

    package enum Kind: Sendable {
        case file, directory, symbolicLink, other
    }

    /// The file type at `path`, without following links; nil if nothing exists there.
    package static func kind(_ path: String) -> Kind? {
        if let files = FileSystem.simulated { return files.stat(path)?.kind }
        var status = stat()
        guard lstat(path, &status) == 0 else { return nil }
        switch status.st_mode & S_IFMT {
        case S_IFREG: return .file
        case S_IFDIR: return .directory
        case S_IFLNK: return .symbolicLink
        default: return .other
        }
    }

    /// Throws unless `path` is a readable regular file. Opening a pipe or device could block forever.
    package static func requireFile(_ path: String, followLinks: Bool) throws(StorageError) {
        switch kind(path) {
        case .file: break
        case .directory: throw .rejected("\(path) is a directory, not a file")
        case .symbolicLink:
            var status = stat()
            guard stat(path, &status) == 0 else { throw .rejected("\(path): \(errorText(errno))") }
            guard status.st_mode & S_IFMT == S_IFREG else { throw .rejected("\(path) is not a regular file") }
            // SQLite looks for the WAL next to the link's target, but this module looks next to the link.
            guard followLinks else { throw .rejected("\(path) is a symbolic link; specify the real directory") }
        case .other: throw .rejected("\(path) is not a regular file")
        case nil: throw .rejected("\(path): \(errorText(errno))")
        }
        guard FileSystem.simulated != nil || access(path, R_OK) == 0 else {
            throw .rejected("cannot read \(path): \(errorText(errno)); run this command as the server's user")
        }
    }

    /// Copies a file's bytes to a path that must not exist yet.
    ///
    /// - Parameter willBeSynced: Lets the disk write the copy while it is made, which a temporary one does not need.
    package static func copy(_ old: String, to new: String, willBeSynced: Bool = false) throws(StorageError) {
        if let files = FileSystem.simulated {
            guard let bytes = files.read(old, 0, files.stat(old)?.size ?? 0), files.append(new, bytes) else {
                throw .failed("cannot copy \(old) to \(new)")
            }
            return
        }
        let source = open(old, O_RDONLY | O_CLOEXEC)
        guard source >= 0 else { throw .failed("cannot open \(old): \(errorText(errno))") }
        defer { close(source) }
        let target = open(new, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
        guard target >= 0 else { throw makeError("cannot create \(new)", errno) }
        defer { close(target) }
        var buffer = [UInt8](repeating: 0, count: 1 << 18)
        var writeback = Writeback()
        while true {
            let count = read(source, &buffer, buffer.count)
            guard count >= 0 else { throw .failed("cannot read \(old): \(errorText(errno))") }
            if count == 0 { return }
            try writeAll(buffer[..<count], to: target, name: new)
            if willBeSynced, !writeback.didWrite(count, to: target) { throw makeError("cannot write \(new)", errno) }
        }
    }

    /// Creates an empty file that only its owner can read. SQLite would create it world-readable.
    package static func createPrivateFile(_ path: String) throws(StorageError) {
        guard FileSystem.simulated == nil else { return }
        let file = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
        guard file >= 0 else { throw makeError("cannot create \(path)", errno) }
        close(file)
    }

    /// Writes all bytes, retrying after partial writes.
    package static func writeAll(_ bytes: ArraySlice<UInt8>, to descriptor: Int32, name: String) throws(StorageError) {
        try bytes.withUnsafeBufferPointer { (buffer) throws(StorageError) in
            try writeAll(UnsafeRawBufferPointer(buffer), to: descriptor, name: name)
        }
    }

    package static func writeAll(_ bytes: UnsafeRawBufferPointer, to descriptor: Int32, name: String)
        throws(StorageError)
    {
        var remaining = bytes
        while !remaining.isEmpty {
            let count = write(descriptor, remaining.baseAddress, remaining.count)
            if count < 0, errno == EINTR { continue }
            guard count > 0 else {
                throw makeError("cannot write \(name)", errno)
            }
            remaining = UnsafeRawBufferPointer(rebasing: remaining[count...])
        }
        guard ThreadPacing.isActive,
            (0..<bytes.count).contains(lseek(descriptor, 0, SEEK_CUR) % ThreadPacing.sliceBytes)
        else {
            return
        }
        guard DiskProgress.sync(descriptor, isDataOnly: true) else { throw makeError("cannot sync \(name)", errno) }
        // A copy would displace the database from the kernel's cache.
        posix_fadvise(descriptor, 0, 0, POSIX_FADV_DONTNEED)
        ThreadPacing.pause()
    }

    /// Durably renames a file or directory, unless the new name exists.
    package static func renameWithoutReplacing(_ old: String, to new: String) throws(StorageError) {
        // Not atomic: a file that appears between the two steps is replaced, and a non-empty directory makes the rename
        // fail.
        guard kind(new) == nil else { throw .rejected("\(new) exists; choose another name") }
        try rename(old, to: new)
    }

    /// In nanoseconds since 1970 UTC; nil if unknown.
    package static func modificationTime(_ path: String) -> Int64? {
        var status = stat()
        guard FileSystem.simulated == nil, stat(path, &status) == 0 else { return nil }
        return min(max(0, Int64(status.st_mtim.tv_sec)), 9_000_000_000) * 1_000_000_000 + Int64(status.st_mtim.tv_nsec)
    }

    /// The size of the file system of `path`; nil if unknown.
    package static func volumeBytes(_ path: String) -> Int? {
        var status = statvfs()
        guard FileSystem.simulated == nil, statvfs(path, &status) == 0, status.f_blocks > 0 else { return nil }
        return Int(min(Double(status.f_blocks) * Double(status.f_frsize), 0x1p60))
    }

    /// Creates a directory and its missing parents with mode 0700, so that they survive a power loss.
    ///
    /// - Parameter withParents: False within the data directory of a running member, which must stay empty if it was
    ///   emptied, as by `kubeadm reset`.
    package static func makeDurableDirectory(_ path: String, withParents: Bool = true) throws(StorageError) {
        if isDirectory(path) { return }
        if let files = FileSystem.simulated { return files.makeDirectory(path) }
        let parent = directoryOf(path)
        if withParents, kind(parent) == nil { try makeDurableDirectory(parent) }
        if mkdir(path, 0o700) != 0 {
            let code = errno
            guard isDirectory(path) else { throw makeError("cannot create the directory \(path)", code) }
        }
        try synchronizeName(of: path)
    }

    /// Reads the first 4 KiB of a file; nil if that fails.
    package static func readSmallFile(_ path: String) -> [UInt8]? {
        if let files = FileSystem.simulated { return files.read(path, 0, 4096) }
        let descriptor = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK)
        guard descriptor >= 0 else { return nil }
        defer { close(descriptor) }
        var bytes = [UInt8](repeating: 0, count: 4096)
        let count = read(descriptor, &bytes, bytes.count)
        return count < 0 ? nil : Array(bytes[..<count])
    }

    /// Replaces the contents of a file atomically and durably.
    package static func replace(_ path: String, with text: String) throws(StorageError) {
        let partial = path + ".partial"
        let bytes = Array(text.utf8)
        try remove(partial)
        if let files = FileSystem.simulated {
            guard files.append(partial, bytes) else { throw .failed("cannot write \(partial)") }
        } else {
            let descriptor = open(partial, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
            guard descriptor >= 0 else { throw makeError("cannot create \(partial)", errno) }
            defer { close(descriptor) }
            try writeAll(bytes[...], to: descriptor, name: partial)
        }
        try synchronize(partial)
        try rename(partial, to: path)
    }

    /// The absolute path without symbolic links; `path` itself if it does not exist.
    package static func resolved(_ path: String) -> String {
        guard let resolved = realpath(path, nil) else { return path }
        defer { free(resolved) }
        return String(cString: resolved)
    }

    /// Whether both paths exist and name one file or directory, also through a bind mount.
    package static func isSame(_ first: String, _ second: String) -> Bool {
        var one = stat()
        var other = stat()
        return stat(first, &one) == 0 && stat(second, &other) == 0 && one.st_dev == other.st_dev
            && one.st_ino == other.st_ino
    }

    /// True unless the paths are known to be on different file systems.
    package static func sharesDisk(_ first: String, _ second: String) -> Bool {
        var one = stat()
        var other = stat()
        return first == second || stat(first, &one) != 0 || stat(second, &other) != 0 || one.st_dev == other.st_dev
    }

    /// Removes a file, or a directory with its contents. Does not follow links.
    package static func removeTree(_ path: String) throws(StorageError) {
        guard kind(path) == .directory, FileSystem.simulated == nil else { return try remove(path) }
        for name in names(in: path) { try removeTree(path + "/" + name) }
        guard rmdir(path) == 0 else { throw .failed("cannot remove \(path): \(errorText(errno))") }
    }
}

/// Aliases for the runtime, which does not import `SQLite`.
package typealias DiskProgress = ThreadProgress
package typealias DiskPacing = ThreadPacing
