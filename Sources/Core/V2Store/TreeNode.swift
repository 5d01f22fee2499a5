/// A node of the key tree as it is stored: a file with a value, or a directory.
package struct TreeNode: Equatable, Sendable {
    package var isDirectory: Bool
    /// Any bytes; empty for a directory.
    package var value: [UInt8]
    /// The v2 index of the change that created the node.
    package var created: UInt64
    /// The v2 index of its last set, create, update or compareAndSwap.
    package var modified: UInt64
    /// The expiration time in nanoseconds on the TTL clock (in an `Event`: since 1970 UTC), or nil if the node has no
    /// TTL.
    package var expiration: Int64?

    package init(isDirectory: Bool, value: [UInt8] = [], created: UInt64, modified: UInt64, expiration: Int64? = nil) {
        self.isDirectory = isDirectory
        self.value = value
        self.created = created
        self.modified = modified
        self.expiration = expiration
    }

    /// `expiration` as a time of day.
    package func expirationTime(ttlClockOffset: Int64) -> Int64? {
        expiration.map { Int64(clamping: Int128($0) - Int128(ttlClockOffset)) }
    }
}
