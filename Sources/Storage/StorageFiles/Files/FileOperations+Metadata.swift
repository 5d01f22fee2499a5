import Glibc

extension FileOperations {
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
    package static func makeDurableDirectory(_ path: String) throws(StorageError) {
        if isDirectory(path) { return }
        if let files = FileSystem.simulated { return files.makeDirectory(path) }
        let parent = directoryOf(path)
        if kind(parent) == nil { try makeDurableDirectory(parent) }
        if mkdir(path, 0o700) != 0 {
            let code = errno
            guard isDirectory(path) else { throw makeError("cannot create the directory \(path)", code) }
        }
        try synchronize(parent)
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
        let (partial, bytes) = (path + ".partial", Array(text.utf8))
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
}
