import HTTPTransport
import MVCC
import NIOCore
import ReplicaRuntime

/// Serves `/metrics` in the Prometheus text format, with etcd's metric names.
///
/// These etcd metrics have no equivalent here:
/// - The Go runtime (`go_*`).
/// - Defragmentation (`etcd_disk_backend_defrag_duration_seconds`).
/// - Receive errors (`etcd_network_peer_received_failures_total`). A broken stream is closed and counted in
///   `etcd_network_disconnected_peers_total`.
/// - Snapshot staging files (`etcd_snap_*`).
///
/// Metrics that none of etcd's dashboards or alerts use, such as `grpc_server_msg_*`, are omitted too.
final class PrometheusHandler {
    /// Nil until the replica exists; its metrics are zero until then.
    var replica: (any V2Backend)?
    /// Nil until the member serves the v3 API.
    var services: V3Services?
    weak var listener: Listener?
    var bufferedBytes: () -> Int = { 0 }
    /// The total size of gRPC messages.
    var messageBytes: () -> (received: UInt64, sent: UInt64) = { (0, 0) }
    /// The key counts that this handler has requested, which are excluded from `etcd_mvcc_range_total`.
    private var ownCountRequests: UInt64 = 0
    let requests: RequestMetrics
    let health: HealthProbe
    let configuration: ClientAPIConfiguration

    init(requests: RequestMetrics, health: HealthProbe, configuration: ClientAPIConfiguration) {
        self.requests = requests
        self.health = health
        self.configuration = configuration
    }

    private static let requestBounds = [
        "0.0005", "0.001", "0.002", "0.004", "0.008", "0.016", "0.032", "0.064", "0.128", "0.256", "0.512", "1.024",
        "2.048",
    ]

    func respond(on exchange: HTTPExchange) {
        guard let services else { return respond(keys: nil, on: exchange) }
        // Only the apply thread can count the keys. If it is busy, respond without that metric.
        let once = NIOLoopBound(Once { [self] in respond(keys: $0, on: exchange) }, eventLoop: exchange.eventLoop)
        let timer = exchange.eventLoop.scheduleTask(in: Self.keyCountTimeout) { once.value.complete(nil) }
        var all = RangeRequest(KeyRange([], .open))
        all.isCountOnly = true
        ownCountRequests += 1
        services.context.kv.read(.range(all), isSerializable: true) { result in
            timer.cancel()
            if case .done(.range(let counted), _) = result {
                once.value.complete(UInt64(counted.count))
            } else {
                once.value.complete(nil)
            }
        }
    }

    private static let keyCountTimeout = TimeAmount.milliseconds(250)

    /// Calls its completion with the first result and ignores later ones.
    private final class Once {
        private var completion: ((UInt64?) -> Void)?

        init(_ completion: @escaping (UInt64?) -> Void) { self.completion = completion }

        func complete(_ keys: UInt64?) {
            let pending = completion
            completion = nil
            pending?(keys)
        }
    }

    private func respond(keys: UInt64?, on exchange: HTTPExchange) {
        var page = ByteBuffer()
        writeServer(into: &page)
        writeDisk(into: &page)
        writeRequests(into: &page)
        writePeers(into: &page)
        writeConnections(into: &page)
        writeCertificates(into: &page)
        writeStore(into: &page)
        writeMVCC(keys: keys, into: &page)
        writeProcess(into: &page)
        exchange.respond(.ok, .prometheus, body: page)
    }

    private func writeServer(into page: inout ByteBuffer) {
        let status = replica?.status ?? ReplicaStatus()
        let counters = replica?.counters ?? ReplicaCounters()
        let isLearner = replica?.members.first { $0.id == status.memberID }?.isLearner ?? false
        page.writeMetric("etcd_server_has_leader", .gauge, status.leader == 0 ? 0 : 1)
        page.writeMetric("etcd_server_is_leader", .gauge, status.isLeader ? 1 : 0)
        page.writeMetric("etcd_server_is_learner", .gauge, isLearner ? 1 : 0)
        page.writeMetric("etcd_server_id", .gauge, [("server_id", String(status.memberID, radix: 16), "1")])
        page.writeMetric("etcd_server_leader_changes_seen_total", .counter, counters.leaderChanges)
        page.writeMetric("etcd_server_proposals_committed_total", .gauge, status.commitIndex)
        page.writeMetric("etcd_server_proposals_applied_total", .gauge, status.appliedIndex)
        page.writeMetric("etcd_server_proposals_pending", .gauge, counters.proposalsPending)
        page.writeMetric("etcd_server_proposals_failed_total", .counter, counters.proposalsFailed)
        // A ReadIndex request can fail only by timing out without a quorum, so both metrics have the same value.
        page.writeMetric("etcd_server_slow_read_indexes_total", .counter, counters.readsFailed)
        page.writeMetric("etcd_server_read_indexes_failed_total", .counter, counters.readsFailed)
        page.writeMetric("etcd_server_heartbeat_send_failures_total", .counter, counters.lateHeartbeats)
        page.writeMetric("etcd_server_slow_apply_total", .counter, counters.slowApplies)
        page.writeMetric("etcd_server_snapshot_apply_in_progress_total", .gauge, counters.isInstalling ? 1 : 0)
        page.writeMetric("etcd_server_health_success", .counter, health.successes)
        page.writeMetric("etcd_server_health_failures", .counter, health.failures)
        page.writeMetric("etcd_server_version", .gauge, [("server_version", configuration.serverVersion, "1")])
        if !status.clusterVersion.isEmpty {
            page.writeMetric("etcd_cluster_version", .gauge, [("cluster_version", status.clusterVersion, "1")])
        }
        page.writeMetric("etclite_version", .gauge, [("version", configuration.productVersion, "1")])
    }

    private func writeDisk(into page: inout ByteBuffer) {
        let counters = replica?.counters ?? ReplicaCounters()
        for (name, labels, histogram) in [
            ("etcd_disk_wal_fsync_duration_seconds", "", counters.logCommits),
            ("etcd_disk_backend_commit_duration_seconds", "", counters.stateCommits),
            ("etcd_disk_backend_snapshot_duration_seconds", "", counters.copies),
            ("etcd_server_apply_duration_seconds", "version=\"v2\"", counters.applies),
        ] {
            page.writeType(name, .histogram)
            page.writeHistogram(name, labels, histogram.bounds, histogram.counts, histogram.sumNanoseconds)
        }
        page.writeMetric("etcd_disk_wal_write_bytes_total", .counter, counters.logBytesWritten)
        page.writeMetric("etcd_mvcc_db_total_size_in_bytes", .gauge, counters.stateBytes)
        let pinned = counters.pinnedWALBytes
        page.writeMetric(
            "etclite_wal_pinned_bytes", .gauge, [("file", "log.db", "\(pinned.log)"), ("file", "tree.db", "\(pinned.tree)")])
    }

    private func writeRequests(into page: inout ByteBuffer) {
        let methods = RequestMetrics.Method.allCases.map { ($0.name, requests.byMethod[$0.rawValue]) }
            .filter { $0.1.received > 0 }
        page.writeMetric(
            "etcd_http_received_total", .counter, methods.map { ("method", $0.0, String($0.1.received)) })
        page.writeType("etcd_http_failed_total", .counter)
        for (name, metrics) in methods {
            for failure in metrics.failed {
                page.writeString("etcd_http_failed_total{code=\"\(failure.code)\",method=\"\(name)\"} \(failure.count)\n")
            }
        }
        page.writeType("etcd_http_successful_duration_seconds", .histogram)
        for (name, figures) in methods {
            page.writeHistogram(
                "etcd_http_successful_duration_seconds", "method=\"\(name)\"", Self.requestBounds, figures.durations,
                figures.nanoseconds)
        }
    }

    private func writeConnections(into page: inout ByteBuffer) {
        guard let listener else { return }
        page.writeMetric("etclite_client_connections", .gauge, UInt64(listener.connectionCount))
        page.writeMetric("etclite_client_connections_max", .gauge, UInt64(listener.limits.maxConnections))
        page.writeMetric("etclite_client_connections_refused_total", .counter, listener.refusedConnectionsTotal)
        page.writeMetric("etclite_client_connections_evicted_total", .counter, listener.evictedConnectionsTotal)
        page.writeMetric("etclite_client_buffered_bytes", .gauge, UInt64(max(0, bufferedBytes())))
    }

    /// Omitted when TLS is off.
    private func writeCertificates(into page: inout ByteBuffer) {
        let certificates = configuration.certificates()
        guard !certificates.isEmpty else { return }
        let now = ProcessMetrics.secondsNow()
        page.writeType("etclite_tls_days_until_expiry", .gauge)
        for certificate in certificates {
            for (kind, expires) in [("certificate", certificate.certificateExpires), ("authority", certificate.authorityExpires)]
            {
                guard let expires else { continue }
                let days = Double(expires - now) / 86_400
                page.writeString("etclite_tls_days_until_expiry{port=\"\(certificate.port)\",kind=\"\(kind)\"} \(days)\n")
            }
        }
        page.writeMetric("etclite_tls_renewals_total", .counter, certificates.map { ("port", $0.port, String($0.renewals)) })
        page.writeMetric(
            "etclite_tls_renewal_failures_total", .counter, certificates.map { ("port", $0.port, String($0.failures)) })
        if let listener {
            page.writeMetric("etclite_client_handshakes_rejected_total", .counter, listener.rejectedHandshakesTotal)
            page.writeMetric("etclite_client_handshakes_in_progress", .gauge, UInt64(listener.handshakesInProgress))
        }
    }

    private func writeStore(into page: inout ByteBuffer) {
        let store = replica?.storeStatistics ?? StoreStatistics()
        page.writeMetric(
            "etcd_debugging_store_reads_total", .counter, [("action", "get", String(store.gets.success))])
        page.writeMetric(
            "etcd_debugging_store_writes_total", .counter,
            [
                ("action", "set", String(store.sets.success)), ("action", "create", String(store.creates.success)),
                ("action", "update", String(store.updates.success)),
                ("action", "compareAndSwap", String(store.compareAndSwaps.success)),
                ("action", "delete", String(store.deletes.success)),
                ("action", "compareAndDelete", String(store.compareAndDeletes.success)),
            ])
        page.writeMetric("etcd_debugging_store_expires_total", .counter, store.expires)
        page.writeMetric("etcd_debugging_store_watch_requests_total", .counter, replica?.counters.watchRequests ?? 0)
        page.writeMetric("etcd_debugging_store_watchers", .gauge, store.watchers)
    }

    /// Metrics of the v3 API.
    private func writeMVCC(keys: UInt64?, into page: inout ByteBuffer) {
        guard let services else { return }
        let (context, now) = (services.context, services.context.kv.revisions)
        page.writeMetric("etcd_debugging_mvcc_current_revision", .gauge, UInt64(clamping: now.current))
        page.writeMetric("etcd_debugging_mvcc_compact_revision", .gauge, UInt64(clamping: now.compacted))
        page.writeMetric("etcd_mvcc_db_total_size_in_use_in_bytes", .gauge, context.cluster.storeBytes.inUse)
        page.writeMetric("etcd_server_quota_backend_bytes", .gauge, context.cluster.maxStoreBytes)
        if let keys { page.writeMetric("etcd_debugging_mvcc_keys_total", .gauge, keys) }
        let counters = replica?.counters.mvcc ?? MVCCMetrics()
        page.writeMetric("etcd_mvcc_range_total", .counter, counters.ranges - min(counters.ranges, ownCountRequests))
        page.writeMetric("etcd_mvcc_put_total", .counter, counters.puts)
        page.writeMetric("etcd_mvcc_delete_total", .counter, counters.deletions)
        page.writeMetric("etcd_mvcc_txn_total", .counter, counters.transactions)
        page.writeMetric("etcd_debugging_mvcc_watch_stream_total", .gauge, counters.watchStreams)
        page.writeMetric("etcd_debugging_mvcc_watcher_total", .gauge, counters.watches)
        page.writeMetric("etcd_debugging_mvcc_slow_watcher_total", .gauge, counters.unsyncedWatches)
        page.writeMetric("etcd_debugging_lease_granted_total", .counter, counters.leasesGranted)
        page.writeMetric("etcd_debugging_lease_renewed_total", .counter, counters.leasesRenewed)
        page.writeMetric("etcd_debugging_lease_revoked_total", .counter, counters.leasesRevoked)
        page.writeMetric("etcd_debugging_server_lease_expired_total", .counter, counters.leasesExpired)
        let bytes = messageBytes()
        page.writeMetric("etcd_network_client_grpc_received_bytes_total", .counter, bytes.received)
        page.writeMetric("etcd_network_client_grpc_sent_bytes_total", .counter, bytes.sent)
        page.writeCallMetrics(services.metrics)
    }

    private func writeProcess(into page: inout ByteBuffer) {
        let process = ProcessMetrics()
        page.writeMetric("process_resident_memory_bytes", .gauge, process.residentBytes)
        page.writeMetric("process_virtual_memory_bytes", .gauge, process.virtualBytes)
        page.writeMetric("process_open_fds", .gauge, process.openDescriptors)
        page.writeMetric("process_max_fds", .gauge, process.descriptorLimit)
        page.writeMetric("os_fd_used", .gauge, process.openDescriptors)
        page.writeMetric("os_fd_limit", .gauge, process.descriptorLimit)
        page.writeType("process_cpu_seconds_total", .counter)
        page.writeString("process_cpu_seconds_total \(Double(process.cpuMicroseconds) / 1e6)\n")
        guard let replica else { return }
        page.writeType("process_start_time_seconds", .gauge)
        page.writeString("process_start_time_seconds \(Double(replica.status.startTime) / 1e9)\n")
    }
}
