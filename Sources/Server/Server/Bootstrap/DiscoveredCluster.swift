import Discovery
import GoCompat
import HTTPTransport
import Logging
import TLS

/// The initial members, as found through a discovery service or DNS.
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
    func discoverCluster(in list: Origin.MemberList, using client: PeerClient) throws -> DiscoveredCluster? {
        switch list {
        case .initialCluster: nil
        case .srvRecords: DiscoveredCluster(cluster: try clusterFromSRV(using: client))
        case .discoveryService: try registerWithDiscoveryService(using: client)
        }
    }

    private func registerWithDiscoveryService(using client: PeerClient) throws -> DiscoveredCluster {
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

    func discoveryToken(using client: PeerClient) throws -> DiscoveryToken {
        let log = Logger(label: "discovery")
        if let v3 = discovery.v3 {
            let http = HTTPClient(eventLoop: client.loop, tls: try TLSPolicy(v3.tls))
            return try DiscoveryToken(v3, http: http) { log.notice("\($0)") }
        }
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

    private var token: String { discovery.token ?? "" }

    private func line(_ level: Logger.Level, _ text: String) -> StartupLogEvent {
        StartupLogEvent(level, "etcdmain", text)
    }

    /// etcd's log lines for a failed discovery.
    func logEvents(of failure: DiscoveryError) -> [StartupLogEvent] {
        switch failure {
        case .rejected(let reason) where discovery.v3 != nil:
            [line(.error, "failed to join discovery cluster: \(reason)")]
        case .sizeKeyNotFound where discovery.v3 != nil, .sizeKeyIsBad where discovery.v3 != nil:
            [
                line(
                    .error,
                    NextStep(
                        "To set the number of members in the discovery service",
                        run: "etcdctl put \(NextStep.quoted("/_etcd/registry/\(token)/_config/size")) 3"
                    ).appended(to: "failed to join discovery cluster (\(failure))"))
            ]
        case .duplicateID: alreadyRegisteredEvents
        case .duplicateName:
            [
                line(.error, "member with duplicated name has registered with discovery service token(\(token))."),
                line(
                    .error,
                    "please check\(discovery.v3 == nil ? " (cURL)" : "") the discovery token for more information."),
                line(
                    .error, "please do not reuse the discovery token and generate a new one to bootstrap the cluster."),
            ]
        case .clusterIsFull, .sizeKeyNotFound, .sizeKeyIsBad, .badEndpoint, .invalidURL, .rejected:
            [
                line(.error, "failed to join discovery cluster (\(failure))"),
                line(.info, "discovery token \(token) was used, but failed to bootstrap the cluster."),
                line(.info, "please generate a new discovery token and try to bootstrap again."),
            ]
        }
    }

    var alreadyRegisteredEvents: [StartupLogEvent] {
        [
            line(
                .error,
                "member \(GoFormat.quoted(name)) has previously registered with discovery service token (\(token))."),
            line(
                .error, "But etcd could not find valid cluster configuration in the given data dir (\(dataDirectory))."),
            line(.info, "Please check the given data dir path if the previous bootstrap succeeded"),
            line(.info, "or use a new discovery token if the previous bootstrap failed."),
        ]
    }
}
