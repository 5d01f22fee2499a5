import Codec
import Primitives
import ReplicaCore

/// The counts, status codes and durations of the calls of one v3 method.
package struct CallCounts: Sendable {
    /// The gRPC path, such as `/etcdserverpb.KV/Put`.
    package let path: String
    package let isStream: Bool
    /// The labels that etcd's dashboards select on.
    package let labels: String
    /// The label `type` of `etcd_server_request_duration_seconds`; nil for a method that etcd does not count there.
    package let requestType: String?
    package private(set) var started: UInt64 = 0
    package var messagesReceived: UInt64 = 0
    package var messagesSent: UInt64 = 0
    /// Indexed by status code.
    package private(set) var handled = [UInt64](repeating: 0, count: 17)
    /// Nil without `--metrics extensive`.
    package private(set) var durations: DurationHistogram?
    package private(set) var requests = OutcomeDurations(.disk)
    /// The durations of successful calls, for the maintenance methods that have a histogram of their own.
    package private(set) var work: (name: String, durations: DurationHistogram)?

    private static let bidiStreams = ["/etcdserverpb.Watch/Watch", "/etcdserverpb.Lease/LeaseKeepAlive"]
    private static let requestTypes = [
        "Range": "Range", "Put": "Put", "DeleteRange": "DeleteRange", "Txn": "Txn", "Compact": "Compaction",
        "LeaseGrant": "LeaseGrant", "LeaseRevoke": "LeaseRevoke", "Alarm": "Alarm",
    ]
    private static let workHistograms = [
        "Defragment": ("etcd_disk_backend_defrag_duration_seconds", DurationHistogram(first: 100_000_000, bounds: 13)),
        "Hash": ("etcd_mvcc_hash_duration_seconds", DurationHistogram(first: 10_000_000, bounds: 15)),
        "HashKV": ("etcd_mvcc_hash_rev_duration_seconds", DurationHistogram(first: 10_000_000, bounds: 15)),
    ]

    init(method path: String, isStream: Bool, recordsLatency: Bool) {
        self.path = path
        self.isStream = isStream
        durations = recordsLatency ? .grpcCall : nil
        let parts = path.split(separator: "/")
        let service = parts.first ?? ""
        let method = String(parts.last ?? "")
        let kind = !isStream ? "unary" : Self.bidiStreams.contains(path) ? "bidi_stream" : "server_stream"
        labels = "grpc_method=\"\(method)\",grpc_service=\"\(service)\",grpc_type=\"\(kind)\""
        let authType = method.hasPrefix("Auth") ? method : "Auth" + method
        requestType = service == "etcdserverpb.Auth" ? authType : Self.requestTypes[method]
        work = Self.workHistograms[method]
    }

    package var inFlight: UInt64 { started &- handled.reduce(0, &+) }

    package mutating func add(_ other: CallCounts) {
        started &+= other.started
        messagesReceived &+= other.messagesReceived
        messagesSent &+= other.messagesSent
        handled.merge(other.handled) { $0 &+= $1 }
        if let added = other.durations { durations?.add(added) }
        requests.add(other.requests)
        if let added = other.work { work?.durations.add(added.durations) }
    }

    fileprivate mutating func begin() { started &+= 1 }

    fileprivate mutating func end(
        _ code: GRPCCode, _ trace: RequestTrace, at now: MonotonicTime, _ shared: inout V3Counts
    ) {
        handled[Int(code.rawValue)] &+= 1
        let elapsed = max(0, now - trace.start)
        durations?.record(nanoseconds: UInt64(elapsed))
        if code == .ok { work?.durations.record(nanoseconds: UInt64(elapsed)) }
        // etcd rejects an invalid request before it starts to measure.
        guard requestType != nil, code != .invalidArgument else { return }
        switch trace.operation {
        case .txn? where trace.isReadOnly:
            shared.readOnlyTransactions.record(nanoseconds: elapsed, succeeded: code == .ok)
        case .range?:
            requests.record(nanoseconds: elapsed, succeeded: code == .ok)
            if code == .ok || trace.hasResult { shared.ranges.record(nanoseconds: trace.apply, succeeded: code == .ok) }
        // For etcd, a write has succeeded once it is applied, even if the store rejects it.
        default: requests.record(nanoseconds: elapsed, succeeded: code == .ok || trace.hasResult)
        }
    }
}

/// One event loop's counts of one v3 method.
package final class CallMetrics {
    package let shared: V3Metrics
    package var counts: CallCounts

    package init(method path: String, isStream: Bool, recordsLatency: Bool, shared: V3Metrics) {
        self.shared = shared
        counts = CallCounts(method: path, isStream: isStream, recordsLatency: recordsLatency)
    }

    package func begin(apiVersion: String?) {
        counts.begin()
        shared.counts.countCall(isStream: counts.isStream, apiVersion: apiVersion)
    }

    package func end(_ code: GRPCCode, _ trace: RequestTrace, at now: MonotonicTime) {
        counts.end(code, trace, at: now, &shared.counts)
    }
}

/// One event loop's metrics of the v3 API that do not belong to one method.
package final class V3Metrics {
    package let slowRequests: SlowRequestLog
    package var counts = V3Counts()

    package init(slowRequests: SlowRequestLog) { self.slowRequests = slowRequests }
}

package struct V3Counts: Sendable {
    package var readOnlyTransactions = OutcomeDurations(.disk)
    /// The time that the store took to read a range.
    package var ranges = OutcomeDurations(.apply)
    package var eventsSent: UInt64 = 0
    package var promotions: UInt64 = 0
    /// By etcd's error message.
    package var failedPromotions: [String: UInt64] = [:]
    /// The calls by `client-api-version`. The first entry counts those without a usable one.
    package private(set) var callsByVersion = [(version: "unknown", unary: UInt64(0), streams: UInt64(0))]

    /// Clients choose the versions, and each one is a series.
    private static let maxVersions = 16

    package init() {}

    package mutating func add(_ other: V3Counts) {
        readOnlyTransactions.add(other.readOnlyTransactions)
        ranges.add(other.ranges)
        eventsSent &+= other.eventsSent
        promotions &+= other.promotions
        failedPromotions.merge(other.failedPromotions, uniquingKeysWith: &+)
        // Without the limit: a version that moved between series would make a counter fall.
        for calls in other.callsByVersion {
            if let index = callsByVersion.firstIndex(where: { $0.version == calls.version }) {
                callsByVersion[index].unary &+= calls.unary
                callsByVersion[index].streams &+= calls.streams
            } else {
                callsByVersion.append(calls)
            }
        }
    }

    fileprivate mutating func countCall(isStream: Bool, apiVersion: String?) {
        let index = apiVersion.map { self.index(ofVersion: $0) } ?? 0
        if isStream { callsByVersion[index].streams &+= 1 } else { callsByVersion[index].unary &+= 1 }
    }

    private mutating func index(ofVersion version: String) -> Int {
        if let index = callsByVersion.firstIndex(where: { $0.version == version }) { return index }
        guard callsByVersion.count < Self.maxVersions, (1...8).contains(version.utf8.count),
            version.utf8.allSatisfy("0123456789.".utf8.contains)
        else { return 0 }
        callsByVersion.append((version, 0, 0))
        return callsByVersion.count - 1
    }
}
