import NIOCore

/// Exponential backoff for reconnecting. The first retry is immediate. Later delays have 25 % jitter, so that members that were
/// disconnected together do not retry in lockstep.
struct ReconnectBackoff {
    private let minMicroseconds: Int64
    private let maxMicroseconds: Int64
    private var step = 0

    init(_ limits: PeerLimits) {
        minMicroseconds = Int64(max(1, limits.minReconnectMilliseconds)) * 1000
        maxMicroseconds = Int64(max(1, limits.maxReconnectMilliseconds)) * 1000
    }

    /// Restarts the sequence, for example after a connection has been stable for a while.
    mutating func reset() { step = 0 }

    /// Used when the peer rejects the handshake, since fast retries would not help.
    mutating func jumpToMaxDelay() { step = 16 }

    mutating func next(_ random: (ClosedRange<Int64>) -> Int64 = { Int64.random(in: $0) }) -> TimeAmount {
        defer { step = min(step + 1, 16) }
        guard step > 0 else { return .zero }
        let delay = min(maxMicroseconds, minMicroseconds << Int64(step - 1))
        return .microseconds(delay + random(-delay / 4...delay / 4))
    }
}
