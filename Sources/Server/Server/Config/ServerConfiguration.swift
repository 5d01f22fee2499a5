import Discovery
import GoCompat
import Logging
import TLS

/// The server's configuration: the validated options, and what follows from them and from the host. Created by
/// `launch`.
///
/// The defaults are those of `OptionTable`. Most properties parse their option at each access.
package struct ServerConfiguration: Equatable, Sendable {
    enum ClusterState: String {
        case new, existing
    }

    enum ProxyMode: String {
        case off, readonly, on
    }

    private(set) var settings = Settings()
    private(set) var advertiseClientURLs: [EndpointURL] = []
    private(set) var initialAdvertisePeerURLs: [EndpointURL] = []
    private(set) var memory = MemoryPlan()
    /// As given, or `<name>.etcd`; relative to the working directory.
    var dataDirectory = "default.etcd"
    /// The peers that are asked to add this member to their cluster, as in etcd 0.4.6. Empty if unused.
    var joinPeers: [EndpointURL] = []
    var proxyMode = ProxyMode.off
    /// As `launch` has found it.
    var directoryState = DirectoryState.empty

    var name: String { settings.textOrDefault("name") }
    /// The member directory that etcd's log lines name.
    var memberDirectory: String { dataDirectory + "/member" }
    /// The directory of the Raft log; nil if that is in the data directory.
    var walDirectory: String? { settings.given("wal-dir") }

    var listenClientURLs: [EndpointURL] { urls("listen-client-urls") + httpOnlyURLs }
    /// Those of `listenClientURLs` that serve only HTTP. If there are any, the others serve little besides gRPC.
    var httpOnlyURLs: [EndpointURL] { urls("listen-client-http-urls") }
    var listenPeerURLs: [EndpointURL] { urls("listen-peer-urls") }
    var listenMetricsURLs: [EndpointURL] { urls("listen-metrics-urls") }

    /// Unparsed, because it is only read at bootstrap and ignored for an existing member. See
    /// `bootstrapCluster(hostEnvironment:)`.
    var initialCluster: String {
        // The default is derived from the name and the advertised URLs, which etcd 0.5 failed to do.
        settings.given("initial-cluster")
            ?? initialAdvertisePeerURLs.map { "\(name)=\($0.text)" }.joined(separator: ",")
    }
    var initialClusterState: ClusterState { ClusterState(rawValue: settings.text("initial-cluster-state")) ?? .new }
    /// Distinguishes clusters with the same URLs; an input of all member and cluster IDs. An empty token is valid and
    /// yields different IDs, so it does not fall back to the default.
    var clusterName: String { discovery.token ?? settings.text("initial-cluster-token") }
    /// Used unless `initialCluster` lists the initial members.
    var discovery: DiscoverySettings { DiscoverySettings(settings: settings) }
    /// Whether this process starts as a proxy. It may also become one later, if the discovered cluster is full.
    var isProxy: Bool { proxyMode != .off || directoryState == .proxy }

    /// Applied entries between two log compactions. As in etcd, 0 selects the default.
    var snapshotCount: UInt64 {
        settings.unsigned("snapshot-count") == 0 ? 100_000 : settings.unsigned("snapshot-count")
    }
    var heartbeatMilliseconds: Int { settings.count("heartbeat-interval") }
    var electionMilliseconds: Int { settings.count("election-timeout") }
    /// The timeout of a write, quorum read or membership change: 5 s plus two election timeouts.
    var requestTimeoutMilliseconds: Int { 5000 + 2 * electionMilliseconds }
    var locksMemory: Bool { settings.boolean("memory-mlock") }
    var sendsEtcdSnapshots: Bool { settings.text("snapshot-format") == "etcd" }
    /// Removes all other members at startup.
    var forceNewCluster: Bool { settings.boolean("force-new-cluster") }
    /// Converts a data directory of etcd.
    var importsEtcd: Bool { settings.boolean("import-etcd") || isImportDryRun }
    var isImportDryRun: Bool { settings.boolean("import-etcd-dry-run") }
    var healsAutomatically: Bool { settings.boolean("auto-heal") }
    var joinsAutomatically: Bool { settings.boolean("auto-join") }
    /// Empty for none.
    var initialRestore: String { settings.text("initial-restore") }
    /// The minimum pause between two passes of the scrub; 0 turns it off.
    var scrubIntervalNanoseconds: Int64 { settings.duration("scrub-interval") }
    var etcdVersion: String { settings.textOrDefault("etcd-version") }
    /// The number of connection loops; nil to derive it from the usable cores.
    var ioThreads: Int? { Int(settings.text("io-threads")) }

    var logLevel: Logger.Level {
        settings.boolean("debug") ? .debug : Self.logLevel(named: settings.text("log-level")) ?? .info
    }
    var logFormat: LogFormat { Self.logFormat(settings) }
    /// Nil unless log files are rotated.
    var logRotation: LogRotation? { try? Self.logRotation(settings) }

    var tokens: TokenOptions { (try? TokenOptions(settings.text("auth-token"))) ?? TokenOptions() }
    var clientTLS: TLSSettings { TLSOptions.clients(settings) }
    var peerTLS: TLSSettings { TLSOptions.peers(settings) }
    /// Whether this member generates self-signed certificates.
    var clientAutoTLS: Bool { TLSOptions.isAutomatic("", settings) }
    var peerAutoTLS: Bool { TLSOptions.isAutomatic("peer-", settings) }
    /// False if unusable files in `clientTLS` only cause a warning.
    var usesClientTLSFiles: Bool { TLSOptions.usesClientFiles(settings) }
    var autoTLSYears: Int { max(1, settings.count("self-signed-cert-validity")) }

    private func urls(_ name: String) -> [EndpointURL] { (try? EndpointURL.list(settings.textOrDefault(name))) ?? [] }
}

/// The settings for discovering the initial members through a discovery URL or DNS.
struct DiscoverySettings {
    let settings: Settings

    /// The discovery URL; empty if unused.
    var url: String { settings.text("discovery") }
    /// The HTTP proxy for requests to `url`; empty if unused.
    var httpProxy: String { settings.text("discovery-proxy") }
    /// Whether the process becomes a proxy when the discovered cluster is full. Otherwise it exits. The releases of
    /// etcd that have v3 discovery have no proxy.
    var fallsBackToProxy: Bool { settings.textOrDefault("discovery-fallback") == "proxy" && v3 == nil }
    /// The DNS domain of the SRV records; empty if unused.
    var domain: String { settings.text("discovery-srv") }
    /// The suffix of the SRV service name.
    var serviceName: String { settings.text("discovery-srv-name") }
    /// Nil unless v3 discovery is used.
    var v3: V3DiscoverySettings? { V3DiscoveryOptions.settings(settings) }
    /// The v3 token or the discovery URL; nil if no discovery service is used.
    var token: String? { v3?.token ?? settings.given("discovery") }
}

extension ServerConfiguration {
    /// - Precondition: `settings` passed `StartupChecks.verify`, so that every value parses and is in bounds.
    init(_ settings: Settings, hostEnvironment: HostEnvironment) {
        self.settings = settings
        dataDirectory = settings.given("data-dir") ?? name + ".etcd"
        advertiseClientURLs = advertised("advertise-client-urls", listening: listenClientURLs, hostEnvironment)
        initialAdvertisePeerURLs = advertised("initial-advertise-peer-urls", listening: listenPeerURLs, hostEnvironment)
        proxyMode = ProxyMode(rawValue: settings.text("proxy")) ?? .off
        memory = MemoryPlan(read: hostEnvironment.readText)
        if settings.isGiven("memory-budget") {
            memory.budgetBytes = settings.count("memory-budget")
            memory.isExplicit = true
        }
    }

    /// A member that listens on all interfaces but advertises the default `localhost` would direct other hosts to
    /// themselves. As etcd does, advertise the host's default address instead.
    private func advertised(_ option: String, listening: [EndpointURL], _ hostEnvironment: HostEnvironment)
        -> [EndpointURL]
    {
        let urls = self.urls(option)
        guard urls.map(\.text) == [OptionTable.option(option)?.defaultValue], let first = listening.first,
            first.host == "0.0.0.0", let address = hostEnvironment.defaultAddress(),
            let url = try? EndpointURL(parsing: "http://\(HostAndPort.bracketed(address)):\(first.port)")
        else { return urls }
        return [url]
    }
}
