/// An empty file in `member/` whose presence is all that it says. It cannot be torn, and needs no free block on a full
/// disk.
package enum MarkerFile: String, CaseIterable {
    /// This member's state differs from the majority's, so a restart must not serve it again.
    case diverged
    /// `--force-new-cluster` has acted. A flag that is left in a unit file would otherwise remove the members that were
    /// added since, at every start.
    case forced
    /// `--force-new-cluster` has begun the present timeline on this member. Unlike `forced`, it stays.
    case survivor
    /// `--auto-join` is still founding the cluster, so this member admits no client.
    case founding
    /// Beside `founding`: this member may still give up the cluster.
    case provisional
    /// The running member has found corruption in the log, of which start-up reads only parts.
    case logCorrupt = "log-corrupt"
    /// The `LiteralBackfill` of `tree.db` has finished. No copy of that file says so, and each gets a backfill of its own.
    case backfilled
    /// The directory belongs to `etcliteutl record`. A server would add revisions that the recorded cluster never had.
    case recording
    /// `tree.db` has pages that are neither in use nor free; see `Leftovers`.
    case lostPages = "lost-pages"

    package func path(in directory: DataDirectory) -> String { directory.member + "/" + rawValue }

    package func exists(in directory: DataDirectory) -> Bool { FileOperations.exists(path(in: directory)) }

    /// Creates the marker durably.
    package func create(in directory: DataDirectory) throws(StorageError) {
        // On a simulated disk, `createPrivateFile` leaves the creation to SQLite.
        _ = FileSystem.simulated?.overwrite(path(in: directory), [])
        if !exists(in: directory) { try FileOperations.createPrivateFile(path(in: directory)) }
        for name in [path(in: directory), directory.member] { try FileOperations.synchronize(name) }
    }

    package func remove(in directory: DataDirectory) throws(StorageError) {
        guard exists(in: directory) else { return }
        try FileOperations.remove(path(in: directory))
        try FileOperations.synchronize(directory.member)
    }

    /// Marks a copy that keeps the member's identity like its source. The copy has a new log.
    package static func carryOver(from source: DataDirectory, to copy: DataDirectory) throws(StorageError) {
        for marker in [diverged, forced, survivor, provisional, founding, recording]
        where marker.exists(in: source) {
            try marker.create(in: copy)
        }
        try source.copyRestoreFiles(to: copy)
    }
}

extension DataDirectory {
    /// Whether `--force-new-cluster` is to act at this start. It acts once, until a start without it.
    package func isForceDue(_ isFlagSet: Bool) -> Bool { isFlagSet && !MarkerFile.forced.exists(in: self) }
}
