/// A client that watches or holds leases while the clients of `Workload` write.
protocol BackgroundClient: AnyObject {
    /// Whether the client has received every event that it is owed.
    var isCurrent: Bool { get }
    /// Takes one action, and returns the microseconds until the next.
    func act() -> UInt64
}
