import APICommon
import Auth
import Codec
import HTTPTransport
import Primitives
import ReplicaRuntime
import V2Store

/// Counts `/v2/keys` requests as etcd does: after parsing, excluding watches, and by the method of the Raft request.
package final class RequestMetrics {
    package enum Method: Int, CaseIterable {
        case get, quorumGet, put, post, delete

        package var name: String {
            switch self {
            case .get: "GET"
            case .quorumGet: "QGET"
            case .put: "PUT"
            case .post: "POST"
            case .delete: "DELETE"
            }
        }
    }

    /// A request in flight.
    struct Timing {
        let method: Method
        let path: TreePath
        let address: [UInt8]
        let user: AuthName?
        /// The size of the value that it writes.
        var valueBytes = 0
        let start = WallClock.monotonic
    }

    package struct MethodMetrics {
        /// The durations of successful requests.
        package var durations = DurationHistogram.v2Request
        package var received: UInt64 = 0
        package var failed: [(code: UInt16, count: UInt64)] = []

        package mutating func add(_ other: MethodMetrics) {
            durations.add(other.durations)
            received &+= other.received
            for (code, count) in other.failed { addFailures(count, code: code) }
        }

        mutating func addFailures(_ count: UInt64, code: UInt16) {
            if let index = failed.firstIndex(where: { $0.code == code }) {
                failed[index].count &+= count
            } else {
                failed.append((code, count))
            }
        }
    }

    /// Nil until the member serves clients.
    package var slowRequests: (log: SlowRequestLog, replica: any ReplicaBackend)?

    package private(set) var byMethod = [MethodMetrics](repeating: MethodMetrics(), count: Method.allCases.count)

    package init() {}

    func begin(_ method: Method, _ path: TreePath, from request: HTTPRequest, as user: AuthName?, valueBytes: Int = 0)
        -> Timing
    {
        byMethod[method.rawValue].received &+= 1
        return Timing(method: method, path: path, address: request.remoteAddress, user: user, valueBytes: valueBytes)
    }

    func end(_ timing: Timing) {
        let now = WallClock.monotonic
        logIfSlow(timing, at: now)
        byMethod[timing.method.rawValue].durations.record(nanoseconds: UInt64(max(0, now - timing.start)))
    }

    func end(_ timing: Timing, failedWith status: HTTPStatus) {
        logIfSlow(timing, failedWith: status, at: WallClock.monotonic)
        byMethod[timing.method.rawValue].addFailures(1, code: status.code)
    }

    /// The response does not exist yet, so the line has neither its size nor the time to send it.
    private func logIfSlow(_ timing: Timing, failedWith status: HTTPStatus? = nil, at now: MonotonicTime) {
        guard let (log, replica) = slowRequests else { return }
        var trace = RequestTrace(start: timing.start)
        trace.isReadOnly = timing.method == .get || timing.method == .quorumGet
        trace.requestBytes = timing.path.bytes.count + timing.valueBytes
        trace.add(replica.takeTiming())
        guard log.isSlow(trace, at: now) else { return }
        let report = RequestReport(
            method: timing.method.name + " /v2/keys", trace, ready: now, address: timing.address, user: timing.user,
            log: log)
        let size = timing.valueBytes > 0 ? " value_size:\(timing.valueBytes)" : ""
        report.summary = RequestReport.Summary(
            request: "key:" + RequestText.quoted(timing.path.bytes) + size, responseBytes: -1)
        report.error = status.map { "HTTP \($0.code)" }
        report.finish()
    }
}
