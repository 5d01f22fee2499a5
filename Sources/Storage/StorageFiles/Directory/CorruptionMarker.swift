import Glibc

/// The directory `member/needs-healing`, which records that `tree.db` must not be served again.
///
/// The corrupt files stay where they are until a replacement is ready, so a member that cannot heal leaves them to the
/// tools. They then move into the marker, and one rename of it to `member/damaged` ends the healing. Any crash before
/// that repeats it.
package struct CorruptionMarker {
    private let directory: DataDirectory

    package init(in directory: DataDirectory) { self.directory = directory }

    package var path: String { directory.member + "/needs-healing" }
    /// The directory that has the files which the last healing replaced. Those of the healing before are in its
    /// `earlier`.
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

    /// Whether the member has diverged, also if an interrupted healing has already moved `MarkerFile.diverged`.
    package var isDiverged: Bool {
        MarkerFile.diverged.exists(in: directory) || FileOperations.exists(path + "/diverged")
    }

    /// Whether an interrupted healing has begun to move the files.
    package var hasFiles: Bool {
        FileOperations.exists(path + "/tree.db") || FileOperations.exists(path + "/earlier")
            || FileOperations.exists(path + "/history")
    }

    /// The reason why an operator must act before another healing. Unlike a count in the process, it outlasts a
    /// supervisor's restarts.
    package var obstacle: String? {
        guard FileOperations.exists(keptPath + "/earlier/earlier") else { return nil }
        return
            "This member has healed three times already; check its disk and memory, then remove \(keptPath) and start it again"
    }

    /// Creates the marker durably, unless it exists.
    package func create(reason: String) throws(StorageError) {
        try BallastFile.retryingIfDiskFull(in: directory) { () throws(StorageError) in
            if let files = FileSystem.simulated { return files.makeDirectory(path) }
            guard mkdir(path, 0o700) == 0 || errno == EEXIST else {
                throw FileOperations.makeError("cannot create \(path)", errno)
            }
        }
        try FileOperations.synchronize(directory.member)
        // The reason only serves messages, so a full disk may cost it.
        if self.reason == nil { try? FileOperations.replace(path + "/reason", with: reason) }
    }

    /// Removes a marker that has no files, because its state database has proved to be sound.
    package func remove() throws(StorageError) {
        try FileOperations.removeTree(path)
        try FileOperations.synchronize(directory.member)
    }

    /// Moves the state database into the marker. The history of a diverged member always goes too, because it may be
    /// wrong.
    package func setAside(withHistory: Bool) throws(StorageError) {
        // The history moves first, because only the state database shows that it must. `MarkerFile.diverged` moves
        // last: until then, the offline tools must see it beside the wrong files.
        let stateNames = (FileOperations.databaseSuffixes + ["-checkpoint"]).map { "tree.db" + $0 }
        let names = (withHistory || isDiverged ? ["history"] : []) + stateNames + ["diverged"]
        for name in names where FileOperations.kind(directory.member + "/" + name) != nil {
            let source = directory.member + "/" + name
            let target = path + "/" + name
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

    /// Ends the healing. Only an operator removes corrupt files, which may have the last copy of a key.
    package func retire() throws(StorageError) {
        if FileOperations.exists(keptPath) { try FileOperations.rename(keptPath, to: path + "/earlier") }
        Failpoint.hit("heal.before-finish")
        try FileOperations.rename(path, to: keptPath)
    }
}
