import EtcdMessages
import GRPCTransport
import NIOCore
import ReplicaHost
import SwiftProtobuf

/// Of a call that was over before it began.
private final class DeafInlet: Inlet {
    func receive(_ message: ByteBuffer) {}
}

/// All methods of the API with those who serve them. Confined to the replica's loop.
final class V3Services {
    let core: V3Core
    /// By their paths in gRPC, such as `/etcdserverpb.KV/Range`.
    private(set) var methods: [String: V3Method] = [:]
    /// By what stands behind `/v3/` in the path of a request in JSON.
    private(set) var paths: [String: V3Method] = [:]
    private(set) var figures: [CallFigures] = []
    private let leaders: LeaderWatch

    init(_ core: V3Core) {
        self.core = core
        leaders = LeaderWatch(replica: core.replica, loop: core.loop)
        addStore()
        addLeases()
        addCluster()
        addRecipes()
        addAuth()
    }

    /// Begins a call that has a stream of requests or answers.
    func open(_ open: @escaping (V3Caller, any Outlet) -> any Inlet, _ caller: V3Caller, _ outlet: any Outlet) -> any Inlet {
        if caller.requiresLeader {
            leaders.add(caller) { [weak caller, weak outlet] in
                caller?.ends(.unavailable)
                caller?.leave()
                outlet?.finish(.noLeader)
            }
        }
        guard core.authority.mustWait(for: caller) else { return open(caller, outlet) }
        let late = LateInlet(outlet) { open(caller, outlet) }
        core.authority.wait(for: caller) { if !caller.hasLeft { late.begin() } }
        return late
    }

    private func addStore() {
        let (core, kv) = (core, KVService(core))
        let json = JSONSpelling.self
        add(
            "KV/Range", ["kv/range"], .v3KeysAsUser, json.of(Etcdserverpb_RangeRequest.self, Etcdserverpb_RangeResponse.self),
            .unary(kv.range))
        add(
            "KV/Put", ["kv/put"], .v3KeysAsUser, json.of(Etcdserverpb_PutRequest.self, Etcdserverpb_PutResponse.self),
            .unary(kv.put))
        add(
            "KV/DeleteRange", ["kv/deleterange"], .v3KeysAsUser,
            json.of(Etcdserverpb_DeleteRangeRequest.self, Etcdserverpb_DeleteRangeResponse.self), .unary(kv.deleteRange))
        add(
            "KV/Txn", ["kv/txn"], .v3KeysAsUser, json.of(Etcdserverpb_TxnRequest.self, Etcdserverpb_TxnResponse.self),
            .unary(kv.txn))
        add(
            "KV/Compact", ["kv/compaction"], .rootOf(.v3, .local),
            json.of(Etcdserverpb_CompactionRequest.self, Etcdserverpb_CompactionResponse.self), .unary(kv.compact))
        add(
            "KV/RangeStream", [], .v3KeysAsUser, json.of(Etcdserverpb_RangeRequest.self, Etcdserverpb_RangeStreamResponse.self),
            .stream { RangeStreamCall(core, $0, $1) })
        add(
            "Watch/Watch", ["watch"], .keys(.v3), json.of(Etcdserverpb_WatchRequest.self, Etcdserverpb_WatchResponse.self),
            .stream { WatchCall(core, $0, $1) })
    }

    private func addLeases() {
        let (core, lease) = (core, LeaseService(core))
        add(
            "Lease/LeaseGrant", ["lease/grant"], .v3KeysAsUser,
            .of(Etcdserverpb_LeaseGrantRequest.self, Etcdserverpb_LeaseGrantResponse.self), .unary(lease.grant))
        add(
            "Lease/LeaseRevoke", ["lease/revoke", "kv/lease/revoke"], .v3KeysAsUser, Etcdserverpb_LeaseRevokeResponse.self,
            lease.revoke)
        add(
            "Lease/LeaseTimeToLive", ["lease/timetolive", "kv/lease/timetolive"], .v3KeysAsUser,
            Etcdserverpb_LeaseTimeToLiveResponse.self, lease.timeToLive)
        add(
            "Lease/LeaseLeases", ["lease/leases", "kv/lease/leases"], .v3KeysAsUser, Etcdserverpb_LeaseLeasesResponse.self,
            lease.leases)
        add(
            "Lease/LeaseKeepAlive", ["lease/keepalive"], .v3KeysAsUser,
            .of(Etcdserverpb_LeaseKeepAliveRequest.self, Etcdserverpb_LeaseKeepAliveResponse.self),
            .stream { KeepAliveCall(core, $0, $1) })
    }

    private func addCluster() {
        let (core, cluster, maintenance) = (core, ClusterService(core), MaintenanceService(core))
        add("Cluster/MemberList", ["cluster/member/list"], .clusterInfo(.v3), Etcdserverpb_MemberListResponse.self, cluster.list)
        add("Cluster/MemberAdd", ["cluster/member/add"], .root(.local), Etcdserverpb_MemberAddResponse.self, cluster.add)
        add(
            "Cluster/MemberRemove", ["cluster/member/remove"], .root(.local), Etcdserverpb_MemberRemoveResponse.self,
            cluster.remove)
        add(
            "Cluster/MemberUpdate", ["cluster/member/update"], .root(.local), Etcdserverpb_MemberUpdateResponse.self,
            cluster.update)
        add(
            "Cluster/MemberPromote", ["cluster/member/promote"], .root(.linearizable), Etcdserverpb_MemberPromoteResponse.self,
            cluster.promote)
        add("Maintenance/Status", ["maintenance/status"], .clusterInfo(.v3), Etcdserverpb_StatusResponse.self, maintenance.status)
        add("Maintenance/Alarm", ["maintenance/alarm"], .clusterInfo(.v3), Etcdserverpb_AlarmResponse.self, maintenance.alarm)
        add(
            "Maintenance/Defragment", ["maintenance/defragment"], .root(.local), Etcdserverpb_DefragmentResponse.self,
            maintenance.defragment)
        add("Maintenance/Hash", ["maintenance/hash"], .root(.local), Etcdserverpb_HashResponse.self, maintenance.hash)
        add("Maintenance/HashKV", ["maintenance/hashkv"], .root(.local), Etcdserverpb_HashKVResponse.self, maintenance.hashKV)
        add(
            "Maintenance/MoveLeader", ["maintenance/transfer-leadership"], .root(.local), Etcdserverpb_MoveLeaderResponse.self,
            maintenance.moveLeader)
        add(
            "Maintenance/Downgrade", ["maintenance/downgrade"], .root(.local), Etcdserverpb_DowngradeResponse.self,
            maintenance.downgrade)
        add(
            "Maintenance/Snapshot", ["maintenance/snapshot"], SnapshotCall.accessRule,
            .of(Etcdserverpb_SnapshotRequest.self, Etcdserverpb_SnapshotResponse.self), .stream { SnapshotCall(core, $0, $1) })
    }

    private func addAuth() {
        let (auth, root) = (AuthService(core), AuthService.accessRule)
        add("Auth/AuthEnable", ["auth/enable"], root, Etcdserverpb_AuthEnableResponse.self, auth.enable)
        add("Auth/AuthDisable", ["auth/disable"], root, Etcdserverpb_AuthDisableResponse.self, auth.disable)
        add("Auth/AuthStatus", ["auth/status"], root, Etcdserverpb_AuthStatusResponse.self, auth.status)
        add("Auth/Authenticate", ["auth/authenticate"], .anyone, Etcdserverpb_AuthenticateResponse.self, auth.authenticate)
        add("Auth/UserAdd", ["auth/user/add"], root, Etcdserverpb_AuthUserAddResponse.self, auth.addUser)
        add("Auth/UserGet", ["auth/user/get"], .v3Account, Etcdserverpb_AuthUserGetResponse.self, auth.getUser)
        add("Auth/UserList", ["auth/user/list"], root, Etcdserverpb_AuthUserListResponse.self, auth.listUsers)
        add("Auth/UserDelete", ["auth/user/delete"], root, Etcdserverpb_AuthUserDeleteResponse.self, auth.deleteUser)
        add(
            "Auth/UserChangePassword", ["auth/user/changepw"], root, Etcdserverpb_AuthUserChangePasswordResponse.self,
            auth.changePassword)
        add("Auth/UserGrantRole", ["auth/user/grant"], root, Etcdserverpb_AuthUserGrantRoleResponse.self, auth.grantRole)
        add("Auth/UserRevokeRole", ["auth/user/revoke"], root, Etcdserverpb_AuthUserRevokeRoleResponse.self, auth.revokeRole)
        add("Auth/RoleAdd", ["auth/role/add"], root, Etcdserverpb_AuthRoleAddResponse.self, auth.addRole)
        add("Auth/RoleGet", ["auth/role/get"], .v3Account, Etcdserverpb_AuthRoleGetResponse.self, auth.getRole)
        add("Auth/RoleList", ["auth/role/list"], root, Etcdserverpb_AuthRoleListResponse.self, auth.listRoles)
        add("Auth/RoleDelete", ["auth/role/delete"], root, Etcdserverpb_AuthRoleDeleteResponse.self, auth.deleteRole)
        add(
            "Auth/RoleGrantPermission", ["auth/role/grant"], root, Etcdserverpb_AuthRoleGrantPermissionResponse.self,
            auth.grantRange)
        add(
            "Auth/RoleRevokePermission", ["auth/role/revoke"], root, Etcdserverpb_AuthRoleRevokePermissionResponse.self,
            auth.revokeRange)
    }

    private func addRecipes() {
        let (core, lock, election) = (core, LockService(core), ElectionService(core))
        add("Lock/Lock", ["lock/lock"], .v3KeysAsUser, V3lockpb_LockResponse.self, of: "v3lockpb", lock.lock)
        add("Lock/Unlock", ["lock/unlock"], .v3KeysAsUser, V3lockpb_UnlockResponse.self, of: "v3lockpb", lock.unlock)
        add(
            "Election/Campaign", ["election/campaign"], .v3KeysAsUser, V3electionpb_CampaignResponse.self, of: "v3electionpb",
            election.campaign)
        add(
            "Election/Proclaim", ["election/proclaim"], .v3KeysAsUser, V3electionpb_ProclaimResponse.self, of: "v3electionpb",
            election.proclaim)
        add(
            "Election/Leader", ["election/leader"], .v3KeysAsUser, V3electionpb_LeaderResponse.self, of: "v3electionpb",
            election.leader)
        add(
            "Election/Resign", ["election/resign"], .v3KeysAsUser, V3electionpb_ResignResponse.self, of: "v3electionpb",
            election.resign)
        add(
            "Election/Observe", ["election/observe"], .v3KeysAsUser,
            .of(V3electionpb_LeaderRequest.self, V3electionpb_LeaderResponse.self), .stream { ObserveCall(core, $0, $1) },
            of: "v3electionpb")
        add("Health/Check", [], .anyone, Grpc_Health_V1_HealthCheckResponse.self, of: "grpc.health.v1", HealthService.check)
        add(
            "Health/Watch", [], .anyone, .of(Grpc_Health_V1_HealthCheckRequest.self, Grpc_Health_V1_HealthCheckResponse.self),
            .stream { HealthWatchCall($1) }, of: "grpc.health.v1")
    }

    /// The maintenance methods whose authorisation errors etcd 3.5 does not translate.
    private static let untranslated = Set(["Defragment", "Hash", "HashKV", "Snapshot"].map { "Maintenance/" + $0 })

    /// Registers a method. Its handler runs only for callers that pass `rule`.
    private func add(
        _ name: String, _ paths: [String], _ rule: AccessRule, _ json: JSONSpelling, _ shape: V3Method.Shape,
        of package: String = "etcdserverpb"
    ) {
        let path = "/\(package).\(name)"
        let figures: CallFigures
        var shape = MethodGuard(core: core, rule: rule, usesMaintenanceErrors: Self.untranslated.contains(name)).guarding(shape)
        switch shape {
        case .unary(let serve):
            figures = CallFigures(method: path, isStream: false, isTimed: core.limits.isTimed)
            shape = .unary { [core, authority = core.authority] message, caller, answer in
                caller.begins(figures)
                let counted: UnaryAnswer = { result in
                    if case .failure(let error) = result { caller.ends(error.code) } else { caller.ends(.ok) }
                    answer(result)
                }
                if core.replica.isQuarantined, !Quarantine.allows(path) { return counted(.failure(.corrupt)) }
                if core.cluster.isLearner, !Self.isForLearners(path, message) { return counted(.failure(.notForLearners)) }
                guard authority.mustWait(for: caller) else {
                    return core.mayRefuse ? Self.serve(message, caller, authority, serve, counted) : serve(message, caller, counted)
                }
                authority.wait(for: caller) { serve(message, caller, counted) }
            }
        case .stream(let open):
            figures = CallFigures(method: path, isStream: true, isTimed: false)
            shape = .stream { [core] caller, outlet in
                caller.begins(figures)
                if core.replica.isQuarantined {
                    let refused = NIOLoopBound(outlet, eventLoop: core.loop)
                    core.loop.execute { refused.value.finish(.corrupt) }
                    return DeafInlet()
                }
                // A backup is welcome from where it disturbs nobody.
                guard core.cluster.isLearner, path != "/etcdserverpb.Maintenance/Snapshot", !path.hasPrefix("/grpc.health") else { return open(caller, outlet) }
                // Whoever opens the call is not ready to hear of its end yet.
                let refused = NIOLoopBound(outlet, eventLoop: core.loop)
                core.loop.execute { refused.value.finish(.notForLearners) }
                return DeafInlet()
            }
        }
        self.figures.append(figures)
        let kind: ((ByteBuffer) -> AnswerKind)? =
            switch path {
            case "/etcdserverpb.KV/Range": KVRequests.answerKind
            case "/etcdserverpb.KV/Txn": { _ in .agreed }
            default: nil
            }
        let method = V3Method(name: path, paths: paths, shape: shape, json: json, kind: kind)
        methods[method.name] = method
        for path in paths { self.paths[path] = method }
    }

    /// What etcd lets a member without a vote answer: how it is, who else there is, and what it has itself. Clients take another member for the rest.
    private static func isForLearners(_ path: String, _ message: ByteBuffer) -> Bool {
        switch path {
        case "/etcdserverpb.Maintenance/Status", "/etcdserverpb.Cluster/MemberList", "/grpc.health.v1.Health/Check": true
        case "/etcdserverpb.KV/Range": (try? KVRequests.range(message))?.isSerializable ?? false
        default: false
        }
    }

    /// A right that was just given, or an alarm that was just cleared, may be known to the member that did it, and not yet here. So whoever is refused
    /// at the door is looked at once more when this member has caught up.
    private static func serve(
        _ message: ByteBuffer, _ caller: V3Caller, _ authority: V3Authority, _ serve: @escaping (ByteBuffer, V3Caller, @escaping UnaryAnswer) -> Void,
        _ answer: @escaping UnaryAnswer
    ) {
        var (isAtDoor, isRefused) = (true, false)
        serve(message, caller) { result in
            if isAtDoor, case .failure(let error) = result, error.mayBeOld { isRefused = true } else { answer(result) }
        }
        isAtDoor = false
        if isRefused { authority.wait(for: caller) { serve(message, caller, answer) } }
    }

    /// One whose request is a message of the library.
    func add<Request: SwiftProtobuf.Message, Answer: SwiftProtobuf.Message>(
        _ name: String, _ paths: [String], _ rule: AccessRule, _ answer: Answer.Type, of package: String = "etcdserverpb",
        _ serve: @escaping (Request, V3Caller, @escaping UnaryAnswer) -> Void
    ) {
        add(
            name, paths, rule, .of(Request.self, answer),
            .unary { message, caller, answer in
                do throws(V3Error) {
                    serve(try Request(decoding: message), caller, answer)
                } catch {
                    answer(.failure(error))
                }
            }, of: package)
    }
}
