import Glibc

/// Lets the disk write a large file while the program still produces it.
///
/// The kernel would otherwise keep gigabytes in memory until the final `fsync`. The caller would wait for all of them
/// then, and so would every other commit on that disk. `sync_file_range` would not wait, but does nothing on overlayfs.
package struct Writeback {
    private var bytesSinceLastStep = 0

    private static let stepBytes = 4 << 20

    package init() {}

    /// Call it after each write. Every few megabytes it waits for the disk.
    ///
    /// - Returns: False, with `errno` set, if data could not be written. A later `fsync` may not repeat that error.
    package mutating func didWrite(_ bytes: Int, to descriptor: Int32) -> Bool {
        bytesSinceLastStep += bytes
        guard bytesSinceLastStep >= Self.stepBytes else { return true }
        bytesSinceLastStep = 0
        // A pipe cannot be synced.
        return fdatasync(descriptor) == 0 || errno == EINTR || errno == EINVAL
    }
}
