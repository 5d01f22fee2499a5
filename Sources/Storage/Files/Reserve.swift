import Glibc

/// A little room on the disk that a start can use when there is none: before it can read a database, SQLite makes a file beside it (`-shm`, 32 KiB),
/// and a member that cannot start neither answers reads nor votes.
package enum Reserve {
    private static let bytes: off_t = 1 << 20

    package static func isKept(in directory: DataDirectory) -> Bool { FileSystem.simulated != nil || FileOperations.exists(directory.reserve) }

    /// Keeps the room, if it can be had.
    package static func keep(in directory: DataDirectory) {
        guard FileSystem.simulated == nil else { return }
        let descriptor = open(directory.reserve, O_RDWR | O_CREAT | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else { return }
        defer { close(descriptor) }
        // Without it, the next start on a full disk waits for room.
        if posix_fallocate(descriptor, 0, bytes) != 0 { unlink(directory.reserve) }
    }

    /// False when there was none.
    package static func use(in directory: DataDirectory) -> Bool { FileSystem.simulated == nil && unlink(directory.reserve) == 0 }

    /// Runs `body`, which opens files, and once more with the reserve if the disk is full.
    package static func using<Value>(in directory: DataDirectory, _ body: () throws(StorageError) -> Value) throws(StorageError) -> Value {
        do { return try body() } catch .diskFull where use(in: directory) { return try body() } catch { throw error }
    }
}
