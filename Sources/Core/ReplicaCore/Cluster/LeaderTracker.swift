import Codec
import Raft

/// Tracks the current leader and when it became known, and classifies request timeouts.
struct LeaderTracker {
    var current: MemberID = .none
    /// The time at which the leader became known, in nanoseconds on the TTL clock.
    var since: Int64 = 0
    /// The same time on the monotonic clock.
    var sinceMonotonic = MonotonicTime.zero

    /// Attributes a timeout to a leader change, a lost connection or neither, as etcd does.
    ///
    /// - Parameters:
    ///   - start: The start of the request.
    ///   - election: The election timeout in nanoseconds.
    ///   - connections: The nanoseconds for which each peer has been continuously connected.
    func timeoutReason(
        since start: MonotonicTime, at now: MonotonicTime, localID: MemberID, election: Int64,
        configuration: Configuration,
        connections: [MemberID: Int64]
    ) -> Unavailable {
        guard current != .none else { return .timedOut }
        if start > sinceMonotonic - 2 * election, start < sinceMonotonic { return .timedOutLeaderLost }
        let isConnected = { (member: MemberID) in connections[member].map { $0 >= now - start } ?? false }
        guard current == localID else { return isConnected(current) ? .timedOut : .timedOutConnectionLost }
        let connected = configuration.voters.count { $0 == localID || isConnected($0) }
        return connected < configuration.quorum ? .timedOutConnectionLost : .timedOut
    }
}
