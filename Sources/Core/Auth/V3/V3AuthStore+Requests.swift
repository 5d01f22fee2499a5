import MVCC

/// Authorization of requests. A transaction needs the permissions for all its operations, in both branches.
extension V3AuthStore {
    package func allows(_ user: AuthName?, _ operation: Operation) -> Bool {
        switch operation {
        case .range(let request): allows(user, .read, request.range)
        case .put(let request):
            allows(user, .write, KeyRange(request.key))
                && (!request.wantsPrevious || allows(user, .read, KeyRange(request.key)))
        case .delete(let request):
            allows(user, .write, request.range) && (!request.wantsPrevious || allows(user, .read, request.range))
        case .txn(let txn):
            txn.compares.allSatisfy { allows(user, .read, $0.range) } && txn.success.allSatisfy { allows(user, $0) }
                && txn.failure.allSatisfy { allows(user, $0) }
        }
    }

    /// Authorizes a command. Attaching a key to a lease or revoking a lease affects all its keys, so the user needs
    /// write permission on each.
    ///
    /// - Parameter keys: Returns the known keys of a lease.
    package func allows<Failure>(
        _ user: AuthName?, _ command: MVCCCommand, keysOfLease keys: (Int64) throws(Failure) -> [[UInt8]]
    ) throws(Failure) -> Bool {
        guard isEnabled else { return true }
        guard let user, self.user(user) != nil else { return false }
        if isRoot(user) { return true }
        var leases = Set<Int64>()
        switch command {
        case .operation(let operation):
            guard allows(user, operation) else { return false }
            operation.addLeases(to: &leases)
        case .revoke(let revoked, isExpiry: _): leases.formUnion(revoked)
        // Clients may not write lease checkpoints, and only root may forget.
        case .checkpoint, .forget: return false
        // etcd requires no permission for these.
        case .compact, .grant: return true
        }
        for lease in leases {
            for key in try keys(lease) where !allows(user, .write, KeyRange(key)) { return false }
        }
        return true
    }
}

extension Operation {
    /// Adds the leases to which the operation attaches a key.
    fileprivate func addLeases(to leases: inout Set<Int64>) {
        switch self {
        case .put(let request): if request.lease != 0 { leases.insert(request.lease) }
        case .txn(let txn): for operation in txn.success + txn.failure { operation.addLeases(to: &leases) }
        case .range, .delete: break
        }
    }
}
