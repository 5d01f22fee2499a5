import HTTPTransport
import NIOCore
import ReplicaCore

/// Per-peer metrics.
extension PrometheusHandler {
    func writePeers(into page: inout ByteBuffer) {
        guard let replica else { return }
        let localLabel = "Local=\"\(String(replica.status.memberID, radix: 16))\",Remote="
        let peers = replica.peers.map { (id: String($0.id, radix: 16), metrics: $0) }
        page.writeMetricHeader("etcd_network_known_peers", .gauge, help: "Always 1, for each member including this one.")
        for member in replica.members {
            page.writeString("etcd_network_known_peers{\(localLabel)\"\(String(member.id, radix: 16))\"} 1\n")
        }
        page.writeMetric(
            "etclite_clock_offset_seconds", .gauge,
            replica.counters.clockOffsets.map { ("member", String($0.member, radix: 16), "\(Double($0.nanoseconds) / 1e9)") },
            help: "A member's system time minus the cluster's time of day, in seconds.")
        guard !peers.isEmpty else { return }
        func write(_ name: String, _ kind: MetricKind, by label: String, help: String, _ value: (PeerRecord) -> UInt64) {
            page.writeMetricHeader(name, kind, help: help)
            for peer in peers { page.writeString("\(name){\(label)\"\(peer.id)\"} \(value(peer.metrics))\n") }
        }
        func write(_ name: String, by label: String, help: String, _ histogram: (PeerRecord) -> DurationMetrics) {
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
            "etcd_network_peer_round_trip_time_seconds", by: "To=", help: "Round-trip time to the peer, in seconds.", \.roundTrips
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
            "etcd_network_snapshot_receive_success", .counter, by: "From=", help: "Number of snapshots received from the peer.",
            \.snapshots.received)
        write(
            "etcd_network_snapshot_receive_failures", .counter, by: "From=",
            help: "Number of snapshot transfers from the peer that failed.", \.snapshots.receiveFailures)
        write(
            "etcd_network_snapshot_receive_total_duration_seconds", by: "From=",
            help: "Time to receive and verify a snapshot from the peer, in seconds.", \.snapshots.receiveDurations)
    }
}
