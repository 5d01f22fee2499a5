import Glibc
import SQLite

/// The blocks that ext4 keeps for root, 5 % by default, and that `f_bavail` leaves out.
///
/// On other file systems, such as Btrfs and NFS, the difference between `f_bfree` and `f_bavail` is not root's to use.
enum RootReserve {
    /// The root of a user namespace has no claim to the reserve.
    private static let isRoot: Bool = {
        let mapping = FileOperations.readSystemFile("/proc/self/uid_map")?.split(whereSeparator: \.isWhitespace)
        return geteuid() == 0 && mapping?.starts(with: ["0", "0"]) != false
    }()

    /// The free blocks that this process may use.
    static func usableBlocks(_ status: statvfs, of path: String) -> fsblkcnt_t {
        guard status.f_bfree > status.f_bavail, isRoot, FileIdentity.isOnExt4(path) else { return status.f_bavail }
        // ext4 keeps these even from root; see `reserved_clusters` in docs.kernel.org/admin-guide/ext4.html.
        let withheld = min(status.f_bfree, 4096)
        return max(status.f_bavail, status.f_bfree - withheld)
    }
}
