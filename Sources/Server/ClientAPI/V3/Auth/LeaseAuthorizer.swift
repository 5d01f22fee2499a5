import Auth
import MVCC
import ReplicaRuntime

/// Checks a user's permissions on the keys attached to leases, as etcd 3.5.30 does: write to renew or revoke a lease, read to
/// list it.
///
/// Attaching a key goes through the log and is checked at apply time. Confined to the event loop.
final class LeaseAuthorizer {
    private struct Lookup: Hashable {
        let lease: Int64
        let user: AuthName?
        let isWrite: Bool
    }

    private let replica: any V3Replica
    /// Requests that share a lookup in progress, so that pipelined renewals do not each scan the keys of a large lease.
    private var waiting: [Lookup: [(V3Error?) -> Void]] = [:]

    /// The maximum number of concurrent lookups for one request. They share ReadIndex rounds.
    private static let maxParallelLookups = 64

    init(_ replica: any V3Replica) { self.replica = replica }

    /// Reports nil if the admitted caller has `permission` on every key of `leases`. A permission on all keys needs no lookup.
    func check(_ caller: V3Caller, may permission: PermissionType, leases: ArraySlice<Int64>, then: @escaping (V3Error?) -> Void)
    {
        let user = caller.identity?.user
        if leases.isEmpty || replica.v3AuthStore.allows(user, permission, KeyRange([0], .open)) { return then(nil) }
        if caller.isCancelled { return }
        let batch = leases.prefix(Self.maxParallelLookups)
        var remaining = batch.count
        var firstError: V3Error?
        for lease in batch {
            lookUp(Lookup(lease: lease, user: user, isWrite: permission == .write)) { [self] error in
                firstError = firstError ?? error
                remaining -= 1
                guard remaining == 0 else { return }
                if let firstError { return then(firstError) }
                check(caller, may: permission, leases: leases.dropFirst(batch.count), then: then)
            }
        }
    }

    private func lookUp(_ lookup: Lookup, then: @escaping (V3Error?) -> Void) {
        let isInProgress = waiting[lookup] != nil
        waiting[lookup, default: []].append(then)
        if isInProgress { return }
        replica.timeToLive(lease: lookup.lease, withKeys: true) { [self] result in
            let error: V3Error?
            switch result {
            case .failure(let reason): error = V3Error(reason)
            case .success(let time):
                let store = replica.v3AuthStore
                let permission: PermissionType = lookup.isWrite ? .write : .read
                error =
                    (time?.keys ?? []).allSatisfy { store.allows(lookup.user, permission, KeyRange($0)) }
                    ? nil : .permissionDenied
            }
            for waiter in waiting.removeValue(forKey: lookup) ?? [] { waiter(error) }
        }
    }
}
