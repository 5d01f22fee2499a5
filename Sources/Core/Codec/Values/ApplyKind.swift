import V2Store

/// The kind of an applied entry, as in the labels of `etcd_server_apply_duration_seconds`.
package enum ApplyKind: Int, CaseIterable, Sendable {
    case v2Put, v2Post, v2Delete, v2Sync
    case put, deleteRange, txn, compaction, leaseGrant, leaseRevoke, leaseCheckpoint
    case authUserAdd, authUserChangePassword, authUserDelete, authUserGrantRole, authUserRevokeRole, authRoleAdd,
        authRoleDelete
    case authRoleGrantPermission, authRoleRevokePermission, authEnable, authDisable, authenticate

    /// Nil for the entries that etcd does not measure: empty ones and changes of the membership.
    package init?(_ payload: EntryPayload) {
        switch EntryKind(rawValue: payload.kind) {
        case .keys?:
            switch Command.Operation(rawValue: payload.operation) {
            case .set?, .create?, .update?, .compareAndSwap?: self = .v2Put
            case .createInOrder?: self = .v2Post
            case .delete?, .compareAndDelete?: self = .v2Delete
            case .expire?: self = .v2Sync
            case nil: return nil
            }
        case .mvcc?:
            switch MVCCCodec.Kind(rawValue: payload.operation) {
            case .put?: self = .put
            case .delete?: self = .deleteRange
            case .txn?: self = .txn
            case .compact?: self = .compaction
            case .grant?: self = .leaseGrant
            case .revoke?, .expire?: self = .leaseRevoke
            case .checkpoint?: self = .leaseCheckpoint
            case .range?, .forget?, nil: return nil
            }
        case .v3Auth?:
            switch V3AuthCodec.Operation(rawValue: payload.operation) {
            case .addUser?: self = .authUserAdd
            case .changePassword?: self = .authUserChangePassword
            case .deleteUser?: self = .authUserDelete
            case .grantRole?: self = .authUserGrantRole
            case .revokeRole?: self = .authUserRevokeRole
            case .addRole?: self = .authRoleAdd
            case .deleteRole?: self = .authRoleDelete
            case .grantRange?: self = .authRoleGrantPermission
            case .revokeRange?: self = .authRoleRevokePermission
            case .enable?: self = .authEnable
            case .disable?: self = .authDisable
            case .logIn?: self = .authenticate
            case nil: return nil
            }
        case .empty?, .clock?, .membership?, .v2Auth?, nil: return nil
        }
    }

    package var isV2: Bool { rawValue <= Self.v2Sync.rawValue }

    /// etcd's label `op`, such as `PUT` or `DeleteRange`.
    package var name: String {
        let name = "\(self)"
        return isV2 ? name.dropFirst(2).uppercased() : name.prefix(1).uppercased() + name.dropFirst()
    }
}
