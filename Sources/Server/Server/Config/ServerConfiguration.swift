import APICommon
import ClientAPI
import Discovery
import GoCompat
import HistoryStore
import Manual
import ReplicaCore
import Replication
import TLS
import V3API

/// The server's configuration, typed and validated. Created by `launch`.
package struct ServerConfiguration: Equatable, Sendable {
    package enum ClusterState: String, Sendable {
        case new, existing
    }

    package var name = "default"
    /// As given, or `<name>.etcd`; relative to the working directory.
    package var dataDirectory = "default.etcd"
    /// The directory of the Raft log; nil if that is in the data directory.
    package var walDirectory: String?
    package var listenClientURLs: [EndpointURL] = []
    /// Those of `listenClientURLs` that serve only HTTP. If there are any, the others serve little besides gRPC.
    package var httpOnlyURLs: [EndpointURL] = []
    package var listenPeerURLs: [EndpointURL] = []
    package var listenMetricsURLs: [EndpointURL] = []
    package var isMetricsPageExtensive = false
    package var advertiseClientURLs: [EndpointURL] = []
    package var initialAdvertisePeerURLs: [EndpointURL] = []
    /// Unparsed, because it is only read at bootstrap and ignored for an existing member. See
    /// `bootstrapCluster(hostEnvironment:)`.
    package var initialCluster = ""
    package var initialClusterState = ClusterState.new
    package var initialClusterToken = "etcd-cluster"
    /// The peers that are asked to add this member to their cluster, as in etcd 0.4.6. Empty if unused.
    package var joinPeers: [EndpointURL] = []
    /// The discovery settings, used unless `initialCluster` lists the initial members.
    package var discovery = DiscoverySettings()
    package var proxy = ProxySettings()
    /// Applied entries between two log compactions; never 0.
    package var snapshotCount: UInt64 = 100_000
    /// The entries that a log compaction retains; never 0.
    package var retainedEntries = LogCompactionPolicy.defaultRetainedEntries
    package var maxLearners = 1
    package var campaignsEarlyAtStart = true
    /// The free space in the state database from which it is vacuumed at startup; 0 if it never is.
    package var startupVacuumBytes = 0
    package var locksMemory = false
    package var forbidsV2Keys = false
    package var peerConnections = PeerConnectionSettings()
    package var minPingNanoseconds: Int64 = 0
    package var heartbeatMilliseconds = 100
    package var electionMilliseconds = 1000
    package var strictReconfigCheck = true
    /// 0 disables the quota.
    package var quotaBytes: UInt64 = 0
    /// Concurrent gRPC calls on one connection; 0 leaves the server's own limit, as in gRPC.
    package var maxConcurrentStreams = Int(UInt32.max)
    package var strictAlarms = false
    package var sendsEtcdSnapshots = false
    package var bcryptCost = 10
    package var initialCorruptCheck = false
    /// The interval of progress notifications to idle watches that request them.
    package var watchProgressNanoseconds: Int64 = 600_000_000_000
    /// `--enable-lease-checkpoint`, or the same with `-persist`.
    package var checkpointsLeases = false
    /// Removes all other members at startup.
    package var forceNewCluster = false
    /// Converts a data directory of etcd.
    package var importsEtcd = false
    package var isImportDryRun = false
    package var healsAutomatically = true
    /// The minimum pause between two passes of the scrub; 0 turns it off.
    package var scrubIntervalNanoseconds: Int64 = 30_000_000_000
    package var enableV2 = true
    package var accessPolicy = AccessPolicy()
    package var enableJSON = true
    /// `*` for all, else origins such as `http://example.com:80`.
    package var corsOrigins = ["*"]
    /// `*` for all, else host names.
    package var hostWhitelist = ["*"]
    /// The size limit of v3 requests. v2 requests are limited by `limits.maxRequestBodyBytes`.
    package var maxRequestBytes: UInt64 = 1_572_864
    /// Whole seconds; see `GRPCLimits`.
    package var keepAliveSeconds = 7200
    package var keepAliveTimeoutSeconds = 20
    package var maxTxnOperations: UInt64 = 128
    package var etcdVersion = BuildVersion.etcdCompatibility
    /// The retention for automatic compaction of the v3 store.
    package var compactionRetention = CompactionRetention.all
    package var logLevel = LogLevel.info
    /// Every line goes to every output. Never empty.
    package var logOutputs = [LogOutput.standardError]
    package var logFormat = LogFormat.text
    /// Nil unless log files are rotated.
    package var logRotation: LogRotation?
    package var slowRequests = SlowRequestThresholds()
    package var featureGates: [FeatureGateState] = []
    /// The number of past v2 events retained for watches.
    package var maxV2Events = 1000
    package var history = HistorySettings()
    package var tokens = TokenOptions()
    /// The TTL of an unused simple token.
    package var tokenSeconds: UInt32 = 300
    var memory = MemoryPlan()
    package var limits = ConnectionLimits()
    package var clientTLS = TLSSettings()
    package var peerTLS = TLSSettings()
    /// Whether this member generates self-signed certificates.
    package var clientAutoTLS = false
    package var peerAutoTLS = false
    /// False if unusable files in `clientTLS` only cause a warning.
    package var usesClientTLSFiles = true
    package var autoTLSYears = 1
}

/// The settings for discovering the initial members through a discovery URL or DNS.
package struct DiscoverySettings: Equatable, Sendable {
    /// The discovery URL; empty if unused.
    package var url = ""
    /// The HTTP proxy for requests to `url`; empty if unused.
    package var httpProxy = ""
    /// Whether the process becomes a proxy when the discovered cluster is full. Otherwise it exits.
    package var fallsBackToProxy = true
    /// The DNS domain of the SRV records; empty if unused.
    package var domain = ""
    /// The suffix of the SRV service name.
    package var serviceName = ""
    /// Nil unless v3 discovery is used.
    package var v3: V3DiscoverySettings?

    /// The v3 token or the discovery URL; nil if no discovery service is used.
    var token: String? { v3?.token ?? (url.isEmpty ? nil : url) }
}

/// Whether and how this process acts as a proxy to a cluster instead of as a member.
package struct ProxySettings: Equatable, Sendable {
    package enum Mode: String, Sendable {
        case off, readonly, on
    }

    package var mode = Mode.off
    /// The data directory belongs to a proxy, which overrides `mode`.
    package var isStored = false
    package var failureWaitMilliseconds = 5000
    package var refreshIntervalMilliseconds = 30_000
    package var dialTimeoutMilliseconds = 1000
    package var writeTimeoutMilliseconds = 5000
    /// 0 disables the timeout.
    package var readTimeoutMilliseconds = 0
}

/// Limits on client connections and requests. Each is at least 1.
package struct ConnectionLimits: Equatable, Sendable {
    package var maxConnections = 16384
    package var maxRequestBodyBytes = 10_485_760
    package var maxHeaderBytes = 1_048_576
    package var maxHeaders = 256
    package var headerTimeoutMilliseconds = 10_000
    package var bodyTimeoutMilliseconds = 60_000
    package var idleTimeoutMilliseconds = 300_000
    package var maxPendingProposals = 16384
    package var reusesPort = false
    /// The number of connection loops; nil to derive it from the usable cores.
    package var ioThreads: Int?

    package init() {}
}

extension ServerConfiguration {
    /// The member directory that etcd's log lines name.
    package var memberDirectory: String { dataDirectory + "/member" }

    /// The timeout of a write, quorum read or membership change: 5 s plus two election timeouts.
    package var requestTimeoutMilliseconds: Int { 5000 + 2 * electionMilliseconds }

    /// Whether this process starts as a proxy. It may also become one later, if the discovered cluster is full.
    package var isProxy: Bool { proxy.mode != .off || proxy.isStored }

    /// Distinguishes clusters with the same URLs; an input of all member and cluster IDs.
    var clusterName: String { discovery.token ?? initialClusterToken }

    /// - Precondition: `settings` passed `StartupChecks.verify`, so that every value parses and is in bounds.
    init(_ settings: Settings, hostEnvironment: HostEnvironment) {
        let text = { (name: String) in
            settings.isGiven(name) ? settings.text(name) : OptionTable.option(name)?.defaultValue ?? ""
        }
        let urls = { (name: String) in (try? EndpointURL.list(text(name))) ?? [] }
        let count = { (name: String) in Int(clamping: settings.unsigned(name)) }
        name = text("name")
        dataDirectory = settings.isGiven("data-dir") ? text("data-dir") : name + ".etcd"
        walDirectory = settings.isGiven("wal-dir") ? text("wal-dir") : nil
        httpOnlyURLs = urls("listen-client-http-urls")
        listenClientURLs = urls("listen-client-urls") + httpOnlyURLs
        listenPeerURLs = urls("listen-peer-urls")
        listenMetricsURLs = urls("listen-metrics-urls")
        isMetricsPageExtensive = text("metrics") == "extensive"
        advertiseClientURLs = Self.advertised(
            urls("advertise-client-urls"), defaultOf: "advertise-client-urls", listening: listenClientURLs, hostEnvironment)
        initialAdvertisePeerURLs = Self.advertised(
            urls("initial-advertise-peer-urls"), defaultOf: "initial-advertise-peer-urls", listening: listenPeerURLs,
            hostEnvironment)
        // The default is derived from the name and the advertised URLs, which etcd 0.5 failed to do.
        initialCluster =
            settings.isGiven("initial-cluster")
            ? text("initial-cluster") : initialAdvertisePeerURLs.map { "\(name)=\($0.text)" }.joined(separator: ",")
        initialClusterState = ClusterState(rawValue: text("initial-cluster-state")) ?? .new
        // An empty token is valid and yields different IDs, so it does not fall back to the default.
        initialClusterToken = settings.text("initial-cluster-token")
        discovery.url = text("discovery")
        discovery.httpProxy = text("discovery-proxy")
        discovery.v3 = V3DiscoveryOptions.settings(settings)
        // The releases of etcd that have v3 discovery have no proxy.
        discovery.fallsBackToProxy = text("discovery-fallback") == "proxy" && discovery.v3 == nil
        discovery.domain = text("discovery-srv")
        discovery.serviceName = text("discovery-srv-name")
        proxy.mode = ProxySettings.Mode(rawValue: text("proxy")) ?? .off
        proxy.failureWaitMilliseconds = count("proxy-failure-wait")
        proxy.refreshIntervalMilliseconds = count("proxy-refresh-interval")
        proxy.dialTimeoutMilliseconds = count("proxy-dial-timeout")
        proxy.writeTimeoutMilliseconds = count("proxy-write-timeout")
        proxy.readTimeoutMilliseconds = count("proxy-read-timeout")
        // In etcd, 0 selects the default.
        snapshotCount = settings.unsigned("snapshot-count") == 0 ? 100_000 : settings.unsigned("snapshot-count")
        if settings.unsigned("snapshot-catchup-entries") > 0 { retainedEntries = settings.unsigned("snapshot-catchup-entries") }
        maxLearners = Int(clamping: settings.signed("max-learners"))
        campaignsEarlyAtStart = settings.boolean("initial-election-tick-advance")
        startupVacuumBytes = min(count("bootstrap-defrag-threshold-megabytes"), .max >> 20) << 20
        locksMemory = settings.boolean("memory-mlock")
        peerConnections = PeerConnectionSettings(settings, advertising: initialAdvertisePeerURLs)
        minPingNanoseconds = settings.duration("grpc-keepalive-min-time")
        limits.reusesPort = settings.boolean("socket-reuse-port")
        heartbeatMilliseconds = count("heartbeat-interval")
        electionMilliseconds = count("election-timeout")
        strictReconfigCheck = settings.boolean("strict-reconfig-check")
        maxConcurrentStreams = Int(clamping: settings.unsigned("max-concurrent-streams"))
        // As in etcd, a negative quota disables it.
        quotaBytes = UInt64(clamping: settings.signed("quota-backend-bytes"))
        sendsEtcdSnapshots = text("snapshot-format") == "etcd"
        bcryptCost = count("bcrypt-cost")
        strictAlarms = settings.boolean("strict-alarms")
        initialCorruptCheck = settings.boolean("initial-corrupt-check")
        // As in etcd, 0 selects the default and the minimum is 100 ms.
        let progress = settings.duration("watch-progress-notify-interval")
        if progress > 0 { watchProgressNanoseconds = max(progress, 100_000_000) }
        checkpointsLeases = settings.boolean("enable-lease-checkpoint") || settings.boolean("enable-lease-checkpoint-persist")
        func seconds(_ name: String) -> Int { Int((Double(settings.duration(name)) / 1e9).rounded(.up)) }
        (keepAliveSeconds, keepAliveTimeoutSeconds) = (seconds("grpc-keepalive-interval"), seconds("grpc-keepalive-timeout"))
        forceNewCluster = settings.boolean("force-new-cluster")
        isImportDryRun = settings.boolean("import-etcd-dry-run")
        importsEtcd = settings.boolean("import-etcd") || isImportDryRun
        healsAutomatically = settings.boolean("auto-heal")
        scrubIntervalNanoseconds = settings.duration("scrub-interval")
        enableV2 = settings.boolean("enable-v2") && text("v2-deprecation") == "not-yet"
        forbidsV2Keys = ["write-only", "gone"].contains(text("v2-deprecation"))
        if settings.boolean("open-v2-keys") { accessPolicy.openKeys.insert(.v2) }
        if settings.boolean("open-v3-keys") { accessPolicy.openKeys.insert(.v3) }
        enableJSON = settings.boolean("enable-grpc-gateway")
        corsOrigins = text("cors") == "*" ? ["*"] : ((try? EndpointURL.list(text("cors"), needsPort: false)) ?? []).map(\.text)
        hostWhitelist = Blanks.items(text("host-whitelist"))
        maxRequestBytes = min(settings.unsigned("max-request-bytes"), UInt64(V3Settings.highestRequestBytes))
        maxTxnOperations = settings.unsigned("max-txn-ops")
        etcdVersion = text("etcd-version")
        compactionRetention = Self.compactionRetention(
            text("auto-compaction-retention"), isRevisionMode: text("auto-compaction-mode") == "revision")
        logLevel = settings.boolean("debug") ? .debug : LogLevel(named: text("log-level")) ?? .info
        logOutputs = Self.logOutputs(settings)
        logRotation = try? Self.logRotation(settings)
        slowRequests.applyNanoseconds = max(0, settings.duration("warning-apply-duration"))
        // As in etcd, 0 selects the default.
        let slowUnary = settings.duration("warning-unary-request-duration")
        if slowUnary > 0 { slowRequests.unaryNanoseconds = slowUnary }
        featureGates = FeatureGates.states(settings)
        logFormat = Self.logFormat(settings)
        maxV2Events = count("v2-max-events")
        history.maxBytes = settings.isGiven("history-max-bytes") ? count("history-max-bytes") : nil
        history.retention = settings.duration("history-retention")
        // No space at all turns the history off too.
        if history.maxBytes == 0 { (history.retention, history.maxBytes) = (0, nil) }
        history.archiveDirectory = settings.isGiven("archive-dir") ? text("archive-dir") : nil
        history.archiveCommand = settings.isGiven("archive-command") ? text("archive-command") : nil
        history.archiveRetention = settings.duration("archive-retention")
        history.archiveInterval = settings.duration("archive-interval")
        tokens = (try? TokenOptions(settings.text("auth-token"))) ?? TokenOptions()
        tokenSeconds = UInt32(clamping: settings.unsigned("auth-token-ttl"))
        memory = MemoryPlan(read: hostEnvironment.readText)
        if settings.isGiven("memory-budget") { memory.budgetBytes = count("memory-budget") }
        limits.maxConnections = count("max-connections")
        if !settings.isGiven("max-connections") { limits.maxConnections = min(limits.maxConnections, memory.connections) }
        limits.ioThreads = Int(text("io-threads"))
        limits.maxRequestBodyBytes = count("max-request-body-bytes")
        limits.maxHeaderBytes = count("max-header-bytes")
        limits.maxHeaders = count("max-headers")
        limits.headerTimeoutMilliseconds = count("header-timeout")
        limits.bodyTimeoutMilliseconds = count("body-timeout")
        limits.idleTimeoutMilliseconds = count("idle-timeout")
        limits.maxPendingProposals = count("max-pending-proposals")
        (clientTLS, clientAutoTLS) = (TLSOptions.clients(settings), TLSOptions.isAutomatic("", settings))
        (peerTLS, peerAutoTLS) = (TLSOptions.peers(settings), TLSOptions.isAutomatic("peer-", settings))
        usesClientTLSFiles = TLSOptions.usesClientFiles(settings)
        autoTLSYears = max(1, count("self-signed-cert-validity"))
    }

    /// Parses `--auto-compaction-retention`. A number without a unit means revisions or hours, depending on the mode.
    static func compactionRetention(_ retention: String, isRevisionMode: Bool) -> CompactionRetention {
        let number = Int64(retention)
        if isRevisionMode { return number.map { $0 > 0 ? .revisions($0) : .all } ?? .all }
        let kept = number.map { max(0, min($0, 1 << 40)) * 3600 } ?? OptionValue.seconds(retention)
        return kept > 0 ? .seconds(kept) : .all
    }

    /// A member that listens on all interfaces but advertises the default `localhost` would direct other hosts to themselves. As
    /// etcd does, advertise the host's default address instead.
    private static func advertised(
        _ urls: [EndpointURL], defaultOf option: String, listening: [EndpointURL], _ hostEnvironment: HostEnvironment
    ) -> [EndpointURL] {
        guard urls.map(\.text) == [OptionTable.option(option)?.defaultValue], let first = listening.first,
            first.host == "0.0.0.0", let address = hostEnvironment.defaultAddress(),
            let url = try? EndpointURL(parsing: "http://\(HostAndPort.bracketed(address)):\(first.port)")
        else { return urls }
        return [url]
    }
}
