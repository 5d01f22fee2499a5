import Glibc

/// A uniquely named directory that only its owner can read. It is removed, with its contents, when the last reference
/// ends, or else by `ScratchPaths`.
///
/// That of a killed process may hold a copy of all keys. The next one with the same prefix removes it.
package final class ScratchDirectory: Sendable {
    package let path: String
    /// Holds a lock on the directory, which shows other processes that it is in use.
    private let descriptor: Int32

    /// - Parameter prefix: The start of the path; nil chooses one in `TMPDIR`.
    package init(prefix: String? = nil) throws(StorageError) {
        if let files = FileSystem.simulated {
            var name = (prefix ?? "/sim/scratch/etclite") + ".scratch-"
            name += "\((0...).first { [name] in files.stat(name + "\($0)") == nil } ?? 0)"
            files.makeDirectory(name)
            path = name
            descriptor = -1
            return
        }
        let temporary = getenv("TMPDIR").map { String(cString: $0) }.flatMap { $0.isEmpty ? nil : $0 } ?? "/tmp"
        let stem = (prefix ?? temporary + "/etclite") + ".scratch-"
        Self.removeAbandoned(startingWith: stem)
        let template = stem + "XXXXXX"
        var name = Array(template.utf8CString)
        let created = name.withUnsafeMutableBufferPointer {
            $0.baseAddress.flatMap { mkdtemp($0) }.map { String(cString: $0) }
        }
        guard let created else {
            let remedy = prefix == nil ? "; set TMPDIR to a writable directory" : ""
            throw .failed(
                "cannot create the temporary directory \(template): \(FileOperations.errorText(errno))\(remedy)")
        }
        ScratchPaths.add(created)
        path = created
        descriptor = open(created, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        // Where a directory cannot be locked, `removeAbandoned` cannot lock it either.
        flock(descriptor, LOCK_EX)
    }

    deinit {
        if let files = FileSystem.simulated { for name in files.names(path) { _ = files.remove(path + "/" + name) } }
        try? FileOperations.removeTree(path)
        ScratchPaths.release(path)
        close(descriptor)
    }

    private static func removeAbandoned(startingWith stem: String) {
        let parent = FileOperations.directoryOf(stem)
        let start = String(stem.split(separator: "/").last ?? "")
        for name in FileOperations.names(in: parent) where name.hasPrefix(start) && name.count == start.count + 6 {
            let path = parent + "/" + name
            let descriptor = open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
            guard descriptor >= 0 else { continue }
            defer { close(descriptor) }
            var status = stat()
            // The creator of an empty one may be about to lock it.
            guard fstat(descriptor, &status) == 0, status.st_uid == geteuid(), !FileOperations.names(in: path).isEmpty,
                flock(descriptor, LOCK_EX | LOCK_NB) == 0
            else { continue }
            try? FileOperations.removeTree(path)
        }
    }
}
