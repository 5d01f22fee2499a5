import Glibc

/// An empty file that records that this member's state differs from the majority's, so that a restart does not serve it again.
package enum DivergenceMarker {
    package static func path(in directory: DataDirectory) -> String { directory.member + "/diverged" }

    package static func exists(in directory: DataDirectory) -> Bool { FileOperations.exists(path(in: directory)) }

    /// Creates the marker durably.
    package static func create(in directory: DataDirectory) throws(StorageError) {
        let path = Self.path(in: directory)
        let descriptor = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else { throw FileOperations.makeError("cannot create \(path)", errno) }
        close(descriptor)
        try FileOperations.synchronize(directory.member)
    }

    /// Marks a copy that keeps the member's identity, if its source is marked.
    package static func carryOver(from source: DataDirectory, to copy: DataDirectory) throws(StorageError) {
        if exists(in: source) { try create(in: copy) }
    }

    package static func remove(in directory: DataDirectory) throws(StorageError) {
        try FileOperations.remove(path(in: directory))
        try FileOperations.synchronize(directory.member)
    }
}
