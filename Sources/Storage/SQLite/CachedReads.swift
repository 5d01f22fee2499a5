import CVFS

/// Lets a thread that must not wait for the disk use a connection whose read transaction is already open.
package enum CachedReads {
    /// Runs `body`, in which a query fails if it needs a page that the kernel has not cached, or more than `maxPages`
    /// that SQLite has not. Every page is verified as usual.
    ///
    /// - Returns: Nil after any error. Only a thread that may wait can tell whether the file is at fault.
    package static func attempt<Value>(maxPages: Int32, _ body: () throws(StorageError) -> Value) -> Value? {
        etclite_vfs_read_only_cached(maxPages)
        defer { etclite_vfs_read_only_cached(-1) }
        return try? body()
    }
}
