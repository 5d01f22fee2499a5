/// An error of discovery through a discovery service. The messages are etcd's.
package enum DiscoveryError: Error, Equatable, Sendable, CustomStringConvertible {
    /// All slots are taken by other members. Carries their registrations, in order.
    case clusterIsFull([String])
    case sizeKeyNotFound
    case sizeKeyIsBad
    /// The server does not speak the v2 keys API, or the path is not a directory.
    case badEndpoint
    /// A member has registered a value that is not `name=url`.
    case invalidURL
    /// This member's ID is registered with a different name or different URLs.
    case duplicateID
    case duplicateName
    /// An error message from the service, or the reason why the URL is invalid.
    case rejected(String)

    package var description: String {
        switch self {
        case .clusterIsFull: "discovery: cluster is full"
        case .sizeKeyNotFound: "discovery: size key not found"
        case .sizeKeyIsBad: "discovery: size key is bad"
        case .badEndpoint: "discovery: bad discovery endpoint"
        case .invalidURL: "discovery: invalid URL"
        case .duplicateID: "discovery: found duplicate id"
        case .duplicateName: "discovery: found duplicate name"
        case .rejected(let reason): reason
        }
    }
}
