import Glibc
import SQLite

extension FileOperations {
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
    package static func copy(_ old: String, to new: String, _ cancellation: CancellationToken? = nil) throws(StorageError) {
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
        while true {
            let count = read(source, &buffer, buffer.count)
            guard count >= 0 else { throw .failed("cannot read \(old): \(errorText(errno))") }
            if count == 0 { return }
            if cancellation?.isCancelled == true { throw .failed("the copy of \(old) was cancelled") }
            try writeAll(buffer[..<count], to: target, name: new)
        }
    }

    /// Creates an empty file that only its owner can read. SQLite would create it world-readable.
    package static func createPrivateFile(_ path: String) throws(StorageError) {
        guard FileSystem.simulated == nil else { return }
        let file = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
        guard file >= 0 else { throw makeError("cannot create \(path)", errno) }
        close(file)
    }

    /// Runs `body` with `ThreadPacing`, which covers SQLite's writes and `writeAll`.
    package static func paced<Value, Failure>(
        by pause: @escaping () -> Void, isBehind: @escaping () -> Bool = { false }, _ body: () throws(Failure) -> Value
    ) throws(Failure)
        -> Value
    {
        try ThreadPacing.run(pause: pause, isBehind: isBehind, body)
    }

    /// Writes all bytes, retrying after partial writes.
    package static func writeAll(_ bytes: ArraySlice<UInt8>, to descriptor: Int32, name: String) throws(StorageError) {
        var remaining = bytes
        while !remaining.isEmpty {
            let count = remaining.withUnsafeBytes { write(descriptor, $0.baseAddress, $0.count) }
            if count < 0, errno == EINTR { continue }
            guard count > 0 else {
                throw makeError("cannot write \(name)", errno)
            }
            remaining = remaining.dropFirst(count)
        }
        guard ThreadPacing.isActive, (0..<bytes.count).contains(lseek(descriptor, 0, SEEK_CUR) % ThreadPacing.sliceBytes) else {
            return
        }
        guard fdatasync(descriptor) == 0 else { throw makeError("cannot sync \(name)", errno) }
        // A copy would displace the database from the kernel's cache.
        posix_fadvise(descriptor, 0, 0, POSIX_FADV_DONTNEED)
        ThreadPacing.pause()
    }

    /// Durably renames a file or directory, unless the new name exists.
    package static func renameWithoutReplacing(_ old: String, to new: String) throws(StorageError) {
        // Not atomic: a file that appears between the two steps is replaced, and a non-empty directory makes the rename fail.
        guard kind(new) == nil else { throw .rejected("\(new) exists; choose another name") }
        try rename(old, to: new)
    }
}
