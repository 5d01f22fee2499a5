/// The keys of a discovery service in which the members of one new cluster register.
protocol DiscoveryRegistry: Sendable {
    func state() async throws -> DiscoveryState
    /// - Returns: False if the key is known to have existed.
    func register(_ id: String, _ value: String) async throws -> Bool
    /// Returns when the state may have changed after `index`.
    func waitForChange(after index: UInt64) async throws
}

/// A request to the discovery service failed, and may succeed later.
struct DiscoveryOutage: Error {
    let reason: String
}

struct DiscoveryState: Equatable, Sendable {
    struct Registration: Equatable, Sendable {
        /// The member ID, which is the name of the key.
        let id: String
        /// One or more `name=url`, comma separated.
        let value: String
        let createdIndex: UInt64
    }

    /// Far above any real cluster.
    static let maxSize = 10_000

    let size: Int
    /// In order of registration.
    let registered: [Registration]
    /// The service's store index when the keys were read.
    let index: UInt64
}
