import HTTPTransport
import NIOCore

/// The proxy's request metrics, under etcd's names. Confined to the proxy's event loop.
final class ProxyMetrics {
    enum DropReason: String, CaseIterable {
        case zeroEndpoints = "zero_endpoints"
        case failedSending = "failed_sending_request"
        case failedGetting = "failed_getting_response"
    }

    private struct Method {
        var requests: UInt64 = 0
        var dropped: [DropReason: UInt64] = [:]
        /// By status code; members use only a few.
        var handled: [UInt16: UInt64] = [:]
        /// Histogram buckets, not cumulative. The last one is +Inf.
        var durations = [UInt64](repeating: 0, count: ProxyMetrics.bounds.count + 1)
        var nanoseconds: UInt64 = 0
    }

    /// 0.5 ms × 2^0 … 2^12.
    private static let bounds = (0...12).map { UInt64(500_000) << UInt64($0) }

    private var methods: [String: Method] = [:]

    /// Unknown methods share one label, because a client could otherwise create unbounded time series.
    static func name(_ verb: HTTPVerb) -> String {
        switch verb {
        case .get: "GET"
        case .head: "HEAD"
        case .put: "PUT"
        case .post: "POST"
        case .delete: "DELETE"
        case .options: "OPTIONS"
        case .other: "OTHER"
        }
    }

    func recordRequest(_ verb: HTTPVerb) { methods[Self.name(verb), default: Method()].requests &+= 1 }

    func recordDrop(_ verb: HTTPVerb, _ reason: DropReason) {
        methods[Self.name(verb), default: Method()].dropped[reason, default: 0] &+= 1
    }

    /// Records the arrival of a response head.
    func recordResponse(_ verb: HTTPVerb, status: UInt16, after time: TimeAmount) {
        let nanoseconds = UInt64(max(0, time.nanoseconds))
        var method = methods[Self.name(verb), default: Method()]
        method.handled[status, default: 0] &+= 1
        method.durations[Self.bounds.firstIndex { nanoseconds <= $0 } ?? Self.bounds.count] &+= 1
        method.nanoseconds &+= nanoseconds
        methods[Self.name(verb)] = method
    }

    func write(into page: inout ByteBuffer) {
        let methods = methods.sorted { $0.key < $1.key }
        page.writeString("# TYPE etcd_proxy_requests_total counter\n")
        for (name, method) in methods { page.writeString("etcd_proxy_requests_total{method=\"\(name)\"} \(method.requests)\n") }
        page.writeString("# TYPE etcd_proxy_handled_total counter\n")
        for (name, method) in methods {
            for (code, count) in method.handled.sorted(by: { $0.key < $1.key }) {
                page.writeString("etcd_proxy_handled_total{code=\"\(code)\",method=\"\(name)\"} \(count)\n")
            }
        }
        page.writeString("# TYPE etcd_proxy_dropped_total counter\n")
        for (name, method) in methods {
            for reason in DropReason.allCases {
                guard let count = method.dropped[reason] else { continue }
                page.writeString("etcd_proxy_dropped_total{method=\"\(name)\",proxying_error=\"\(reason.rawValue)\"} \(count)\n")
            }
        }
        page.writeString("# TYPE etcd_proxy_handling_duration_seconds histogram\n")
        for (name, method) in methods { Self.writeDurations(of: method, name, into: &page) }
    }

    private static func writeDurations(of method: Method, _ name: String, into page: inout ByteBuffer) {
        let metric = "etcd_proxy_handling_duration_seconds"
        var total: UInt64 = 0
        for (index, count) in method.durations.enumerated() {
            total &+= count
            let bound = index < bounds.count ? "\(Double(bounds[index]) / 1e9)" : "+Inf"
            page.writeString("\(metric)_bucket{method=\"\(name)\",le=\"\(bound)\"} \(total)\n")
        }
        page.writeString("\(metric)_sum{method=\"\(name)\"} \(Double(method.nanoseconds) / 1e9)\n")
        page.writeString("\(metric)_count{method=\"\(name)\"} \(total)\n")
    }
}
