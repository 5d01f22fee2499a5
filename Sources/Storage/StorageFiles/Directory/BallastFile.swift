import Glibc

/// Reserves disk space for starting on a full disk. SQLite must create a `-shm` file (32 KiB) before it can read a
/// database, and a member that cannot start neither serves reads nor votes.
package enum BallastFile {
    private static let bytes: off_t = 1 << 20

    package static func exists(in directory: DataDirectory) -> Bool {
        FileSystem.simulated != nil || paths(of: directory).allSatisfy(FileOperations.exists)
    }

    /// A WAL directory has a file of its own, because it may be on another disk.
    private static func paths(of directory: DataDirectory) -> [String] {
        [directory.ballastFile]
            + (directory.walLink == nil ? [] : [WALDirectory(path: directory.logDirectory).ballastFile])
    }

    /// Allocates the file if there is space.
    package static func create(in directory: DataDirectory) {
        guard FileSystem.simulated == nil else { return }
        for path in paths(of: directory) {
            let descriptor = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0o600)
            guard descriptor >= 0 else { continue }
            defer { close(descriptor) }
            // Without the file, the next start on a full disk waits for free space.
            if posix_fallocate(descriptor, 0, bytes) != 0 { unlink(path) }
        }
    }

    /// Deletes the file to free its space. Returns false if there was none.
    package static func release(in directory: DataDirectory) -> Bool {
        FileSystem.simulated == nil && paths(of: directory).map { unlink($0) }.contains(0)
    }

    /// Runs `body`, which opens files. If the disk is full, releases the ballast and runs it once more.
    package static func retryingIfDiskFull<Value>(in directory: DataDirectory, _ body: () throws(StorageError) -> Value)
        throws(StorageError) -> Value
    {
        do { return try body() } catch .diskFull where release(in: directory) { return try body() } catch {
            throw error
        }
    }
}
