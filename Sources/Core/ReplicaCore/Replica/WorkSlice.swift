/// The share of a long list, such as all leases, that the replica handles before it lets its loop poll the peers'
/// sockets.
enum WorkSlice {
    static let count = 1024
    /// Nanoseconds until the next slice.
    static let pause: Int64 = 1_000_000
}
