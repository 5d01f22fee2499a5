import NIOCore
import Primitives
import Raft

/// Statistics of the link to one peer. The counters are cumulative since the process started.
package struct PeerStatistics: Equatable, Sendable {
    package var member: MemberID
    /// The time for which the outbound stream has been open; nil if it is not.
    package var connectedFor: TimeAmount?
    /// Whether the inbound stream is open.
    package var hasIncoming = false
    package var connectsTotal: UInt64 = 0
    package var messagesSent: UInt64 = 0
    package var appendsSent: UInt64 = 0
    package var bytesSent: UInt64 = 0
    package var messagesReceived: UInt64 = 0
    package var appendsReceived: UInt64 = 0
    package var bytesReceived: UInt64 = 0
    /// Messages dropped because there was no connection, the queue was full, or the connection closed while they were
    /// queued.
    package var messagesDropped: UInt64 = 0
    /// Inbound streams that were closed because of invalid input.
    package var protocolViolations: UInt64 = 0
    /// The bytes currently queued.
    package var bytesUnsent = 0
    package var roundTrips = RoundTrips()
}

/// Round-trip times of the pings, one per second. Pings overtake large messages as heartbeats do, so they measure
/// heartbeat latency.
package struct RoundTrips: Equatable, Sendable {
    package private(set) var histogram = DurationHistogram.roundTrip
    package private(set) var count: UInt64 = 0
    package private(set) var lastSeconds = 0.0
    package private(set) var minimumSeconds = 0.0
    package private(set) var maximumSeconds = 0.0
    private var sum = 0.0
    private var sumOfSquares = 0.0

    package var averageSeconds: Double { count == 0 ? 0 : sum / Double(count) }

    package var standardDeviationSeconds: Double {
        count == 0 ? 0 : max(0, sumOfSquares / Double(count) - averageSeconds * averageSeconds).squareRoot()
    }

    mutating func record(_ seconds: Double) {
        minimumSeconds = count == 0 ? seconds : min(minimumSeconds, seconds)
        maximumSeconds = max(maximumSeconds, seconds)
        count += 1
        histogram.record(nanoseconds: UInt64(max(0, seconds) * 1e9))
        lastSeconds = seconds
        sum += seconds
        sumOfSquares += seconds * seconds
    }
}
