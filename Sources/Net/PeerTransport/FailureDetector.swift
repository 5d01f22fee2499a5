/// Detects from a peer's connections that its process has died.
///
/// A dead process closes its connections, and new ones then get ECONNREFUSED. A broken connection alone proves nothing,
/// and neither does a refused connection, because the peer may never have started. Detection therefore requires this
/// sequence:
///
/// ```
///   up:    a connection exists, in either direction
///   lost:  the last connection has closed      -> every address is dialed again at once
///   down:  ECONNREFUSED from every address     -> reported once, until the peer is up again
/// ```
struct FailureDetector {
    private enum State {
        case neverSeen
        case up
        case lost
        case down
    }

    private var state = State.neverSeen

    /// Records a new connection in either direction.
    mutating func connected() { state = .up }

    /// Records that a connection has closed.
    mutating func disconnected(isAnotherOpen: Bool) {
        if case .up = state, !isAnotherOpen { state = .lost }
    }

    /// Records a completed pass over all addresses. Returns true if it shows that the peer has gone down.
    mutating func recordDialRound(allRefused: Bool) -> Bool {
        guard case .lost = state, allRefused else { return false }
        state = .down
        return true
    }
}
