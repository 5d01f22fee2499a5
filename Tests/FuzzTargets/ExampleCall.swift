import EtcdProto
import SwiftProtobuf

/// A method of the v3 API with a valid request for the store of `FuzzedPort.client`.
///
/// Inputs select a call by its position in `all`, so new ones go at the end.
struct ExampleCall: Sendable {
    let method: String
    /// Below `/v3/`; nil if the method has no JSON form.
    let path: String?
    let json: String
    private let type: any (SwiftProtobuf.Message & Sendable).Type

    private init(
        _ method: String, _ path: String?, _ type: any (SwiftProtobuf.Message & Sendable).Type, _ json: String = "{}"
    ) {
        self.method = method.contains(".") ? "/" + method : "/etcdserverpb." + method
        self.path = path
        self.type = type
        self.json = json
    }

    func protobuf() throws -> [UInt8] { try type.init(jsonString: json).serializedBytes() }

    static let all: [ExampleCall] = [
        .init(
            "KV/Range", "kv/range", Etcdserverpb_RangeRequest.self,
            #"{"key":"YQ==","range_end":"AA==","limit":2,"revision":4,"sort_order":2,"sort_target":1,"min_mod_revision":1}"#
        ),
        .init(
            "KV/Put", "kv/put", Etcdserverpb_PutRequest.self,
            #"{"key":"YQ==","value":"dg==","lease":"7","prev_kv":true}"#),
        .init(
            "KV/DeleteRange", "kv/deleterange", Etcdserverpb_DeleteRangeRequest.self,
            #"{"key":"YQ==","range_end":"Yw=="}"#),
        .init(
            "KV/Txn", "kv/txn", Etcdserverpb_TxnRequest.self,
            #"{"compare":[{"key":"YQ==","target":2,"result":1,"mod_revision":1},{"key":"Yg==","target":"VALUE","value":"dg=="}],"#
                + #""success":[{"request_put":{"key":"YQ==","ignore_value":true}},{"request_range":{"key":"YQ=="}}],"#
                + #""failure":[{"request_txn":{"success":[{"request_delete_range":{"key":"Yg==","prev_kv":true}}]}}]}"#),
        .init("KV/Compact", "kv/compaction", Etcdserverpb_CompactionRequest.self, #"{"revision":3,"physical":true}"#),
        .init("KV/RangeStream", nil, Etcdserverpb_RangeRequest.self, #"{"key":"YQ==","range_end":"AA==","limit":2}"#),
        .init(
            "Watch/Watch", "watch", Etcdserverpb_WatchRequest.self,
            #"{"create_request":{"key":"YQ==","range_end":"AA==","start_revision":2,"filters":[1],"prev_kv":true,"watch_id":3,"#
                + #""fragment":true,"progress_notify":true}}"#),
        .init("Lease/LeaseGrant", "lease/grant", Etcdserverpb_LeaseGrantRequest.self, #"{"TTL":60,"ID":8}"#),
        .init("Lease/LeaseRevoke", "lease/revoke", Etcdserverpb_LeaseRevokeRequest.self, #"{"ID":7}"#),
        .init(
            "Lease/LeaseTimeToLive", "lease/timetolive", Etcdserverpb_LeaseTimeToLiveRequest.self,
            #"{"ID":7,"keys":true}"#),
        .init("Lease/LeaseLeases", "lease/leases", Etcdserverpb_LeaseLeasesRequest.self),
        .init("Lease/LeaseKeepAlive", "lease/keepalive", Etcdserverpb_LeaseKeepAliveRequest.self, #"{"ID":7}"#),
        .init(
            "Cluster/MemberList", "cluster/member/list", Etcdserverpb_MemberListRequest.self, #"{"linearizable":true}"#),
        .init(
            "Cluster/MemberAdd", "cluster/member/add", Etcdserverpb_MemberAddRequest.self,
            #"{"peerURLs":["http://[::1]:2380"],"isLearner":true}"#),
        .init("Cluster/MemberRemove", "cluster/member/remove", Etcdserverpb_MemberRemoveRequest.self, #"{"ID":7919}"#),
        .init(
            "Cluster/MemberUpdate", "cluster/member/update", Etcdserverpb_MemberUpdateRequest.self,
            #"{"ID":7919,"peerURLs":["https://b:1"]}"#),
        .init(
            "Cluster/MemberPromote", "cluster/member/promote", Etcdserverpb_MemberPromoteRequest.self, #"{"ID":7919}"#),
        .init("Maintenance/Status", "maintenance/status", Etcdserverpb_StatusRequest.self),
        .init(
            "Maintenance/Alarm", "maintenance/alarm", Etcdserverpb_AlarmRequest.self,
            #"{"action":2,"memberID":1,"alarm":1}"#),
        .init("Maintenance/Defragment", "maintenance/defragment", Etcdserverpb_DefragmentRequest.self),
        .init("Maintenance/Hash", "maintenance/hash", Etcdserverpb_HashRequest.self),
        .init("Maintenance/HashKV", "maintenance/hashkv", Etcdserverpb_HashKVRequest.self, #"{"revision":2}"#),
        .init(
            "Maintenance/MoveLeader", "maintenance/transfer-leadership", Etcdserverpb_MoveLeaderRequest.self,
            #"{"targetID":1}"#),
        .init(
            "Maintenance/Downgrade", "maintenance/downgrade", Etcdserverpb_DowngradeRequest.self, #"{"version":"3.4"}"#),
        .init("Maintenance/Snapshot", "maintenance/snapshot", Etcdserverpb_SnapshotRequest.self),
        .init("v3lockpb.Lock/Lock", "lock/lock", V3lockpb_LockRequest.self, #"{"name":"bA==","lease":7}"#),
        .init("v3lockpb.Lock/Unlock", "lock/unlock", V3lockpb_UnlockRequest.self, #"{"key":"bC83"}"#),
        .init(
            "v3electionpb.Election/Campaign", "election/campaign", V3electionpb_CampaignRequest.self,
            #"{"name":"ZQ==","lease":7,"value":"dg=="}"#),
        .init(
            "v3electionpb.Election/Proclaim", "election/proclaim", V3electionpb_ProclaimRequest.self,
            #"{"leader":{"name":"ZQ==","key":"ZS83","rev":6,"lease":7},"value":"dw=="}"#),
        .init("v3electionpb.Election/Leader", "election/leader", V3electionpb_LeaderRequest.self, #"{"name":"ZQ=="}"#),
        .init(
            "v3electionpb.Election/Observe", "election/observe", V3electionpb_LeaderRequest.self, #"{"name":"ZQ=="}"#),
        .init(
            "v3electionpb.Election/Resign", "election/resign", V3electionpb_ResignRequest.self,
            #"{"leader":{"name":"ZQ==","key":"ZS83","rev":6,"lease":7}}"#),
        .init("grpc.health.v1.Health/Check", nil, Grpc_Health_V1_HealthCheckRequest.self),
        .init("grpc.health.v1.Health/Watch", nil, Grpc_Health_V1_HealthCheckRequest.self),
        .init(
            "Auth/UserAdd", "auth/user/add", Etcdserverpb_AuthUserAddRequest.self,
            #"{"name":"root","options":{"no_password":true}}"#),
        .init("Auth/RoleAdd", "auth/role/add", Etcdserverpb_AuthRoleAddRequest.self, #"{"name":"root"}"#),
        .init(
            "Auth/UserGrantRole", "auth/user/grant", Etcdserverpb_AuthUserGrantRoleRequest.self,
            #"{"user":"root","role":"root"}"#),
        .init("Auth/AuthEnable", "auth/enable", Etcdserverpb_AuthEnableRequest.self),
        .init("Auth/AuthStatus", "auth/status", Etcdserverpb_AuthStatusRequest.self),
        .init("Auth/AuthDisable", "auth/disable", Etcdserverpb_AuthDisableRequest.self),
        .init(
            "Auth/Authenticate", "auth/authenticate", Etcdserverpb_AuthenticateRequest.self,
            #"{"name":"root","password":"p"}"#),
        .init("Auth/UserGet", "auth/user/get", Etcdserverpb_AuthUserGetRequest.self, #"{"name":"root"}"#),
        .init("Auth/UserList", "auth/user/list", Etcdserverpb_AuthUserListRequest.self),
        .init("Auth/UserDelete", "auth/user/delete", Etcdserverpb_AuthUserDeleteRequest.self, #"{"name":"root"}"#),
        .init(
            "Auth/UserChangePassword", "auth/user/changepw", Etcdserverpb_AuthUserChangePasswordRequest.self,
            #"{"name":"u"}"#),
        .init(
            "Auth/UserRevokeRole", "auth/user/revoke", Etcdserverpb_AuthUserRevokeRoleRequest.self,
            #"{"name":"root","role":"root"}"#),
        .init("Auth/RoleGet", "auth/role/get", Etcdserverpb_AuthRoleGetRequest.self, #"{"role":"root"}"#),
        .init("Auth/RoleList", "auth/role/list", Etcdserverpb_AuthRoleListRequest.self),
        .init("Auth/RoleDelete", "auth/role/delete", Etcdserverpb_AuthRoleDeleteRequest.self, #"{"role":"root"}"#),
        .init(
            "Auth/RoleGrantPermission", "auth/role/grant", Etcdserverpb_AuthRoleGrantPermissionRequest.self,
            #"{"name":"root","perm":{"permType":2,"key":"YQ==","range_end":"Yw=="}}"#),
        .init(
            "Auth/RoleRevokePermission", "auth/role/revoke", Etcdserverpb_AuthRoleRevokePermissionRequest.self,
            #"{"role":"root","key":"YQ==","range_end":"Yw=="}"#),
    ]

    /// Sequences of positions in `all`: each call preceded by the calls that create what it refers to. The first call
    /// of each succeeds.
    static var sequences: [[Int]] {
        func positions(_ paths: String...) -> [Int] { paths.compactMap { path in all.firstIndex { $0.path == path } } }
        return all.indices.map { position in
            let method = all[position].method
            let before: [Int] =
                if method.contains(".Auth/") {
                    positions("auth/role/add", "auth/user/add", "auth/user/grant")
                } else if method.contains(".Cluster/") {
                    positions("cluster/member/add")
                } else if method.contains(".Election/") {
                    positions("election/campaign")
                } else if method.hasSuffix("/Txn") || method.hasSuffix("/Range") {
                    []
                } else {
                    positions("kv/put")
                }
            return before + [position]
        }
    }
}
