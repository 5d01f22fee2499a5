import APICommon
import V2API

/// The metrics that each loop with clients counts for itself, without a lock. `/metrics` shows their sum.
struct LoopMetrics: Sendable {
    var v2Requests: [RequestMetrics.MethodMetrics] = []
    /// Empty until the loop serves the v3 API.
    var methods: [CallCounts] = []
    var v3 = V3Counts()
    var checks: [ReadinessHandler.Probe: ReadinessHandler.Outcomes] = [:]
    var healthSuccesses: UInt64 = 0
    var healthFailures: UInt64 = 0
    var slowRequests: UInt64 = 0
    var slowReads: UInt64 = 0
    var connections: UInt64 = 0
    var rejectedConnections: UInt64 = 0
    var handshakes: UInt64 = 0
    var rejectedHandshakes: UInt64 = 0
    /// The total size of gRPC messages.
    var receivedBytes: UInt64 = 0
    var sentBytes: UInt64 = 0

    mutating func add(_ other: LoopMetrics) {
        v2Requests.merge(other.v2Requests) { $0.add($1) }
        methods.merge(other.methods) { $0.add($1) }
        v3.add(other.v3)
        checks.merge(other.checks) { $0.adding($1) }
        let counters: [WritableKeyPath<LoopMetrics, UInt64>] = [
            \.healthSuccesses, \.healthFailures, \.slowRequests, \.slowReads, \.connections,
            \.rejectedConnections, \.handshakes, \.rejectedHandshakes, \.receivedBytes,
            \.sentBytes,
        ]
        for counter in counters { self[keyPath: counter] &+= other[keyPath: counter] }
    }
}
