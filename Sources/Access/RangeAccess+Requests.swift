import Revisions

/// What requests need, part by part: a transaction needs the rights of everything in it, whichever way it goes.
extension RangeAccess {
    package func allows(_ user: AccessName?, _ operation: Operation) -> Bool {
        switch operation {
        case .range(let request): allows(user, .read, request.range)
        case .put(let request):
            allows(user, .write, KeyRange(request.key)) && (!request.wantsPrevious || allows(user, .read, KeyRange(request.key)))
        case .delete(let request):
            allows(user, .write, request.range) && (!request.wantsPrevious || allows(user, .read, request.range))
        case .txn(let txn):
            txn.compares.allSatisfy { allows(user, .read, $0.range) } && txn.success.allSatisfy { allows(user, $0) }
                && txn.failure.allSatisfy { allows(user, $0) }
        }
    }

    /// Whoever puts a key on a lease, or ends one, decides about all its keys, and must be allowed to write them.
    ///
    /// - Parameter keys: of a lease; as far as they are known.
    package func allows<Failure>(
        _ user: AccessName?, _ command: RevisionCommand, keysOfLease keys: (Int64) throws(Failure) -> [[UInt8]]
    ) throws(Failure) -> Bool {
        guard isEnabled else { return true }
        guard let user, self.user(user) != nil else { return false }
        if isRoot(user) { return true }
        var leases = Set<Int64>()
        switch command {
        case .operation(let operation):
            guard allows(user, operation) else { return false }
            operation.addLeases(to: &leases)
        case .revoke(let ended, isExpiry: _): leases.formUnion(ended)
        // No client may write one.
        case .checkpoint: return false
        // etcd asks for no right to these.
        case .compact, .grant: return true
        }
        for lease in leases {
            for key in try keys(lease) where !allows(user, .write, KeyRange(key)) { return false }
        }
        return true
    }
}

extension Operation {
    /// Those that get a key.
    fileprivate func addLeases(to leases: inout Set<Int64>) {
        switch self {
        case .put(let request): if request.lease != 0 { leases.insert(request.lease) }
        case .txn(let txn): for operation in txn.success + txn.failure { operation.addLeases(to: &leases) }
        case .range, .delete: break
        }
    }
}
