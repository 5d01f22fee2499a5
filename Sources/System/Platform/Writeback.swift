import Glibc

/// Lets the disk write a large file while the program still produces it.
///
/// The kernel would otherwise keep gigabytes in memory until the final `fsync`. The caller would wait for all of them
/// then, and so would every other commit on that disk. Nothing here makes the file durable.
package struct Writeback {
    private var bytesSinceLastStep = 0
    /// Nil before the first step. Some sandboxes and file systems lack `sync_file_range`.
    private var hasSyncFileRange: Bool?

    private static let stepBytes = 4 << 20

    package init() {}

    /// Call it after each write. Every few megabytes it waits for the previous step, and hands the rest to the disk.
    ///
    /// - Returns: False, with `errno` set, if data could not be written. A later `fsync` may not repeat that error.
    package mutating func didWrite(_ bytes: Int, to descriptor: Int32) -> Bool {
        bytesSinceLastStep += bytes
        guard bytesSinceLastStep >= Self.stepBytes else { return true }
        bytesSinceLastStep = 0
        // Only a call that waits takes a pending write error, so the probe cannot lose one.
        if hasSyncFileRange == nil { hasSyncFileRange = Self.syncFileRange?(descriptor, 0, 0, Self.write) == 0 }
        if hasSyncFileRange == true {
            return Self.syncFileRange?(descriptor, 0, 0, Self.waitBefore | Self.write) == 0 || errno == EINTR
        }
        // A pipe cannot be synced.
        return fdatasync(descriptor) == 0 || errno == EINTR || errno == EINVAL
    }

    // int sync_file_range(int fd, off64_t offset, off64_t nbytes, unsigned flags) (man 2 sync_file_range). Swift does
    // not import it.
    private static let waitBefore: CUnsignedInt = 1
    private static let write: CUnsignedInt = 2
    private static let syncFileRange = dlsym(nil, "sync_file_range").map {
        unsafeBitCast($0, to: (@convention(c) @Sendable (CInt, Int64, Int64, CUnsignedInt) -> CInt).self)
    }
}
