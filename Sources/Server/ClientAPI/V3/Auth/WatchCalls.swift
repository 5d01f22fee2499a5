import ReplicaRuntime

/// The open watch streams of one event loop, whose permissions are checked again when users or roles change.
final class WatchCalls {
    private let backend: any V2Backend
    private var calls: [ObjectIdentifier: WatchCall] = [:]
    private var unchecked: [WatchCall] = []

    private static let watchesPerSlice = 2000

    init(_ backend: any V2Backend) { self.backend = backend }

    func add(_ call: WatchCall) { calls[ObjectIdentifier(call)] = call }
    func remove(_ call: WatchCall) { calls[ObjectIdentifier(call)] = nil }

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
