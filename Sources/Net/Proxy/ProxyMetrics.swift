import HTTPTransport
import NIOCore
import Primitives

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
        var durations = DurationHistogram.v2Request
    }

    /// Unknown methods share one label, because a client could otherwise create unbounded time series.
    private var methods: [HTTPVerb: Method] = [:]

    func recordRequest(_ verb: HTTPVerb) { methods[verb, default: Method()].requests &+= 1 }

    func recordDrop(_ verb: HTTPVerb, _ reason: DropReason) {
        methods[verb, default: Method()].dropped[reason, default: 0] &+= 1
    }

    /// Records the arrival of a response head.
    func recordResponse(_ verb: HTTPVerb, status: UInt16, after time: TimeAmount) {
        var method = methods[verb, default: Method()]
        method.handled[status, default: 0] &+= 1
        method.durations.record(nanoseconds: UInt64(max(0, time.nanoseconds)))
        methods[verb] = method
    }

    func write(into page: inout ByteBuffer) {
        let methods = methods.map { (name: "\($0.key)".uppercased(), method: $0.value) }.sorted { $0.name < $1.name }
        page.writeMetricHeader(
            "etcd_proxy_requests_total", .counter, help: "Number of requests that the proxy has received.")
        for (name, method) in methods {
            page.writeString("etcd_proxy_requests_total{method=\"\(name)\"} \(method.requests)\n")
        }
        page.writeMetricHeader(
            "etcd_proxy_handled_total", .counter,
            help: "Number of forwarded requests to which a member responded, by status code.")
        for (name, method) in methods {
            for (code, count) in method.handled.sorted(by: { $0.key < $1.key }) {
                page.writeString("etcd_proxy_handled_total{code=\"\(code)\",method=\"\(name)\"} \(count)\n")
            }
        }
        page.writeMetricHeader(
            "etcd_proxy_dropped_total", .counter,
            help: "Number of requests that got no response from a member, by reason.")
        for (name, method) in methods {
            for reason in DropReason.allCases {
                guard let count = method.dropped[reason] else { continue }
                page.writeString(
                    "etcd_proxy_dropped_total{method=\"\(name)\",proxying_error=\"\(reason.rawValue)\"} \(count)\n")
            }
        }
        page.writeMetricHeader(
            "etcd_proxy_handling_duration_seconds", .histogram,
            help: "Time until the response headers of a forwarded request arrive, in seconds.")
        for (name, method) in methods {
            page.writeHistogram("etcd_proxy_handling_duration_seconds", "method=\"\(name)\"", method.durations)
        }
    }
}
