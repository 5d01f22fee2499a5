import ClientAPI
import Discovery
import GRPCTransport
import GoCompat
import HTTPTransport
import HistoryStore
import Members
import NIOCore
import OperatorText
import PeerTransport
import Proxy
import Raft
import ReplicaCore
import StorageFiles
import V3API

/// The settings of each component, as far as they follow from the options.
extension ServerConfiguration {
    var replica: ReplicaConfiguration {
        var replica = ReplicaConfiguration(
            name: name, peerURLs: initialAdvertisePeerURLs.map(\.text), clientURLs: advertiseClientURLs.map(\.text))
        replica.program = MemberProgram(release: BuildVersion.etclite, etcdVersion: BuildVersion.etcdCompatibility)
        replica.makeMemberID = { urls, time in
            MemberID(MemberIdentity.member(peerURLs: urls, clusterName: "", time: time))
        }
        replica.snapshotCount = snapshotCount
        replica.heartbeatMilliseconds = UInt64(clamping: heartbeatMilliseconds)
        replica.electionMilliseconds = UInt64(clamping: electionMilliseconds)
        replica.campaignsEarlyAtStart = settings.boolean("initial-election-tick-advance")
        replica.forcesNewCluster = forceNewCluster
        if history.isArchiving { replica.idleEntryNanoseconds = HistorySettings.idleEntryInterval }
        replica.isStrict = settings.boolean("strict-reconfig-check")
        replica.maxLearners = Int(clamping: settings.signed("max-learners"))
        // One learner that has died must not keep every other member from returning.
        if joinsAutomatically, settings.source(of: "max-learners") == nil { replica.maxLearners = 8 }
        replica.accessPolicy = accessPolicy
        replica.slowApplyNanoseconds = slowApplyNanoseconds
        replica.maxV2Events = settings.count("v2-max-events")
        replica.forbidsV2Keys = ["write-only", "gone"].contains(settings.text("v2-deprecation"))
        // As in etcd, a negative quota disables it.
        replica.quotaBytes = UInt64(clamping: settings.signed("quota-backend-bytes"))
        replica.derivesQuota = settings.signed("quota-backend-bytes") == 0
        replica.hasStrictAlarms = settings.boolean("strict-alarms")
        replica.checksStateAtStart = settings.boolean("initial-corrupt-check")
        replica.checkpointsLeases =
            settings.boolean("enable-lease-checkpoint") || settings.boolean("enable-lease-checkpoint-persist")
        replica.startupVacuumBytes = min(settings.count("bootstrap-defrag-threshold-megabytes"), .max >> 20) << 20

        // As in etcd, 0 selects the default of these three, and progress is reported at most every 100 ms.
        let tokenSeconds = settings.unsigned("auth-token-ttl")
        if tokenSeconds > 0 { replica.tokenSeconds = UInt32(clamping: tokenSeconds) }
        let progress = settings.duration("watch-progress-notify-interval")
        if progress > 0 { replica.watchProgressNanoseconds = max(progress, 100_000_000) }
        let retained = settings.unsigned("snapshot-catchup-entries")
        if retained > 0 { replica.retainedEntries = retained }
        replica.retainedEntries = UInt64(
            clamping: Failpoint.limit("ETCLITE_RETAINED_ENTRIES", otherwise: Int(clamping: replica.retainedEntries)))

        replica.maxPendingProposals = settings.count("max-pending-proposals")
        replica.maxPendingProposalBytes = min(memory.proposalBytes, replica.machineSettings.maxForwardBytes)
        replica.machineSettings.maxUncommittedBytes = replica.maxPendingProposalBytes
        replica.machineSettings.maxInflightBytes = min(memory.proposalBytes, replica.machineSettings.maxInflightBytes)
        replica.machineSettings.maxCacheBytes = memory.entryCacheBytes
        replica.maxResponseBytes = memory.writeBytes
        replica.maxWatchRevisionBytes = memory.writeBytes
        replica.maxLeases = memory.leases
        replica.v2CacheBytes = memory.v2CacheBytes
        return replica
    }

    var history: HistorySettings {
        var history = HistorySettings()
        history.maxBytes = settings.isGiven("history-max-bytes") ? settings.count("history-max-bytes") : nil
        history.retention = settings.duration("history-retention")
        // No space at all turns the history off too.
        if history.maxBytes == 0 {
            history.retention = 0
            history.maxBytes = nil
        }
        history.archiveDirectory = settings.given("archive-dir")
        history.archiveCommand = settings.given("archive-command")
        history.archiveRemote = settings.given("archive-remote")
        history.restoresAutomatically = history.archiveRemote == initialRestore
        history.archiveRetention = settings.duration("archive-retention")
        history.archiveInterval = settings.duration("archive-interval")
        return history
    }

    var clientAPI: ClientAPIConfiguration {
        var api = ClientAPIConfiguration()
        let origins = settings.textOrDefault("cors")
        api.corsOrigins =
            origins == "*" ? ["*"] : ((try? EndpointURL.list(origins, needsPort: false)) ?? []).map(\.text)
        api.hostWhitelist = Blanks.items(settings.textOrDefault("host-whitelist"))
        api.isV2Enabled = settings.boolean("enable-v2") && settings.textOrDefault("v2-deprecation") == "not-yet"
        api.isJSONEnabled = settings.boolean("enable-grpc-gateway")
        api.accessPolicy = accessPolicy
        api.serverVersion = etcdVersion
        api.featureGates = FeatureGates.states(settings)
        api.requestTimeoutMilliseconds = requestTimeoutMilliseconds
        api.probeTimeoutMilliseconds = max(api.probeTimeoutMilliseconds, electionMilliseconds)
        api.bcryptCost = Failpoint.limit("ETCLITE_BCRYPT_COST", otherwise: settings.count("bcrypt-cost"))
        api.v3.serverVersion = etcdVersion
        api.v3.compactionRetention = compactionRetention
        api.v3.maxRequestBytes = maxRequestBytes
        api.v3.maxTxnOps = settings.count("max-txn-ops")
        if 1..<Int(UInt32.max) ~= maxConcurrentStreams { api.v3.maxJSONCalls = maxConcurrentStreams }
        api.v3.recordsLatency = settings.text("metrics") == "extensive"
        api.v3.slowRequests.applyNanoseconds = slowApplyNanoseconds
        // As in etcd, 0 selects the default.
        let slowUnary = settings.duration("warning-unary-request-duration")
        if slowUnary > 0 { api.v3.slowRequests.unaryNanoseconds = slowUnary }
        return api
    }

    var httpLimits: HTTPServerLimits {
        var limits = HTTPServerLimits()
        limits.maxConnections = settings.count("max-connections")
        if !settings.isGiven("max-connections") {
            limits.maxConnections = min(limits.maxConnections, memory.connections)
        }
        limits.reusesPort = settings.boolean("socket-reuse-port")
        limits.maxBodyBytes = settings.count("max-request-body-bytes")
        limits.maxHeadBytes = settings.count("max-header-bytes")
        limits.maxHeadFields = settings.count("max-headers")
        limits.headTimeoutSeconds = max(1, settings.count("header-timeout") / 1000)
        limits.bodyTimeoutSeconds = max(1, settings.count("body-timeout") / 1000)
        limits.idleTimeoutSeconds = max(1, settings.count("idle-timeout") / 1000)
        return limits
    }

    var grpcLimits: GRPCLimits {
        func seconds(_ name: String) -> Int { Int((Double(settings.duration(name)) / 1e9).rounded(.up)) }
        var limits = GRPCLimits()
        if (1..<limits.maxCalls).contains(maxConcurrentStreams) {
            limits.announcedMaxCalls = maxConcurrentStreams
        }
        limits.maxMessageBytes = clientAPI.v3.maxMessageBytes
        limits.minPingNanoseconds = settings.duration("grpc-keepalive-min-time")
        limits.keepAliveSeconds = seconds("grpc-keepalive-interval")
        limits.keepAliveTimeoutSeconds = seconds("grpc-keepalive-timeout")
        return limits
    }

    /// As in etcd, the timeouts can only be raised.
    var peerLimits: PeerLimits {
        var limits = PeerLimits(electionMilliseconds: electionMilliseconds)
        limits.isPortEncrypted = listenPeerURLs.contains(where: \.scheme.isEncrypted)
        limits.idleTimeoutSeconds = max(
            limits.idleTimeoutSeconds, Int(settings.duration("raft-read-timeout") / 1_000_000_000))
        limits.tcpUserTimeoutMilliseconds = max(
            limits.tcpUserTimeoutMilliseconds, Int(Int32(clamping: settings.duration("raft-write-timeout") / 1_000_000))
        )
        guard settings.boolean("set-member-localaddr") else { return limits }
        limits.localAddress = initialAdvertisePeerURLs.compactMap { try? SocketAddress(ipAddress: $0.host, port: 0) }
            .first {
                guard let text = $0.ipAddress else { return false }
                return !text.hasPrefix("127.") && !["::1", "::", "0.0.0.0"].contains(text)
            }
        return limits
    }

    var proxy: ProxyConfiguration {
        func time(_ name: String) -> TimeAmount { .milliseconds(Int64(settings.count(name))) }
        var proxy = ProxyConfiguration()
        proxy.isReadOnly = proxyMode == .readonly
        proxy.failureWait = time("proxy-failure-wait")
        proxy.refreshInterval = time("proxy-refresh-interval")
        proxy.dialTimeout = time("proxy-dial-timeout")
        proxy.writeTimeout = time("proxy-write-timeout")
        proxy.readTimeout = time("proxy-read-timeout") == .zero ? nil : time("proxy-read-timeout")
        return proxy
    }

    /// The size limit of v3 requests. That of v2 requests is in `httpLimits`.
    var maxRequestBytes: Int { min(settings.count("max-request-bytes"), V3Settings.highestRequestBytes) }

    /// The retention for automatic compaction. A number without a unit means revisions or hours, depending on the mode.
    var compactionRetention: CompactionRetention {
        let retention = settings.textOrDefault("auto-compaction-retention")
        let number = Int64(retention)
        if settings.text("auto-compaction-mode") == "revision" {
            return number.map { $0 > 0 ? .revisions($0) : .all } ?? .all
        }
        let kept = number.map { max(0, min($0, 1 << 40)) * 3600 } ?? OptionValue.seconds(retention)
        return kept > 0 ? .seconds(kept) : .all
    }

    /// Concurrent gRPC calls on one connection; 0 leaves the server's own limit, as in gRPC.
    private var maxConcurrentStreams: Int { settings.count("max-concurrent-streams") }
    private var slowApplyNanoseconds: Int64 { max(0, settings.duration("warning-apply-duration")) }

    private var accessPolicy: AccessPolicy {
        var policy = AccessPolicy()
        if settings.boolean("open-v2-keys") { policy.openKeys.insert(.v2) }
        if settings.boolean("open-v3-keys") { policy.openKeys.insert(.v3) }
        policy.isLegacy = settings.boolean("legacy-auth")
        return policy
    }
}
