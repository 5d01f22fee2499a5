import CVFS

/// Identifies a file that SQLite has open, cheaply enough to do so before every commit.
package enum FileIdentity {
    /// The inode number of `path`; `code` is 0, or an `errno` if there is no number.
    package static func inode(of path: String) -> (number: UInt64, code: Int32) {
        var number: CUnsignedLongLong = 0
        let code = path.withCString { etclite_inode($0, &number) }
        return (UInt64(number), code)
    }

    /// Whether `path` is on ext2, ext3 or ext4.
    package static func isOnExt4(_ path: String) -> Bool { etclite_is_on_ext4(path) != 0 }
}
