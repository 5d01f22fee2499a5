import APICommon
import Codec
import GRPCTransport
import HTTPTransport
import MVCC
import Members
import NIOCore
import Primitives
import ReplicaCore
import ReplicaRuntime
import TLS
import V2API
import V3API

/// Serves `/metrics` in the Prometheus text format. A metric with one of etcd's names has etcd's meaning, type, labels
/// and buckets. docs/metrics.md lists them all.
final class PrometheusHandler {
    /// Nil until the replica exists; its metrics are zero until then.
    var replica: (any ReplicaBackend)?
    /// Nil until the member serves the v3 API.
    var services: V3Services?
    weak var listener: Listener?
    var readiness: ReadinessHandler?

    private let pages = SharedResult<ByteBuffer>()
    /// The count in progress.
    private var keyCount: EventLoopFuture<UInt64?>?
    var grpc: GRPCRouter?
    /// The metrics of all loops, for the page that is being written.
    private var totals = LoopMetrics()
    private let handlers: PrometheusHandlers

    let requests: RequestMetrics
    let health: HealthProbe
    let configuration: ClientAPIConfiguration

    init(
        requests: RequestMetrics, health: HealthProbe, configuration: ClientAPIConfiguration,
        handlers: PrometheusHandlers
    ) {
        self.handlers = handlers
        self.requests = requests
        self.health = health
        self.configuration = configuration
    }

    func respond(on exchange: HTTPExchange) {
        let make: SharedResult<ByteBuffer>.Computation = { [self, loop = exchange.eventLoop] in
            makePage(on: loop, completion: $0)
        }
        pages.get(on: replica, computedBy: make) { if exchange.isOpen { exchange.respond(.ok, .prometheus, body: $0) } }
    }

    /// The future has nil if the count is slow, and the page then lacks that metric.
    private func countKeys(on loop: any EventLoop) -> EventLoopFuture<UInt64?> {
        guard let services else { return loop.makeSucceededFuture(nil) }
        // The first count of a large store reads its whole key index, and the scrapes meanwhile must not start further
        // ones.
        if let keyCount { return keyCount }
        let count = loop.makePromise(of: UInt64?.self)
        let timer = loop.scheduleTask(in: Self.keyCountTimeout) { count.succeed(nil) }
        keyCount = count.futureResult
        var all = RangeRequest(KeyRange([], .open))
        all.isCountOnly = true
        services.context.kv.readAll(ReadCursor(.range(all)), isSerializable: true, admit: nil) { [self] result in
            let keys: UInt64? = if case .done(.range(let counted), _) = result { UInt64(counted.count) } else { nil }
            keyCount = nil
            timer.cancel()
            count.succeed(keys)
        }
        return count.futureResult
    }

    private static let keyCountTimeout = TimeAmount.milliseconds(250)

    var ownMetrics: LoopMetrics {
        var own = LoopMetrics(v2Requests: requests.byMethod, checks: readiness?.outcomes ?? [:])
        own.healthSuccesses = health.successes
        own.healthFailures = health.failures
        if let services {
            let metrics = services.context.metrics
            own.methods = services.metrics.map(\.counts)
            own.v3 = metrics.counts
            own.slowRequests = metrics.slowRequests.total
            own.slowReads = metrics.slowRequests.slowReads
        }
        if let listener {
            own.connections = UInt64(listener.connectionCount)
            own.handshakes = UInt64(listener.handshakesInProgress)
            own.rejectedConnections = listener.rejectedConnectionsTotal
            own.rejectedHandshakes = listener.rejectedHandshakesTotal
        }
        if let server = grpc?.server {
            own.receivedBytes = server.receivedBytes
            own.sentBytes = server.sentBytes
        }
        return own
    }

    private func makePage(on loop: any EventLoop, completion: @escaping (ByteBuffer) -> Void) {
        // One loop counts for all, so that only one count runs at a time.
        let count = handlers.firstHandler.map { first in
            first.eventLoop.flatSubmit { first.value.countKeys(on: first.eventLoop) }
        }
        let parts = (count?.hop(to: loop) ?? countKeys(on: loop)).flatMap { [handlers] in
            handlers.metrics(ofLoopsOtherThan: loop).and(value: $0)
        }
        parts.assumeIsolated().whenSuccess { [self] others, keys in
            let write = { [self] in
                totals = ownMetrics
                totals.add(others)
                completion(writePage(keys: keys))
            }
            if let replica { replica.refreshStatistics(completion: write) } else { write() }
        }
    }

    private func writePage(keys: UInt64?) -> ByteBuffer {
        var page = ByteBuffer()
        writeServer(into: &page)
        writeDisk(into: &page)
        writeVolumes(into: &page)
        writeRequests(into: &page)
        writePeers(into: &page)
        writeConnections(into: &page)
        writeCertificates(into: &page)
        writeStore(into: &page)
        writeMVCC(keys: keys, into: &page)
        writeIntegrity(into: &page)
        if let status = replica?.archiverStatus { HistoryMetrics(status: status).write(into: &page) }
        configuration.loopTurns.write(into: &page)
        writeProcess(into: &page)
        return page
    }

    private func writeServer(into page: inout ByteBuffer) {
        let status = replica?.status ?? ReplicaStatus()
        let counters = replica?.counters ?? ReplicaCounters()
        let isLearner = replica?.members.first { $0.id == status.memberID }?.isLearner ?? false
        page.writeMetric(
            "etcd_server_has_leader", .gauge, status.leader == 0 ? 0 : 1,
            help: "Whether this member knows a leader (1) or not (0).")
        page.writeMetric(
            "etcd_server_is_leader", .gauge, status.isLeader ? 1 : 0,
            help: "Whether this member is the leader (1) or not (0).")
        page.writeMetric(
            "etcd_server_is_learner", .gauge, isLearner ? 1 : 0,
            help: "Whether this member is a learner (1) or not (0).")
        page.writeMetric(
            "etcd_server_id", .gauge, [("server_id", String(status.memberID, radix: 16), "1")],
            help: "Always 1, with the hexadecimal ID of this member as a label.")
        page.writeMetric(
            "etcd_server_leader_changes_seen_total", .counter, counters.leaderChanges,
            help: "Number of leader changes that this member has observed.")
        page.writeMetric(
            "etcd_server_proposals_committed_total", .gauge, status.commitIndex,
            help: "Index of the last log entry known to be committed.")
        page.writeMetric(
            "etcd_server_proposals_applied_total", .gauge, status.appliedIndex,
            help: "Index of the last applied log entry.")
        page.writeMetric(
            "etcd_server_proposals_pending", .gauge, counters.proposalsPending,
            help: "Number of proposals that are waiting for their result.")
        page.writeMetric(
            "etcd_server_proposals_failed_total", .counter, counters.proposalsFailed,
            help: "Number of proposals that were rejected, dropped, cancelled or timed out.")
        // A ReadIndex request can fail only by timing out without a quorum, so both metrics have the same value.
        for name in ["etcd_server_slow_read_indexes_total", "etcd_server_read_indexes_failed_total"] {
            page.writeMetric(
                name, .counter, counters.readsFailed,
                help: "Number of linearizable reads whose ReadIndex request timed out.")
        }
        page.writeMetric(
            "etcd_server_heartbeat_send_failures_total", .counter, counters.lateHeartbeats,
            help: "Number of heartbeat rounds that started more than one heartbeat interval late.")
        page.writeMetric(
            "etcd_server_slow_apply_total", .counter,
            counters.slowApplies + totals.slowReads,
            help: "Number of log entries and reads that took longer than --warning-apply-duration.")
        page.writeMetric(
            "etcd_server_snapshot_apply_in_progress_total", .gauge, counters.isInstalling ? 1 : 0,
            help: "Whether a snapshot is being installed (1) or not (0).")
        page.writeMetric(
            "etcd_server_health_success", .counter, totals.healthSuccesses, help: "Number of health checks that passed."
        )
        page.writeMetric(
            "etcd_server_health_failures", .counter, totals.healthFailures, help: "Number of health checks that failed."
        )
        ReadinessHandler.writeMetrics(totals.checks, into: &page)
        page.writeMetric(
            "etcd_server_version", .gauge, [("server_version", configuration.serverVersion, "1")],
            help: "Always 1, with the etcd version reported to clients as a label.")
        if let cluster = ReportedVersion(server: configuration.serverVersion, agreed: status.clusterVersion).cluster {
            page.writeMetric(
                "etcd_cluster_version", .gauge,
                [("cluster_version", cluster.split(separator: ".").prefix(2).joined(separator: "."), "1")],
                help: "Always 1, with the cluster version as a label.")
        }
        page.writeMetricHeader(
            "etcd_server_feature_enabled", .gauge, help: "Whether a feature gate is on (1) or not (0).")
        for gate in configuration.featureGates {
            let labels = "name=\"\(gate.name)\",stage=\"\(gate.isBeta ? "BETA" : "ALPHA")\""
            page.writeString("etcd_server_feature_enabled{\(labels)} \(gate.isEnabled ? 1 : 0)\n")
        }
        page.writeMetric(
            "etclite_write_stalled", .gauge, status.fault == nil ? 0 : 1,
            help:
                "Whether a fault of its disk, its files or its link to the leader makes this member reject writes (1) or not (0)."
        )
        let alarms = services?.context.reportedAlarms ?? []
        page.writeMetric(
            "etclite_alarms", .gauge,
            [
                ("alarm", "NOSPACE", "\(alarms.count { $0.kind == .noSpace })"),
                ("alarm", "CORRUPT", "\(alarms.count { $0.kind == .corrupt })"),
            ],
            help: "Number of members for which an alarm is raised.")
        page.writeMetric(
            "etclite_version", .gauge, [("version", configuration.productVersion, "1")],
            help: "Always 1, with the etclite version as a label.")
        page.writeMetric(
            "etclite_format", .gauge, status.format, help: "The cluster's format, as this member has applied it.")
        page.writeMetric(
            "etclite_format_latest", .gauge, FormatVersion.latest, help: "The newest format that this member supports.")
    }

    private func writeDisk(into page: inout ByteBuffer) {
        let counters = replica?.counters ?? ReplicaCounters()
        page.writeMetric(
            "etcd_disk_wal_fsync_duration_seconds", counters.logCommits,
            help: "Duration of a commit of the Raft log including its fsync, in seconds.")
        page.writeMetric(
            "etcd_disk_backend_commit_duration_seconds", counters.stateCommits,
            help: "Duration of a commit of the state database, in seconds.")
        page.writeMetric(
            "etcd_disk_backend_snapshot_duration_seconds", counters.copies,
            help: "Time to copy the state database for a backup or snapshot, in seconds.")
        page.writeMetricHeader(
            "etcd_server_apply_duration_seconds", .histogram, help: "Time to apply a log entry, in seconds.")
        for (kind, durations) in zip(ApplyKind.allCases, counters.applies) {
            let labels: (String) -> String = { "op=\"\(kind.name)\",\($0),version=\"\(kind.isV2 ? "v2" : "v3")\"" }
            page.writeHistograms(
                "etcd_server_apply_duration_seconds", durations, isShownAtZero: kind == .put, labels: labels)
        }
        page.writeMetric(
            "etcd_disk_wal_write_bytes_total", .gauge, counters.logBytesWritten,
            help: "Payload bytes written to the Raft log.")
        for prefix in ["etcd_mvcc_", "etcd_debugging_mvcc_"] {
            page.writeMetric(
                prefix + "db_total_size_in_bytes", .gauge, counters.stateBytes,
                help: "Size of the state database including free pages, in bytes.")
        }
        let pinned = counters.pinnedWALBytes
        page.writeMetric(
            "etclite_wal_pinned_bytes", .gauge,
            [("file", "log.db", "\(pinned.log)"), ("file", "tree.db", "\(pinned.tree)")],
            help: "Size of a SQLite WAL while a long read keeps it from restarting, in bytes.")
    }

    private func writeRequests(into page: inout ByteBuffer) {
        let methods = RequestMetrics.Method.allCases.map { ($0.name, totals.v2Requests[$0.rawValue]) }
        page.writeMetric(
            "etcd_http_received_total", .counter, methods.map { ("method", $0.0, String($0.1.received)) },
            help: "Number of v2 key requests received, excluding watches.")
        page.writeMetricHeader(
            "etcd_http_failed_total", .counter, help: "Number of v2 key requests that failed, excluding watches.")
        for (name, metrics) in methods {
            for failure in metrics.failed {
                page.writeString(
                    "etcd_http_failed_total{code=\"\(failure.code)\",method=\"\(name)\"} \(failure.count)\n")
            }
        }
        page.writeMetricHeader(
            "etcd_http_successful_duration_seconds", .histogram,
            help: "Duration of successful v2 key requests other than watches, in seconds.")
        for (name, method) in methods {
            page.writeHistogram("etcd_http_successful_duration_seconds", "method=\"\(name)\"", method.durations)
        }
    }

    private func writeConnections(into page: inout ByteBuffer) {
        guard let listener else { return }
        page.writeMetric(
            "etclite_client_connections", .gauge, totals.connections, help: "Number of open client connections.")
        page.writeMetric(
            "etclite_client_connections_max", .gauge, UInt64(listener.limits.maxConnections),
            help: "Maximum number of concurrent client connections.")
        page.writeMetric(
            "etclite_client_connections_rejected_total", .counter, totals.rejectedConnections,
            help: "Number of client connections rejected at the connection limit.")
        page.writeMetric(
            "etclite_client_connections_evicted_total", .counter, listener.budget.evictedTotal,
            help: "Number of calls and connections ended or rejected to stay within the memory budget.")
        page.writeMetric(
            "etclite_client_buffered_bytes", .gauge, UInt64(clamping: listener.budget.usedBytes),
            help: "Memory charged to the budget for client connections, in bytes.")
        page.writeMetric(
            "etclite_client_memory_wait_seconds_total", .counter, listener.budget.waitSecondsTotal,
            help: "Time during which a call was waiting for client memory, in seconds.")
    }

    /// Omitted when TLS is off.
    private func writeCertificates(into page: inout ByteBuffer) {
        let certificates = configuration.certificates()
        guard !certificates.isEmpty else { return }
        let now = Int(WallClock.systemTime / 1_000_000_000)
        page.writeMetricHeader(
            "etclite_tls_days_until_expiry", .gauge, help: "Time until a certificate in use expires, in days.")
        for (port, certificate) in certificates {
            for (kind, expires) in [
                ("certificate", certificate.certificateExpires), ("authority", certificate.caExpires),
            ] {
                guard let expires else { continue }
                let days = Double(expires - now) / 86_400
                page.writeString("etclite_tls_days_until_expiry{port=\"\(port)\",kind=\"\(kind)\"} \(days)\n")
            }
        }
        page.writeMetric(
            "etclite_tls_renewals_total", .counter, certificates.map { ("port", $0.port, String($0.metrics.renewals)) },
            help: "Number of successful reloads of the TLS files.")
        page.writeMetric(
            "etclite_tls_renewal_failures_total", .counter,
            certificates.map { ("port", $0.port, String($0.metrics.failures)) },
            help: "Number of reloads that found invalid TLS files.")
        if listener != nil {
            page.writeMetric(
                "etclite_client_handshakes_rejected_total", .counter, totals.rejectedHandshakes,
                help: "Number of client connections rejected in the TLS handshake.")
            page.writeMetric(
                "etclite_client_handshakes_in_progress", .gauge, totals.handshakes,
                help: "Number of TLS handshakes with clients in progress.")
        }
    }

    private func writeStore(into page: inout ByteBuffer) {
        let store = replica?.storeStatistics ?? StoreStatistics()
        func lines(_ actions: KeyValuePairs<String, StoreStatistics.Pair>) -> [(String, String, String)] {
            actions.map { ("action", $0.key, String($0.value.success &+ $0.value.fail)) }
        }
        page.writeMetric(
            "etcd_debugging_store_reads_total", .counter, lines(["get": store.gets]),
            help: "Number of v2 reads on this member.")
        page.writeMetric(
            "etcd_debugging_store_writes_total", .counter,
            lines([
                "set": store.sets, "create": store.creates, "update": store.updates,
                "compareAndSwap": store.compareAndSwaps,
                "delete": store.deletes, "compareAndDelete": store.compareAndDeletes,
            ]), help: "Number of v2 writes that this member has applied.")
        page.writeMetric(
            "etcd_debugging_store_expires_total", .counter, store.expires, help: "Number of v2 keys that have expired.")
        page.writeMetric(
            "etcd_debugging_store_watch_requests_total", .counter, replica?.counters.watchRequests ?? 0,
            help: "Number of v2 watch requests received.")
        page.writeMetric("etcd_debugging_store_watchers", .gauge, store.watchers, help: "Number of open v2 watches.")
    }

    /// Metrics of the v3 API.
    private func writeMVCC(keys: UInt64?, into page: inout ByteBuffer) {
        guard let services else { return }
        let context = services.context
        let now = services.context.kv.revisions
        page.writeMetric(
            "etcd_debugging_mvcc_current_revision", .gauge, UInt64(clamping: now.current),
            help: "Current revision of the v3 store.")
        page.writeMetric(
            "etcd_debugging_mvcc_compact_revision", .gauge, UInt64(clamping: now.compacted),
            help: "Revision up to which the v3 store is compacted.")
        page.writeMetric(
            "etcd_mvcc_db_total_size_in_use_in_bytes", .gauge, context.cluster.storeBytes.inUse,
            help: "Size of the state database excluding free pages, in bytes.")
        page.writeMetric(
            "etcd_server_quota_backend_bytes", .gauge, context.cluster.maxStoreBytes,
            help: "Size limit of the state database, set by the quota or else by the disk, in bytes.")
        if let keys {
            page.writeMetric("etcd_debugging_mvcc_keys_total", .gauge, keys, help: "Number of keys in the v3 store.")
        }
        let counters = replica?.counters.mvcc ?? MVCCMetrics()
        // Monitoring templates for etcd 3.4 still use the second name.
        for prefix in ["etcd_mvcc_", "etcd_debugging_mvcc_"] {
            for (name, count) in [("range", counters.ranges), ("put", counters.puts), ("delete", counters.deletions)] {
                let help = "Number of v3 \(name) operations, including those in transactions."
                page.writeMetric(prefix + name + "_total", .counter, count, help: help)
            }
            page.writeMetric(
                prefix + "txn_total", .counter, counters.transactions,
                help: "Number of v3 transactions with more than one operation.")
        }
        page.writeMetric(
            "etcd_debugging_mvcc_total_put_size_in_bytes", .gauge, counters.putBytes,
            help: "Size of all v3 keys and values that were put, in bytes.")
        page.writeMetric(
            "etcd_debugging_mvcc_db_compaction_keys_total", .counter, counters.compactedRows,
            help: "Number of key versions that compactions have deleted.")
        page.writeMetric(
            "etcd_debugging_mvcc_events_total", .counter, totals.v3.eventsSent,
            help: "Number of events sent to v3 watches."
        )
        page.writeMetric(
            "etcd_debugging_mvcc_pending_events_total", .gauge, 0,
            help: "Always 0: an event goes straight to its stream, or its watch counts as slow.")
        page.writeMetric(
            "etcd_debugging_auth_revision", .gauge, context.authorizer.backend.v3AuthStore.revision,
            help: "Revision of the v3 users and roles.")
        page.writeMetric(
            "etclite_root_password_unused", .gauge,
            configuration.hasRootPassword && !context.authorizer.backend.v3AuthStore.isEnabled ? 1 : 0,
            help: "Whether v3 authentication is off although --initial-root-password-file is set (1) or not (0).")
        page.writeMetric(
            "etcd_debugging_lease_ttl_total", counters.leaseTTLs, help: "TTL of granted leases, in seconds.")
        page.writeMetric(
            "etcd_debugging_mvcc_watch_stream_total", .gauge, counters.watchStreams,
            help: "Number of open v3 watch streams.")
        page.writeMetric(
            "etcd_debugging_mvcc_watcher_total", .gauge, counters.watches, help: "Number of open v3 watches.")
        page.writeMetric(
            "etcd_debugging_mvcc_slow_watcher_total", .gauge, counters.unsyncedWatches,
            help: "Number of v3 watches that are behind the current revision.")
        page.writeMetric(
            "etcd_debugging_lease_granted_total", .counter, counters.leasesGranted, help: "Number of leases granted.")
        page.writeMetric(
            "etcd_debugging_lease_renewed_total", .counter, counters.leasesRenewed,
            help: "Number of lease renewals that this member handled as the leader.")
        page.writeMetric(
            "etcd_debugging_lease_revoked_total", .counter, counters.leasesRevoked,
            help: "Number of leases revoked, explicitly or by expiry.")
        page.writeMetric(
            "etcd_debugging_server_lease_expired_total", .counter, counters.leasesExpired,
            help: "Number of leases that this member found expired as the leader.")
        page.writeMetric(
            "etcd_network_client_grpc_received_bytes_total", .counter, totals.receivedBytes,
            help: "Size of all gRPC messages received from clients, in bytes.")
        page.writeMetric(
            "etcd_network_client_grpc_sent_bytes_total", .counter, totals.sentBytes,
            help: "Size of all gRPC messages sent to clients, in bytes.")
        CallMetricsWriter(methods: totals.methods, shared: totals.v3, slowRequests: totals.slowRequests).write(
            into: &page)
    }

    private func writeProcess(into page: inout ByteBuffer) {
        let process = ProcessMetrics()
        process.write(into: &page)
        page.writeMetric(
            "os_fd_used", .gauge, process.openDescriptors, help: "Number of file descriptors that the process has open."
        )
        page.writeMetric(
            "os_fd_limit", .gauge, process.descriptorLimit,
            help: "Maximum number of file descriptors that the process may open.")
        guard let replica else { return }
        page.writeMetricHeader(
            "process_start_time_seconds", .gauge,
            help: "Time at which the member started, in seconds since 1970-01-01 UTC.")
        page.writeString("process_start_time_seconds \(Double(replica.status.startTime) / 1e9)\n")
    }

    private func writeVolumes(into page: inout ByteBuffer) {
        guard let volumes = replica?.counters.volumes, !volumes.isEmpty else { return }
        page.writeMetric(
            "etclite_disk_free_bytes", .gauge, volumes.map { ("volume", $0.name, "\($0.free)") },
            help: "Space that this member can still use on the volume, in bytes.")
        page.writeMetric(
            "etclite_disk_size_bytes", .gauge, volumes.map { ("volume", $0.name, "\($0.size)") },
            help: "Size of the volume, in bytes.")
    }

    /// The metrics of the scrub and of healing.
    private func writeIntegrity(into page: inout ByteBuffer) {
        page.writeMetric(
            "etclite_healing", .gauge, health.isHealing ? 1 : 0,
            help: "Whether this member is replacing its state database (1) or not (0).")
        page.writeMetric(
            "etclite_corrupt_files_kept", .gauge, replica?.counters.hasCorruptFiles == true ? 1 : 0,
            help: "Whether this member has healed and still keeps the corrupt files (1) or not (0).")
        guard let scrub = configuration.scrubber?.metrics else { return }
        page.writeMetric(
            "etclite_scrub_passes_total", .counter, scrub.passes, help: "Number of complete passes of the scrub.")
        page.writeMetric("etclite_scrub_bytes_total", .counter, scrub.bytes, help: "Bytes that the scrub has checked.")
        page.writeMetric(
            "etclite_scrub_last_pass_timestamp_seconds", .gauge, scrub.lastPassTime,
            help: "End of the last complete pass of the scrub, in seconds since 1970-01-01 UTC; 0 before the first.")
        page.writeMetric(
            "etclite_scrub_log_corrupt", .gauge, scrub.isLogCorrupt ? 1 : 0,
            help: "Whether the last pass of the scrub has found a corrupt log entry (1) or not (0).")
        page.writeMetric(
            "etclite_scrub_leftovers", .gauge, scrub.leftovers == nil ? 0 : 1,
            help: "Whether the last pass of the scrub has found pages or rows that nothing refers to (1) or not (0).")
    }

    /// Per-peer metrics.
    private func writePeers(into page: inout ByteBuffer) {
        guard let replica else { return }
        let localLabel = "Local=\"\(String(replica.status.memberID, radix: 16))\",Remote="
        let peers = replica.peers.map { (id: String($0.id, radix: 16), metrics: $0) }
        page.writeMetricHeader(
            "etcd_network_known_peers", .gauge, help: "Always 1, for each member including this one.")
        for member in replica.members {
            page.writeString("etcd_network_known_peers{\(localLabel)\"\(String(member.id, radix: 16))\"} 1\n")
        }
        page.writeMetric(
            "etclite_clock_offset_seconds", .gauge,
            replica.counters.clockOffsets.map {
                ("member", String($0.member, radix: 16), "\(Double($0.nanoseconds) / 1e9)")
            },
            help: "A member's system time minus the cluster's time of day, in seconds.")
        guard !peers.isEmpty else { return }
        func write(_ name: String, _ kind: MetricKind, by label: String, help: String, _ value: (PeerRecord) -> UInt64)
        {
            page.writeMetricHeader(name, kind, help: help)
            for peer in peers { page.writeString("\(name){\(label)\"\(peer.id)\"} \(value(peer.metrics))\n") }
        }
        func write(_ name: String, by label: String, help: String, _ histogram: (PeerRecord) -> DurationHistogram) {
            page.writeMetricHeader(name, .histogram, help: help)
            for peer in peers {
                page.writeHistogram(name, "\(label)\"\(peer.id)\"", histogram(peer.metrics))
            }
        }
        write(
            "etcd_network_active_peers", .gauge, by: localLabel, help: "Whether the peer is connected (1) or not (0)."
        ) { $0.isConnected ? 1 : 0 }
        write(
            "etcd_network_disconnected_peers_total", .counter, by: localLabel,
            help: "Number of times that the connection to the peer was lost.", \.disconnects)
        write("etcd_network_peer_sent_bytes_total", .counter, by: "To=", help: "Bytes sent to the peer.", \.bytesSent)
        write(
            "etcd_network_peer_received_bytes_total", .counter, by: "From=", help: "Bytes received from the peer.",
            \.bytesReceived)
        write(
            "etcd_network_peer_sent_failures_total", .counter, by: "To=",
            help: "Number of messages that could not be sent to the peer.", \.sendFailures)
        write(
            "etcd_network_peer_received_failures_total", .counter, by: "From=",
            help: "Number of streams from the peer that were closed because of invalid input.", \.receiveFailures)
        write(
            "etcd_network_peer_round_trip_time_seconds", by: "To=", help: "Round-trip time to the peer, in seconds.",
            \.roundTrips
        )
        write(
            "etcd_network_snapshot_send_inflights_total", .gauge, by: "To=",
            help: "Number of snapshots that are being sent to the peer.", \.snapshots.sending)
        write(
            "etcd_network_snapshot_send_success", .counter, by: "To=", help: "Number of snapshots sent to the peer.",
            \.snapshots.sent)
        write(
            "etcd_network_snapshot_send_failures", .counter, by: "To=",
            help: "Number of snapshot transfers to the peer that failed.", \.snapshots.sendFailures)
        write(
            "etcd_network_snapshot_send_total_duration_seconds", by: "To=",
            help: "Time to send a snapshot to the peer, in seconds.", \.snapshots.sendDurations)
        write(
            "etcd_network_snapshot_receive_inflights_total", .gauge, by: "From=",
            help: "Number of snapshots that are being received from the peer.", \.snapshots.receiving)
        write(
            "etcd_network_snapshot_receive_success", .counter, by: "From=",
            help: "Number of snapshots received from the peer.",
            \.snapshots.received)
        write(
            "etcd_network_snapshot_receive_failures", .counter, by: "From=",
            help: "Number of snapshot transfers from the peer that failed.", \.snapshots.receiveFailures)
        write(
            "etcd_network_snapshot_receive_total_duration_seconds", by: "From=",
            help: "Time to receive and verify a snapshot from the peer, in seconds.", \.snapshots.receiveDurations)
    }
}
