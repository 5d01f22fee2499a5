import Storage

/// The size limit of the state database: the quota or, without one, what fits on its disk.
struct StoreLimit: Sendable {
    /// 0 if there is none.
    let quotaBytes: UInt64
    let stateDatabase: String

    /// - Parameter bytes: The current size.
    func maxBytes(now bytes: UInt64) -> UInt64 {
        quotaBytes > 0 ? quotaBytes : bytes + UInt64(FileOperations.freeBytes(stateDatabase) ?? 0)
    }
}
