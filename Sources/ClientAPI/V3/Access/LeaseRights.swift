import Access
import ReplicaHost
import Revisions

/// Checks a user's rights on the keys attached to leases, as etcd 3.5.30 does: write to renew or revoke a lease, read to list it.
///
/// Attaching a key is a log entry, and apply checks it. Confined to the replica's loop.
final class LeaseRights {
    private struct Lookup: Hashable {
        let lease: Int64
        let user: AccessName?
        let isWrite: Bool
    }

    private let replica: any V3Replica
    /// Requests that share a lookup in progress, so that pipelined renewals do not each scan the keys of a large lease.
    private var waiting: [Lookup: [(V3Error?) -> Void]] = [:]

    /// Lookups of one request in progress at a time. They share ReadIndex rounds.
    private static let maxParallelLookups = 64

    init(_ replica: any V3Replica) { self.replica = replica }

    /// Reports nil if the admitted caller may do `act` to every key of `leases`. Needs no lookup for a right on all keys.
    func check(_ caller: V3Caller, may act: AccessAct, leases: ArraySlice<Int64>, then: @escaping (V3Error?) -> Void) {
        let user = caller.identity?.user
        if leases.isEmpty || replica.rangeAccess.allows(user, act, KeyRange([0], .open)) { return then(nil) }
        if caller.hasLeft { return }
        let batch = leases.prefix(Self.maxParallelLookups)
        var remaining = batch.count
        var firstError: V3Error?
        for lease in batch {
            lookUp(Lookup(lease: lease, user: user, isWrite: act == .write)) { [self] error in
                firstError = firstError ?? error
                remaining -= 1
                guard remaining == 0 else { return }
                if let firstError { return then(firstError) }
                check(caller, may: act, leases: leases.dropFirst(batch.count), then: then)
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
                let rights = replica.rangeAccess
                let act: AccessAct = lookup.isWrite ? .write : .read
                error = (time?.keys ?? []).allSatisfy { rights.allows(lookup.user, act, KeyRange($0)) } ? nil : .permissionDenied
            }
            for waiter in waiting.removeValue(forKey: lookup) ?? [] { waiter(error) }
        }
    }
}
