import Auth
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
    /// The one whose permissions all watches of a call depend on.
    package enum Subject: Hashable {
        /// Nil for watches that were created while authentication was off.
        case v3User(AuthName?)
        /// A v2 user, or more than one user.
        case other
    }

    private let backend: any ReplicaBackend
    private var calls: [Subject: [ObjectIdentifier: any GuardedCall]] = [:]
    private var unchecked: [any GuardedCall] = []

    private static let watchesPerSlice = 100

    init(_ backend: any ReplicaBackend) { self.backend = backend }

    package func add(_ call: any GuardedCall, of subject: Subject = .other) {
        calls[subject, default: [:]][ObjectIdentifier(call)] = call
    }

    package func remove(_ call: any GuardedCall, of subject: Subject = .other) {
        calls[subject]?[ObjectIdentifier(call)] = nil
        if calls[subject]?.isEmpty == true { calls[subject] = nil }
    }

    /// - Parameter keepsAccess: Whether a v3 user may still read all that it could before the change.
    func recheckPermissions(keepsAccess: (AuthName?) -> Bool) {
        let isScheduled = !unchecked.isEmpty
        unchecked = calls.flatMap { subject, calls -> [any GuardedCall] in
            // An unfinished check starts again, and may have been for any user.
            if case .v3User(let user) = subject, !isScheduled, keepsAccess(user) { [] } else { Array(calls.values) }
        }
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
