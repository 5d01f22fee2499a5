import HTTPTransport
import NIOCore

/// The call counts, status codes and latencies of one v3 method (`grpc_server_*` in `/metrics`). Confined to the replica's event
/// loop.
final class CallMetrics {
    /// The labels that etcd's dashboards select on.
    let labels: String
    private(set) var started: UInt64 = 0
    /// Indexed by status code.
    private(set) var handled = [UInt64](repeating: 0, count: 17)
    /// Durations of unary calls, in non-cumulative buckets; empty if latency is not recorded.
    private(set) var durations: [UInt64]
    private(set) var nanoseconds: UInt64 = 0
    /// The Prometheus client libraries' default buckets, in milliseconds.
    fileprivate static let bounds: [UInt64] = [5, 10, 25, 50, 100, 250, 500, 1000, 2500, 5000, 10_000]

    /// The bidirectional streaming methods.
    private static let bidiStreams = ["/etcdserverpb.Watch/Watch", "/etcdserverpb.Lease/LeaseKeepAlive"]

    /// - Parameter method: The gRPC path, such as `/etcdserverpb.KV/Put`.
    init(method: String, isStream: Bool, recordsLatency: Bool) {
        durations = recordsLatency ? [UInt64](repeating: 0, count: Self.bounds.count + 1) : []
        let parts = method.split(separator: "/")
        let kind = !isStream ? "unary" : Self.bidiStreams.contains(method) ? "bidi_stream" : "server_stream"
        labels = "grpc_method=\"\(parts.last ?? "")\",grpc_service=\"\(parts.first ?? "")\",grpc_type=\"\(kind)\""
    }

    /// - Returns: The start time, if latency is recorded.
    func begin() -> NIODeadline? {
        started &+= 1
        return durations.isEmpty ? nil : .now()
    }

    func end(_ code: GRPCCode, since start: NIODeadline?) {
        handled[Int(code.rawValue)] &+= 1
        guard let start else { return }
        let elapsed = UInt64(max(0, (NIODeadline.now() - start).nanoseconds))
        durations[Self.bounds.firstIndex { elapsed <= $0 * 1_000_000 } ?? Self.bounds.count] &+= 1
        nanoseconds &+= elapsed
    }
}

extension ByteBuffer {
    mutating func writeCallMetrics(_ metrics: [CallMetrics]) {
        let called = metrics.filter { $0.started > 0 }.sorted { $0.labels < $1.labels }
        writeMetricHeader("grpc_server_started_total", .counter, help: "Number of v3 calls started.")
        for method in called { writeString("grpc_server_started_total{\(method.labels)} \(method.started)\n") }
        writeMetricHeader("grpc_server_handled_total", .counter, help: "Number of v3 calls finished, by status code.")
        for method in called {
            for (code, count) in method.handled.enumerated() where count > 0 {
                let name = GRPCCode(rawValue: UInt8(code))?.goName ?? ""
                writeString("grpc_server_handled_total{grpc_code=\"\(name)\",\(method.labels)} \(count)\n")
            }
        }
        let timed = called.filter { !$0.durations.isEmpty }
        if timed.isEmpty { return }
        writeMetricHeader("grpc_server_handling_seconds", .histogram, help: "Duration of unary v3 calls, in seconds.")
        let bounds = CallMetrics.bounds.map { "\(Double($0) / 1000)" }
        for method in timed {
            writeHistogram("grpc_server_handling_seconds", method.labels, bounds, method.durations, method.nanoseconds)
        }
    }
}
