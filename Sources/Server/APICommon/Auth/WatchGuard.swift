import ReplicaRuntime

/// A v2 watch or a v3 watch stream.
package protocol GuardedCall: AnyObject {
    /// Until `recheckNext` has covered all its watches, each must be checked before it gets an event.
    func permissionsChanged()
    /// Ends the next watch if it has lost its permission. Returns false if no watch is left to check.
    func recheckNext() -> Bool
}

/// The open watches of one event loop, whose permissions are checked again when users or roles change.
package final class WatchGuard {
    private let backend: any ReplicaBackend
    private var calls: [ObjectIdentifier: any GuardedCall] = [:]
    private var unchecked: [any GuardedCall] = []

    private static let watchesPerSlice = 100

    init(_ backend: any ReplicaBackend) { self.backend = backend }

    package func add(_ call: any GuardedCall) { calls[ObjectIdentifier(call)] = call }
    package func remove(_ call: any GuardedCall) { calls[ObjectIdentifier(call)] = nil }

    func recheckPermissions() {
        let isScheduled = !unchecked.isEmpty
        if calls.isEmpty { return }
        unchecked = Array(calls.values)
        for call in unchecked { call.permissionsChanged() }
        if !isScheduled { runSlice() }
    }

    private func runSlice() {
        for _ in 0..<Self.watchesPerSlice {
            if unchecked.last?.recheckNext() == false { unchecked.removeLast() }
            if unchecked.isEmpty { return }
        }
        backend.scheduleBulkWork(runSlice)
    }
}
