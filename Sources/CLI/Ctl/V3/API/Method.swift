import EtcdProto
import SwiftProtobuf

/// The namespace of the v3 client, which uses etcd's JSON gateway.
enum V3 {}

extension V3 {
    /// A v3 API method: its gateway path and the types of its messages.
    struct Method<Request: SwiftProtobuf.Message, Response: SwiftProtobuf.Message>: Sendable {
        /// The path after `/v3/`.
        let path: String
        /// True if the request is safe to retry.
        var isIdempotent = false
        /// True if each response is wrapped in a stream frame, even if there is only one.
        var isStreamed = false
    }
}

extension V3.Method {
    static var range: V3.Method<Etcdserverpb_RangeRequest, Etcdserverpb_RangeResponse> {
        .init(path: "kv/range", isIdempotent: true)
    }
    static var put: V3.Method<Etcdserverpb_PutRequest, Etcdserverpb_PutResponse> { .init(path: "kv/put") }
    static var deleteRange: V3.Method<Etcdserverpb_DeleteRangeRequest, Etcdserverpb_DeleteRangeResponse> {
        .init(path: "kv/deleterange")
    }
    static var transaction: V3.Method<Etcdserverpb_TxnRequest, Etcdserverpb_TxnResponse> { .init(path: "kv/txn") }
    static var compact: V3.Method<Etcdserverpb_CompactionRequest, Etcdserverpb_CompactionResponse> {
        .init(path: "kv/compaction")
    }
    static var watch: V3.Method<Etcdserverpb_WatchRequest, Etcdserverpb_WatchResponse> { .init(path: "watch", isStreamed: true) }

    static var leaseGrant: V3.Method<Etcdserverpb_LeaseGrantRequest, Etcdserverpb_LeaseGrantResponse> {
        .init(path: "lease/grant")
    }
    static var leaseRevoke: V3.Method<Etcdserverpb_LeaseRevokeRequest, Etcdserverpb_LeaseRevokeResponse> {
        .init(path: "lease/revoke")
    }
    static var leaseKeepAlive: V3.Method<Etcdserverpb_LeaseKeepAliveRequest, Etcdserverpb_LeaseKeepAliveResponse> {
        .init(path: "lease/keepalive", isIdempotent: true, isStreamed: true)
    }
    static var leaseTimeToLive: V3.Method<Etcdserverpb_LeaseTimeToLiveRequest, Etcdserverpb_LeaseTimeToLiveResponse> {
        .init(path: "lease/timetolive", isIdempotent: true)
    }
    static var leases: V3.Method<Etcdserverpb_LeaseLeasesRequest, Etcdserverpb_LeaseLeasesResponse> {
        .init(path: "lease/leases", isIdempotent: true)
    }

    static var memberAdd: V3.Method<Etcdserverpb_MemberAddRequest, Etcdserverpb_MemberAddResponse> {
        .init(path: "cluster/member/add")
    }
    static var memberList: V3.Method<Etcdserverpb_MemberListRequest, Etcdserverpb_MemberListResponse> {
        .init(path: "cluster/member/list", isIdempotent: true)
    }
    static var memberRemove: V3.Method<Etcdserverpb_MemberRemoveRequest, Etcdserverpb_MemberRemoveResponse> {
        .init(path: "cluster/member/remove")
    }
    static var memberUpdate: V3.Method<Etcdserverpb_MemberUpdateRequest, Etcdserverpb_MemberUpdateResponse> {
        .init(path: "cluster/member/update")
    }
    static var memberPromote: V3.Method<Etcdserverpb_MemberPromoteRequest, Etcdserverpb_MemberPromoteResponse> {
        .init(path: "cluster/member/promote")
    }

    static var alarm: V3.Method<Etcdserverpb_AlarmRequest, Etcdserverpb_AlarmResponse> { .init(path: "maintenance/alarm") }
    static var status: V3.Method<Etcdserverpb_StatusRequest, Etcdserverpb_StatusResponse> {
        .init(path: "maintenance/status", isIdempotent: true)
    }
    static var defragment: V3.Method<Etcdserverpb_DefragmentRequest, Etcdserverpb_DefragmentResponse> {
        .init(path: "maintenance/defragment")
    }
    static var hashKV: V3.Method<Etcdserverpb_HashKVRequest, Etcdserverpb_HashKVResponse> {
        .init(path: "maintenance/hashkv", isIdempotent: true)
    }
    static var snapshot: V3.Method<Etcdserverpb_SnapshotRequest, Etcdserverpb_SnapshotResponse> {
        .init(path: "maintenance/snapshot", isStreamed: true)
    }
    static var downgrade: V3.Method<Etcdserverpb_DowngradeRequest, Etcdserverpb_DowngradeResponse> {
        .init(path: "maintenance/downgrade")
    }
    static var moveLeader: V3.Method<Etcdserverpb_MoveLeaderRequest, Etcdserverpb_MoveLeaderResponse> {
        .init(path: "maintenance/transfer-leadership")
    }

    static var authenticate: V3.Method<Etcdserverpb_AuthenticateRequest, Etcdserverpb_AuthenticateResponse> {
        .init(path: "auth/authenticate", isIdempotent: true)
    }
    static var authStatus: V3.Method<Etcdserverpb_AuthStatusRequest, Etcdserverpb_AuthStatusResponse> {
        .init(path: "auth/status", isIdempotent: true)
    }
    static var authEnable: V3.Method<Etcdserverpb_AuthEnableRequest, Etcdserverpb_AuthEnableResponse> {
        .init(path: "auth/enable")
    }
    static var authDisable: V3.Method<Etcdserverpb_AuthDisableRequest, Etcdserverpb_AuthDisableResponse> {
        .init(path: "auth/disable")
    }

    static var userAdd: V3.Method<Etcdserverpb_AuthUserAddRequest, Etcdserverpb_AuthUserAddResponse> {
        .init(path: "auth/user/add")
    }
    static var userGet: V3.Method<Etcdserverpb_AuthUserGetRequest, Etcdserverpb_AuthUserGetResponse> {
        .init(path: "auth/user/get", isIdempotent: true)
    }
    static var userList: V3.Method<Etcdserverpb_AuthUserListRequest, Etcdserverpb_AuthUserListResponse> {
        .init(path: "auth/user/list", isIdempotent: true)
    }
    static var userDelete: V3.Method<Etcdserverpb_AuthUserDeleteRequest, Etcdserverpb_AuthUserDeleteResponse> {
        .init(path: "auth/user/delete")
    }
    static var userChangePassword:
        V3.Method<Etcdserverpb_AuthUserChangePasswordRequest, Etcdserverpb_AuthUserChangePasswordResponse>
    { .init(path: "auth/user/changepw") }
    static var userGrantRole: V3.Method<Etcdserverpb_AuthUserGrantRoleRequest, Etcdserverpb_AuthUserGrantRoleResponse> {
        .init(path: "auth/user/grant")
    }
    static var userRevokeRole: V3.Method<Etcdserverpb_AuthUserRevokeRoleRequest, Etcdserverpb_AuthUserRevokeRoleResponse> {
        .init(path: "auth/user/revoke")
    }

    static var roleAdd: V3.Method<Etcdserverpb_AuthRoleAddRequest, Etcdserverpb_AuthRoleAddResponse> {
        .init(path: "auth/role/add")
    }
    static var roleGet: V3.Method<Etcdserverpb_AuthRoleGetRequest, Etcdserverpb_AuthRoleGetResponse> {
        .init(path: "auth/role/get", isIdempotent: true)
    }
    static var roleList: V3.Method<Etcdserverpb_AuthRoleListRequest, Etcdserverpb_AuthRoleListResponse> {
        .init(path: "auth/role/list", isIdempotent: true)
    }
    static var roleDelete: V3.Method<Etcdserverpb_AuthRoleDeleteRequest, Etcdserverpb_AuthRoleDeleteResponse> {
        .init(path: "auth/role/delete")
    }
    static var roleGrantPermission:
        V3.Method<Etcdserverpb_AuthRoleGrantPermissionRequest, Etcdserverpb_AuthRoleGrantPermissionResponse>
    { .init(path: "auth/role/grant") }
    static var roleRevokePermission:
        V3.Method<Etcdserverpb_AuthRoleRevokePermissionRequest, Etcdserverpb_AuthRoleRevokePermissionResponse>
    { .init(path: "auth/role/revoke") }
}
