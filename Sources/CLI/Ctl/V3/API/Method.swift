import EtcdProto
import SwiftProtobuf

/// The namespace of the v3 client.
package enum V3 {}

extension V3 {
    /// A v3 API method: its gRPC path and the types of its messages.
    package struct Method<Request: SwiftProtobuf.Message, Response: SwiftProtobuf.Message>: Sendable {
        /// The path after `/etcdserverpb.`.
        let path: String
        /// True if the request is safe to retry.
        var isIdempotent = false
        /// A watch keeps its request stream open, and fails on a member without a leader instead of staying silent.
        var isWatch = false
    }
}

extension V3.Method {
    package static var range: V3.Method<Etcdserverpb_RangeRequest, Etcdserverpb_RangeResponse> {
        .init(path: "KV/Range", isIdempotent: true)
    }
    static var put: V3.Method<Etcdserverpb_PutRequest, Etcdserverpb_PutResponse> { .init(path: "KV/Put") }
    static var deleteRange: V3.Method<Etcdserverpb_DeleteRangeRequest, Etcdserverpb_DeleteRangeResponse> {
        .init(path: "KV/DeleteRange")
    }
    package static var transaction: V3.Method<Etcdserverpb_TxnRequest, Etcdserverpb_TxnResponse> { .init(path: "KV/Txn") }
    static var compact: V3.Method<Etcdserverpb_CompactionRequest, Etcdserverpb_CompactionResponse> {
        .init(path: "KV/Compact")
    }
    static var watch: V3.Method<Etcdserverpb_WatchRequest, Etcdserverpb_WatchResponse> {
        .init(path: "Watch/Watch", isWatch: true)
    }

    static var leaseGrant: V3.Method<Etcdserverpb_LeaseGrantRequest, Etcdserverpb_LeaseGrantResponse> {
        .init(path: "Lease/LeaseGrant")
    }
    static var leaseRevoke: V3.Method<Etcdserverpb_LeaseRevokeRequest, Etcdserverpb_LeaseRevokeResponse> {
        .init(path: "Lease/LeaseRevoke")
    }
    static var leaseKeepAlive: V3.Method<Etcdserverpb_LeaseKeepAliveRequest, Etcdserverpb_LeaseKeepAliveResponse> {
        .init(path: "Lease/LeaseKeepAlive", isIdempotent: true)
    }
    package static var leaseTimeToLive: V3.Method<Etcdserverpb_LeaseTimeToLiveRequest, Etcdserverpb_LeaseTimeToLiveResponse> {
        .init(path: "Lease/LeaseTimeToLive", isIdempotent: true)
    }
    static var leases: V3.Method<Etcdserverpb_LeaseLeasesRequest, Etcdserverpb_LeaseLeasesResponse> {
        .init(path: "Lease/LeaseLeases", isIdempotent: true)
    }

    static var memberAdd: V3.Method<Etcdserverpb_MemberAddRequest, Etcdserverpb_MemberAddResponse> {
        .init(path: "Cluster/MemberAdd")
    }
    static var memberList: V3.Method<Etcdserverpb_MemberListRequest, Etcdserverpb_MemberListResponse> {
        .init(path: "Cluster/MemberList", isIdempotent: true)
    }
    static var memberRemove: V3.Method<Etcdserverpb_MemberRemoveRequest, Etcdserverpb_MemberRemoveResponse> {
        .init(path: "Cluster/MemberRemove")
    }
    static var memberUpdate: V3.Method<Etcdserverpb_MemberUpdateRequest, Etcdserverpb_MemberUpdateResponse> {
        .init(path: "Cluster/MemberUpdate")
    }
    static var memberPromote: V3.Method<Etcdserverpb_MemberPromoteRequest, Etcdserverpb_MemberPromoteResponse> {
        .init(path: "Cluster/MemberPromote")
    }

    static var alarm: V3.Method<Etcdserverpb_AlarmRequest, Etcdserverpb_AlarmResponse> { .init(path: "Maintenance/Alarm") }
    static var status: V3.Method<Etcdserverpb_StatusRequest, Etcdserverpb_StatusResponse> {
        .init(path: "Maintenance/Status", isIdempotent: true)
    }
    static var defragment: V3.Method<Etcdserverpb_DefragmentRequest, Etcdserverpb_DefragmentResponse> {
        .init(path: "Maintenance/Defragment")
    }
    static var hashKV: V3.Method<Etcdserverpb_HashKVRequest, Etcdserverpb_HashKVResponse> {
        .init(path: "Maintenance/HashKV", isIdempotent: true)
    }
    static var snapshot: V3.Method<Etcdserverpb_SnapshotRequest, Etcdserverpb_SnapshotResponse> {
        .init(path: "Maintenance/Snapshot")
    }
    static var downgrade: V3.Method<Etcdserverpb_DowngradeRequest, Etcdserverpb_DowngradeResponse> {
        .init(path: "Maintenance/Downgrade")
    }
    static var moveLeader: V3.Method<Etcdserverpb_MoveLeaderRequest, Etcdserverpb_MoveLeaderResponse> {
        .init(path: "Maintenance/MoveLeader")
    }

    static var authenticate: V3.Method<Etcdserverpb_AuthenticateRequest, Etcdserverpb_AuthenticateResponse> {
        .init(path: "Auth/Authenticate", isIdempotent: true)
    }
    static var authStatus: V3.Method<Etcdserverpb_AuthStatusRequest, Etcdserverpb_AuthStatusResponse> {
        .init(path: "Auth/AuthStatus", isIdempotent: true)
    }
    static var authEnable: V3.Method<Etcdserverpb_AuthEnableRequest, Etcdserverpb_AuthEnableResponse> {
        .init(path: "Auth/AuthEnable")
    }
    static var authDisable: V3.Method<Etcdserverpb_AuthDisableRequest, Etcdserverpb_AuthDisableResponse> {
        .init(path: "Auth/AuthDisable")
    }

    static var userAdd: V3.Method<Etcdserverpb_AuthUserAddRequest, Etcdserverpb_AuthUserAddResponse> {
        .init(path: "Auth/UserAdd")
    }
    static var userGet: V3.Method<Etcdserverpb_AuthUserGetRequest, Etcdserverpb_AuthUserGetResponse> {
        .init(path: "Auth/UserGet", isIdempotent: true)
    }
    static var userList: V3.Method<Etcdserverpb_AuthUserListRequest, Etcdserverpb_AuthUserListResponse> {
        .init(path: "Auth/UserList", isIdempotent: true)
    }
    static var userDelete: V3.Method<Etcdserverpb_AuthUserDeleteRequest, Etcdserverpb_AuthUserDeleteResponse> {
        .init(path: "Auth/UserDelete")
    }
    static var userChangePassword:
        V3.Method<Etcdserverpb_AuthUserChangePasswordRequest, Etcdserverpb_AuthUserChangePasswordResponse>
    { .init(path: "Auth/UserChangePassword") }
    static var userGrantRole: V3.Method<Etcdserverpb_AuthUserGrantRoleRequest, Etcdserverpb_AuthUserGrantRoleResponse> {
        .init(path: "Auth/UserGrantRole")
    }
    static var userRevokeRole: V3.Method<Etcdserverpb_AuthUserRevokeRoleRequest, Etcdserverpb_AuthUserRevokeRoleResponse> {
        .init(path: "Auth/UserRevokeRole")
    }

    static var roleAdd: V3.Method<Etcdserverpb_AuthRoleAddRequest, Etcdserverpb_AuthRoleAddResponse> {
        .init(path: "Auth/RoleAdd")
    }
    static var roleGet: V3.Method<Etcdserverpb_AuthRoleGetRequest, Etcdserverpb_AuthRoleGetResponse> {
        .init(path: "Auth/RoleGet", isIdempotent: true)
    }
    static var roleList: V3.Method<Etcdserverpb_AuthRoleListRequest, Etcdserverpb_AuthRoleListResponse> {
        .init(path: "Auth/RoleList", isIdempotent: true)
    }
    static var roleDelete: V3.Method<Etcdserverpb_AuthRoleDeleteRequest, Etcdserverpb_AuthRoleDeleteResponse> {
        .init(path: "Auth/RoleDelete")
    }
    static var roleGrantPermission:
        V3.Method<Etcdserverpb_AuthRoleGrantPermissionRequest, Etcdserverpb_AuthRoleGrantPermissionResponse>
    { .init(path: "Auth/RoleGrantPermission") }
    static var roleRevokePermission:
        V3.Method<Etcdserverpb_AuthRoleRevokePermissionRequest, Etcdserverpb_AuthRoleRevokePermissionResponse>
    { .init(path: "Auth/RoleRevokePermission") }
}
