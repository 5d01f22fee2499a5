import Discovery
import GoCompat
import HTTPTransport
import Logging

/// The initial members, as found through a discovery URL or DNS.
struct DiscoveredCluster: Sendable {
    let cluster: InitialCluster
    /// Whether this member was already registered before this process started.
    var wasRegistered = false
}

extension ServerConfiguration {
    /// Discovers the initial members. Returns nil when `--initial-cluster` lists them.
    ///
    /// Blocks without a time limit until all members have registered, also while the discovery service is down.
    ///
    /// - Throws: `DiscoveryError`, `StartupError`, `CancellationError`.
    func discoverCluster(using client: PeerClient) throws -> DiscoveredCluster? {
        guard discovery.domain.isEmpty else { return DiscoveredCluster(cluster: try clusterFromSRV(using: client)) }
        guard !discovery.url.isEmpty else { return nil }
        let own = try bootstrapCluster()
        let value = try parseInitialCluster().text
        let token = try discoveryToken(using: client)
        let registered = try client.wait { try await token.join(MemberIdentity.text(own.localID), value: value) }
        let cluster = try Self.cluster(of: registered.values)
        let urls = cluster.members.flatMap(\.peerURLs)
        guard Set(urls).count == urls.count else {
            throw StartupError.fatal("discovery cluster \(cluster.text) has duplicate url")
        }
        return DiscoveredCluster(cluster: cluster, wasRegistered: registered.wasRegistered)
    }

    func discoveryToken(using client: PeerClient) throws(DiscoveryError) -> DiscoveryToken {
        let log = Logger(label: "discovery")
        return try DiscoveryToken(
            parsing: discovery.url, proxy: discovery.httpProxy, http: HTTPClient(eventLoop: client.loop)
        ) { log.notice("\($0)") }
    }

    /// - Parameter values: The `name=url` list that each member has registered.
    static func cluster(of values: [String]) throws(DiscoveryError) -> InitialCluster {
        guard let cluster = try? InitialCluster(parsing: values.joined(separator: ",")) else { throw .invalidURL }
        guard cluster.members.count == values.count else { throw .duplicateName }
        return cluster
    }

    /// etcd's log lines for a failed discovery.
    func logEvents(of failure: DiscoveryError) -> [StartupLogEvent] {
        func line(_ level: Logger.Level, _ text: String) -> StartupLogEvent { StartupLogEvent(level, "etcdmain", text) }
        return switch failure {
        case .duplicateID: alreadyRegisteredEvents
        case .duplicateName:
            [
                line(.error, "member with duplicated name has registered with discovery service token(\(discovery.url))."),
                line(.error, "please check (cURL) the discovery token for more information."),
                line(.error, "please do not reuse the discovery token and generate a new one to bootstrap the cluster."),
            ]
        case .clusterIsFull, .sizeKeyNotFound, .sizeKeyIsBad, .badEndpoint, .invalidURL, .rejected:
            [
                line(.error, "failed to join discovery cluster (\(failure))"),
                line(.info, "discovery token \(discovery.url) was used, but failed to bootstrap the cluster."),
                line(.info, "please generate a new discovery token and try to bootstrap again."),
            ]
        }
    }

    var alreadyRegisteredEvents: [StartupLogEvent] {
        [
            StartupLogEvent(
                .error, "etcdmain",
                "member \(GoFormat.quoted(name)) has previously registered with discovery service token (\(discovery.url))."),
            StartupLogEvent(
                .error, "etcdmain",
                "But etcd could not find valid cluster configuration in the given data dir (\(dataDirectory))."),
            StartupLogEvent(.info, "etcdmain", "Please check the given data dir path if the previous bootstrap succeeded"),
            StartupLogEvent(.info, "etcdmain", "or use a new discovery token if the previous bootstrap failed."),
        ]
    }
}
