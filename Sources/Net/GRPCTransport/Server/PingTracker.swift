import NIOCore

/// The rules for PING frames on a server's connection. See
/// https://github.com/grpc/proposal/blob/master/A8-client-side-keepalive.md.
struct PingTracker {
    enum Action { case none, sendPing, close }

    private let limits: GRPCLimits
    /// Seconds since the last input from the client.
    private var silentSeconds = 0
    private var lastPing: NIODeadline?
    /// Pings that came too early since the client was last sent a response.
    private var earlyPings = 0
    /// Whether the client was sent a response in the current second.
    private var hasResponded = false

    private static let maxEarlyPings = 2

    init(_ limits: GRPCLimits) { self.limits = limits }

    mutating func recordInput() { silentSeconds = 0 }

    mutating func recordResponse() {
        hasResponded = true
        earlyPings = 0
    }

    /// Returns false if the client pings more often than `GRPCLimits.minPingNanoseconds` allows.
    mutating func admitPing(at now: NIODeadline) -> Bool {
        if !hasResponded, let lastPing, (now - lastPing).nanoseconds < limits.minPingNanoseconds { earlyPings += 1 }
        lastPing = now
        return earlyPings <= Self.maxEarlyPings
    }

    /// Detects a hung client. Its kernel keeps TCP alive, so it would otherwise keep its connection, its watches and
    /// its place in the queue of a lock. Called once a second.
    ///
    /// - Parameter isWritable: A PING would not reach a client that reads nothing; `writeTimeoutSeconds` covers that
    ///   case.
    mutating func tick(isWritable: Bool) -> Action {
        hasResponded = false
        guard limits.keepAliveSeconds > 0, limits.keepAliveTimeoutSeconds > 0, isWritable else {
            silentSeconds = 0
            return .none
        }
        defer { silentSeconds += 1 }
        if silentSeconds - limits.keepAliveSeconds >= limits.keepAliveTimeoutSeconds { return .close }
        return silentSeconds == limits.keepAliveSeconds ? .sendPing : .none
    }
}
