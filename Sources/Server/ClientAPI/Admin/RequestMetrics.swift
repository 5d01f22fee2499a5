import HTTPTransport
import NIOCore

/// Counts `/v2/keys` requests as etcd does: after parsing, excluding watches, and by the method of the Raft request.
final class RequestMetrics {
    enum Method: Int, CaseIterable {
        case get, quorumGet, put, post, delete

        var name: String {
            switch self {
            case .get: "GET"
            case .quorumGet: "QGET"
            case .put: "PUT"
            case .post: "POST"
            case .delete: "DELETE"
            }
        }
    }

    /// The method and start time of a request in flight.
    struct Timing {
        let method: Method
        let start: NIODeadline
    }

    struct MethodMetrics {
        /// Durations of successful requests, in non-cumulative buckets of 0.5 ms × 2^0 … 2^12 plus an overflow bucket.
        var durations = [UInt64](repeating: 0, count: RequestMetrics.bucketCount + 1)
        var nanoseconds: UInt64 = 0
        var received: UInt64 = 0
        var failed: [(code: UInt16, count: UInt64)] = []
    }

    static let bucketCount = 13

    private(set) var byMethod = [MethodMetrics](repeating: MethodMetrics(), count: Method.allCases.count)

    func begin(_ method: Method) -> Timing {
        byMethod[method.rawValue].received &+= 1
        return Timing(method: method, start: .now())
    }

    func end(_ timing: Timing) {
        let elapsed = UInt64(max(0, (NIODeadline.now() - timing.start).nanoseconds))
        var bucket = 0
        var bound: UInt64 = 500_000
        while bucket < Self.bucketCount, elapsed > bound {
            bucket += 1
            bound *= 2
        }
        byMethod[timing.method.rawValue].durations[bucket] &+= 1
        byMethod[timing.method.rawValue].nanoseconds &+= elapsed
    }

    func end(_ timing: Timing, failedWith status: HTTPStatus) {
        let method = timing.method.rawValue
        if let index = byMethod[method].failed.firstIndex(where: { $0.code == status.code }) {
            byMethod[method].failed[index].count &+= 1
        } else {
            byMethod[method].failed.append((status.code, 1))
        }
    }
}
