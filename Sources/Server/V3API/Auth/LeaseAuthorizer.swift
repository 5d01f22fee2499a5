import APICommon
import Auth
import MVCC
import ReplicaCore
import ReplicaRuntime

/// Checks a user's permissions on the keys attached to leases, as etcd 3.5.30 does: write to renew or revoke a lease,
/// read to list it.
///
/// Attaching a key goes through the log and is checked at apply time. Confined to the event loop.
final class LeaseAuthorizer {
    private let replica: any ReplicaBackend
    private var runningLookups = 0

    /// The maximum number of concurrent lookups for one request. They share ReadIndex rounds.
    private static let maxParallelLookups = 64
    /// Above this many in total, each request has one at a time, so that listings cannot fill the queue that renewals
    /// need.
    private static let busyLookups = 256

    init(_ replica: any ReplicaBackend) { self.replica = replica }

    /// Reports nil if the admitted caller has `permission` on every key of `leases`. A permission on all keys needs no
    /// lookup.
    func check(
        _ caller: Caller, may permission: PermissionType, leases: ArraySlice<Int64>, then: @escaping (V3Error?) -> Void
    ) {
        let user = caller.identity?.user
        if leases.isEmpty || replica.v3AuthStore.allows(user, permission, KeyRange([0], .open)) { return then(nil) }
        if caller.isCancelled { return }
        let batch = leases.prefix(runningLookups < Self.busyLookups ? Self.maxParallelLookups : 1)
        runningLookups += batch.count
        var remaining = batch.count
        var firstError: V3Error?
        for lease in batch {
            replica.timeToLive(lease: lease, keys: .anyDenied(to: user, permission)) { [self] result in
                firstError = firstError ?? Self.error(for: result)
                runningLookups -= 1
                remaining -= 1
                guard remaining == 0 else { return }
                if let firstError { return then(firstError) }
                check(caller, may: permission, leases: leases.dropFirst(batch.count), then: then)
            }
        }
    }

    private static func error(for lookup: Result<LeaseTime?, Unavailable>) -> V3Error? {
        switch lookup {
        case .failure(let reason): V3Error(reason)
        case .success(let time): time?.keys.first == nil ? nil : .permissionDenied
        }
    }
}
