import Glibc

/// The directory `member/needs-healing`, which records that `tree.db` must not be served again.
///
/// The damaged files stay where they are until a replacement is ready, so a member that cannot heal leaves them to the tools.
/// They then move into the marker, and one rename of it to `member/damaged` ends the healing. Any crash before that repeats it.
package struct DamageMarker {
    private let directory: DataDirectory

    package init(in directory: DataDirectory) { self.directory = directory }

    package var path: String { directory.member + "/needs-healing" }
    /// The directory that has the files which the last healing replaced.
    package var keptPath: String { directory.member + "/damaged" }
    package var exists: Bool { FileOperations.exists(path) }
    /// The error that was found first; nil if it could not be recorded.
    package var reason: String? { FileOperations.readSystemFile(path + "/reason").flatMap { $0.isEmpty ? nil : $0 } }

    /// The state database that a salvage should read: the one in place, or else the one that was set aside last.
    package var stateDatabase: String? {
        // A diverged state matches its own hash, so nothing would show that it is wrong.
        let kept = FileOperations.exists(keptPath + "/diverged") ? [] : [keptPath + "/tree.db"]
        return ([directory.stateDatabase, path + "/tree.db"] + kept).first(where: FileOperations.exists)
    }

    /// Whether the member has diverged, also if an interrupted healing has already moved the `DivergenceMarker`.
    package var isDiverged: Bool { DivergenceMarker.exists(in: directory) || FileOperations.exists(path + "/diverged") }

    /// Creates the marker durably, unless it exists.
    package func create(reason: String) throws(StorageError) {
        try BallastFile.retryingIfDiskFull(in: directory) { () throws(StorageError) in
            guard mkdir(path, 0o700) == 0 || errno == EEXIST else {
                throw FileOperations.makeError("cannot create \(path)", errno)
            }
        }
        try FileOperations.synchronize(directory.member)
        // The reason only serves messages, so a full disk may cost it.
        if self.reason == nil { try? FileOperations.replace(path + "/reason", with: reason) }
    }

    /// Moves the state database into the marker. The history of a diverged member follows, because it may be wrong too.
    func setAside() throws(StorageError) {
        // The `DivergenceMarker` moves last: until then, the offline tools must see it beside the wrong files.
        let names =
            (SnapshotFile.suffixes + ["-checkpoint"]).map { "tree.db" + $0 } + (isDiverged ? ["history", "diverged"] : [])
        for name in names where FileOperations.kind(directory.member + "/" + name) != nil {
            let (source, target) = (directory.member + "/" + name, path + "/" + name)
            if FileOperations.kind(target) == nil {
                try FileOperations.rename(source, to: target)
            } else {
                // This is the replacement that an interrupted attempt has installed.
                try FileOperations.removeTree(source)
            }
            Failpoint.hit("heal.moved")
        }
        try FileOperations.synchronize(directory.member)
    }

    /// Ends the healing. Only the latest damaged files are kept.
    func retire() throws(StorageError) {
        try FileOperations.removeTree(keptPath)
        Failpoint.hit("heal.before-finish")
        try FileOperations.rename(path, to: keptPath)
    }
}

extension FileOperations {
    /// Removes a file, or a directory with its contents. Does not follow links.
    package static func removeTree(_ path: String) throws(StorageError) {
        guard kind(path) == .directory else { return try remove(path) }
        for name in names(in: path) { try removeTree(path + "/" + name) }
        guard rmdir(path) == 0 else { throw .failed("cannot remove \(path): \(errorText(errno))") }
    }
}
