import APICommon
import HTTPTransport
import NIOCore
import Primitives
import ReplicaCore

/// Writes the metrics of v3 calls.
///
/// The `grpc_server_*` series exist from the start, as in etcd: dashboards subtract handled from started calls, and a
/// subtraction with a missing series has no result.
struct CallMetricsWriter {
    let methods: [CallCounts]
    let shared: V3Counts
    let slowRequests: UInt64

    private static let codeNames = (0..<17).map { GRPCCode(rawValue: $0)?.goName ?? "" }

    func write(into page: inout ByteBuffer) {
        writeGRPC(into: &page)
        writeDurations(into: &page)
        page.writeMetricHeader(
            "etcd_server_client_requests_total", .counter, help: "Number of v3 calls, by client version.")
        for (version, unary, streams) in shared.callsByVersion {
            for (type, count) in [("unary", unary), ("stream", streams)] {
                page.writeString(
                    "etcd_server_client_requests_total{client_api_version=\"\(version)\",type=\"\(type)\"} \(count)\n")
            }
        }
        page.writeMetric(
            "etcd_server_learner_promote_successes", .counter, shared.promotions,
            help: "Number of learners that were promoted through this member.")
        page.writeMetric(
            "etcd_server_learner_promote_failures", .counter,
            shared.failedPromotions.sorted { $0.key < $1.key }.map { ("Reason", $0.key, "\($0.value)") },
            help: "Number of promotions through this member that failed.")
        page.writeMetric(
            "etcd_disk_defrag_inflight", .gauge,
            methods.contains { $0.path.hasSuffix("/Defragment") && $0.inFlight > 0 } ? 1 : 0,
            help: "Whether a Defragment call is in progress (1) or not (0).")
        page.writeMetric(
            "etclite_slow_requests_total", .counter, slowRequests,
            help: "Number of requests that exceeded a threshold of the slow-request log.")
    }

    private func writeGRPC(into page: inout ByteBuffer) {
        func write(_ name: String, help: String, _ value: (CallCounts) -> UInt64) {
            page.writeMetricHeader(name, .counter, help: help)
            for method in methods { page.writeString("\(name){\(method.labels)} \(value(method))\n") }
        }
        write("grpc_server_started_total", help: "Number of v3 calls started.", \.started)
        write("grpc_server_msg_received_total", help: "Number of request messages of v3 calls.", \.messagesReceived)
        write("grpc_server_msg_sent_total", help: "Number of response messages of v3 calls.", \.messagesSent)
        page.writeMetricHeader(
            "grpc_server_handled_total", .counter, help: "Number of v3 calls finished, by status code.")
        for method in methods {
            for (code, count) in zip(Self.codeNames, method.handled) {
                page.writeString("grpc_server_handled_total{grpc_code=\"\(code)\",\(method.labels)} \(count)\n")
            }
        }
        guard methods.contains(where: { $0.durations != nil }) else { return }
        page.writeMetricHeader("grpc_server_handling_seconds", .histogram, help: "Duration of v3 calls, in seconds.")
        for method in methods {
            if let durations = method.durations {
                page.writeHistogram("grpc_server_handling_seconds", method.labels, durations)
            }
        }
    }

    private func writeDurations(into page: inout ByteBuffer) {
        let name = "etcd_server_request_duration_seconds"
        page.writeMetricHeader(
            name, .histogram, help: "Time from the arrival of a v3 request to its result, in seconds.")
        for method in methods {
            guard let type = method.requestType else { continue }
            page.writeHistograms(name, method.requests, isShownAtZero: !type.hasPrefix("Auth")) {
                "\($0),type=\"\(type)\""
            }
        }
        page.writeHistograms(name, shared.readOnlyTransactions, isShownAtZero: true) { "\($0),type=\"ReadonlyTxn\"" }
        page.writeMetricHeader(
            "etcd_server_range_duration_seconds", .histogram,
            help: "Time that the store took to read a v3 range, in seconds.")
        page.writeHistograms("etcd_server_range_duration_seconds", shared.ranges, isShownAtZero: true) { $0 }
        for (name, durations) in methods.compactMap(\.work) {
            page.writeMetric(
                name, durations, help: "Duration of the successful calls of this maintenance method, in seconds.")
        }
    }
}

extension ByteBuffer {
    mutating func writeMetric(_ name: String, _ durations: DurationHistogram, help: String) {
        writeMetricHeader(name, .histogram, help: help)
        writeHistogram(name, "", durations)
    }

    /// - Parameter labels: Returns all labels, given the label `success`.
    mutating func writeHistograms(
        _ name: String, _ durations: OutcomeDurations, isShownAtZero: Bool, labels: (String) -> String
    ) {
        for (success, histogram) in [(true, durations.successes), (false, durations.failures)]
        where isShownAtZero || !histogram.isEmpty {
            writeHistogram(name, labels("success=\"\(success)\""), histogram)
        }
    }
}
