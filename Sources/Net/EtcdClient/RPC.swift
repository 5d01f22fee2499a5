import EtcdProto
import SwiftProtobuf

/// A v3 API method: its gRPC path and the types of its messages.
package struct RPC<Request: Message, Response: Message>: Sendable {
    /// The path after `/etcdserverpb.`.
    let path: String
    /// True if the request is safe to retry.
    package var isIdempotent = false
    /// A watch keeps its request stream open, and fails on a member without a leader instead of staying silent.
    package var isWatch = false
    /// False for a request that a member serves from its own state, even without a quorum.
    var needsLeader: @Sendable (Request) -> Bool = { _ in true }
}

extension RPC {
    package static var range: RPC<Etcdserverpb_RangeRequest, Etcdserverpb_RangeResponse> {
        .init(path: "KV/Range", isIdempotent: true, needsLeader: { !$0.serializable })
    }
    package static var rangeStream: RPC<Etcdserverpb_RangeRequest, Etcdserverpb_RangeStreamResponse> {
        .init(path: "KV/RangeStream", isIdempotent: true, needsLeader: { !$0.serializable })
    }
    /// For a transaction that only reads.
    package static var readTransaction: RPC<Etcdserverpb_TxnRequest, Etcdserverpb_TxnResponse> {
        .init(path: "KV/Txn", isIdempotent: true)
    }
    package static var put: RPC<Etcdserverpb_PutRequest, Etcdserverpb_PutResponse> { .init(path: "KV/Put") }
    package static var deleteRange: RPC<Etcdserverpb_DeleteRangeRequest, Etcdserverpb_DeleteRangeResponse> {
        .init(path: "KV/DeleteRange")
    }
    package static var transaction: RPC<Etcdserverpb_TxnRequest, Etcdserverpb_TxnResponse> {
        .init(
            path: "KV/Txn",
            needsLeader: { request in
                let operations = request.success + request.failure
                return operations.isEmpty || !operations.allSatisfy(\.requestRange.serializable)
            })
    }
    package static var compact: RPC<Etcdserverpb_CompactionRequest, Etcdserverpb_CompactionResponse> {
        .init(path: "KV/Compact")
    }
    package static var watch: RPC<Etcdserverpb_WatchRequest, Etcdserverpb_WatchResponse> {
        .init(path: "Watch/Watch", isWatch: true)
    }

    package static var leaseGrant: RPC<Etcdserverpb_LeaseGrantRequest, Etcdserverpb_LeaseGrantResponse> {
        .init(path: "Lease/LeaseGrant")
    }
    package static var leaseRevoke: RPC<Etcdserverpb_LeaseRevokeRequest, Etcdserverpb_LeaseRevokeResponse> {
        .init(path: "Lease/LeaseRevoke")
    }
    package static var leaseKeepAlive: RPC<Etcdserverpb_LeaseKeepAliveRequest, Etcdserverpb_LeaseKeepAliveResponse> {
        .init(path: "Lease/LeaseKeepAlive", isIdempotent: true)
    }
    package static var leaseTimeToLive: RPC<Etcdserverpb_LeaseTimeToLiveRequest, Etcdserverpb_LeaseTimeToLiveResponse> {
        .init(path: "Lease/LeaseTimeToLive", isIdempotent: true)
    }
    package static var leases: RPC<Etcdserverpb_LeaseLeasesRequest, Etcdserverpb_LeaseLeasesResponse> {
        .init(path: "Lease/LeaseLeases", isIdempotent: true)
    }

    package static var memberAdd: RPC<Etcdserverpb_MemberAddRequest, Etcdserverpb_MemberAddResponse> {
        .init(path: "Cluster/MemberAdd")
    }
    package static var memberList: RPC<Etcdserverpb_MemberListRequest, Etcdserverpb_MemberListResponse> {
        .init(path: "Cluster/MemberList", isIdempotent: true, needsLeader: { $0.linearizable })
    }
    package static var memberRemove: RPC<Etcdserverpb_MemberRemoveRequest, Etcdserverpb_MemberRemoveResponse> {
        .init(path: "Cluster/MemberRemove")
    }
    package static var memberUpdate: RPC<Etcdserverpb_MemberUpdateRequest, Etcdserverpb_MemberUpdateResponse> {
        .init(path: "Cluster/MemberUpdate")
    }
    package static var memberPromote: RPC<Etcdserverpb_MemberPromoteRequest, Etcdserverpb_MemberPromoteResponse> {
        .init(path: "Cluster/MemberPromote")
    }

    package static var alarm: RPC<Etcdserverpb_AlarmRequest, Etcdserverpb_AlarmResponse> {
        .init(path: "Maintenance/Alarm", isIdempotent: true, needsLeader: { $0.action != .get })
    }
    package static var status: RPC<Etcdserverpb_StatusRequest, Etcdserverpb_StatusResponse> {
        .init(path: "Maintenance/Status", isIdempotent: true, needsLeader: { _ in false })
    }
    package static var defragment: RPC<Etcdserverpb_DefragmentRequest, Etcdserverpb_DefragmentResponse> {
        .init(path: "Maintenance/Defragment")
    }
    package static var hashKV: RPC<Etcdserverpb_HashKVRequest, Etcdserverpb_HashKVResponse> {
        .init(path: "Maintenance/HashKV", isIdempotent: true)
    }
    package static var snapshot: RPC<Etcdserverpb_SnapshotRequest, Etcdserverpb_SnapshotResponse> {
        .init(path: "Maintenance/Snapshot")
    }
    package static var downgrade: RPC<Etcdserverpb_DowngradeRequest, Etcdserverpb_DowngradeResponse> {
        .init(path: "Maintenance/Downgrade")
    }
    package static var moveLeader: RPC<Etcdserverpb_MoveLeaderRequest, Etcdserverpb_MoveLeaderResponse> {
        .init(path: "Maintenance/MoveLeader")
    }

    package static var authenticate: RPC<Etcdserverpb_AuthenticateRequest, Etcdserverpb_AuthenticateResponse> {
        .init(path: "Auth/Authenticate", isIdempotent: true)
    }
    package static var authStatus: RPC<Etcdserverpb_AuthStatusRequest, Etcdserverpb_AuthStatusResponse> {
        .init(path: "Auth/AuthStatus", isIdempotent: true)
    }
    package static var authEnable: RPC<Etcdserverpb_AuthEnableRequest, Etcdserverpb_AuthEnableResponse> {
        .init(path: "Auth/AuthEnable")
    }
    package static var authDisable: RPC<Etcdserverpb_AuthDisableRequest, Etcdserverpb_AuthDisableResponse> {
        .init(path: "Auth/AuthDisable")
    }

    package static var userAdd: RPC<Etcdserverpb_AuthUserAddRequest, Etcdserverpb_AuthUserAddResponse> {
        .init(path: "Auth/UserAdd")
    }
    package static var userGet: RPC<Etcdserverpb_AuthUserGetRequest, Etcdserverpb_AuthUserGetResponse> {
        .init(path: "Auth/UserGet", isIdempotent: true)
    }
    package static var userList: RPC<Etcdserverpb_AuthUserListRequest, Etcdserverpb_AuthUserListResponse> {
        .init(path: "Auth/UserList", isIdempotent: true)
    }
    package static var userDelete: RPC<Etcdserverpb_AuthUserDeleteRequest, Etcdserverpb_AuthUserDeleteResponse> {
        .init(path: "Auth/UserDelete")
    }
    package static var userChangePassword:
        RPC<Etcdserverpb_AuthUserChangePasswordRequest, Etcdserverpb_AuthUserChangePasswordResponse>
    { .init(path: "Auth/UserChangePassword") }
    package static var userGrantRole: RPC<Etcdserverpb_AuthUserGrantRoleRequest, Etcdserverpb_AuthUserGrantRoleResponse>
    {
        .init(path: "Auth/UserGrantRole")
    }
    package static var userRevokeRole:
        RPC<Etcdserverpb_AuthUserRevokeRoleRequest, Etcdserverpb_AuthUserRevokeRoleResponse>
    {
        .init(path: "Auth/UserRevokeRole")
    }

    package static var roleAdd: RPC<Etcdserverpb_AuthRoleAddRequest, Etcdserverpb_AuthRoleAddResponse> {
        .init(path: "Auth/RoleAdd")
    }
    package static var roleGet: RPC<Etcdserverpb_AuthRoleGetRequest, Etcdserverpb_AuthRoleGetResponse> {
        .init(path: "Auth/RoleGet", isIdempotent: true)
    }
    package static var roleList: RPC<Etcdserverpb_AuthRoleListRequest, Etcdserverpb_AuthRoleListResponse> {
        .init(path: "Auth/RoleList", isIdempotent: true)
    }
    package static var roleDelete: RPC<Etcdserverpb_AuthRoleDeleteRequest, Etcdserverpb_AuthRoleDeleteResponse> {
        .init(path: "Auth/RoleDelete")
    }
    package static var roleGrantPermission:
        RPC<Etcdserverpb_AuthRoleGrantPermissionRequest, Etcdserverpb_AuthRoleGrantPermissionResponse>
    { .init(path: "Auth/RoleGrantPermission") }
    package static var roleRevokePermission:
        RPC<Etcdserverpb_AuthRoleRevokePermissionRequest, Etcdserverpb_AuthRoleRevokePermissionResponse>
    { .init(path: "Auth/RoleRevokePermission") }
}
