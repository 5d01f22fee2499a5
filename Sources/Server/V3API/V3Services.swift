import APICommon
import EtcdProto
import NIOCore
import ReplicaCore
import SwiftProtobuf

/// Discards the requests of a call that was rejected when it opened.
private final class RejectedStream: RequestStream {
    /// Finishes in a later tick: the transport cannot end a call while opening it.
    init(_ responseStream: any ResponseStream, _ error: V3Error, on loop: any EventLoop) {
        loop.assumeIsolated().execute { responseStream.finish(error) }
    }

    func receive(_ message: ByteBuffer) {}
}

/// Counts the requests of a call.
private final class CountingStream: RequestStream {
    private let handler: any RequestStream
    private let caller: Caller

    init(_ handler: any RequestStream, _ caller: Caller) {
        self.handler = handler
        self.caller = caller
    }

    func receive(_ message: ByteBuffer) {
        caller.recordReceived(message)
        handler.receive(message)
    }

    func inputEnded() { handler.inputEnded() }
    func responsesBecameWritable() { handler.responsesBecameWritable() }
}

/// The table of all v3 methods and their handlers. Confined to the event loop.
package final class V3Services {
    package let context: ServiceContext
    /// Keyed by gRPC path, such as `/etcdserverpb.KV/Range`.
    private(set) var methods: [String: V3Method] = [:]
    /// Keyed by the gateway path after `/v3/`.
    private(set) var paths: [String: V3Method] = [:]
    package private(set) var metrics: [CallMetrics] = []
    private let leaderMonitor: RequireLeaderMonitor

    package init(_ context: ServiceContext) {
        self.context = context
        leaderMonitor = RequireLeaderMonitor(replica: context.replica, loop: context.loop)
        addKVAndWatch()
        addLeases()
        addCluster()
        addConcurrency()
        addAuth()
    }

    /// Opens a streaming call.
    func open(
        _ open: @escaping V3Method.Open, _ caller: Caller, _ responseStream: any ResponseStream
    ) -> any RequestStream {
        if caller.requiresLeader {
            leaderMonitor.add(caller) { [weak caller, weak responseStream] in
                if let caller { responseStream?.abort(.noLeader, caller) }
            }
        }
        let authorizer = context.authorizer
        let needsVerification = authorizer.needsVerification(caller)
        guard needsVerification || authorizer.needsCatchUp(for: caller) else { return open(caller, responseStream) }
        let buffered = BufferedRequestStream(caller, responseStream) { open(caller, responseStream) }
        func catchUpAndBegin() {
            guard authorizer.needsCatchUp(for: caller) else { return buffered.begin() }
            authorizer.catchUp(for: caller, else: responseStream.finish) { if !caller.isCancelled { buffered.begin() } }
        }
        if needsVerification {
            authorizer.verifyToken(of: caller, catchUpAndBegin)
        } else {
            catchUpAndBegin()
        }
        return buffered
    }

    private func addKVAndWatch() {
        let kv = KVService(context)
        let context = context
        add(
            "KV/Range", ["kv/range"], .v3KeysAsUser,
            .of(Etcdserverpb_RangeRequest.self, Etcdserverpb_RangeResponse.self),
            .throwing(kv.range))
        add(
            "KV/Put", ["kv/put"], .v3KeysAsUser, .of(Etcdserverpb_PutRequest.self, Etcdserverpb_PutResponse.self),
            .throwing(kv.put))
        add(
            "KV/DeleteRange", ["kv/deleterange"], .v3KeysAsUser,
            .of(Etcdserverpb_DeleteRangeRequest.self, Etcdserverpb_DeleteRangeResponse.self), .throwing(kv.deleteRange))
        add(
            "KV/Txn", ["kv/txn"], .v3KeysAsUser, .of(Etcdserverpb_TxnRequest.self, Etcdserverpb_TxnResponse.self),
            .unary(kv.txn))
        add(
            "KV/Compact", ["kv/compaction"], .compaction,
            .of(Etcdserverpb_CompactionRequest.self, Etcdserverpb_CompactionResponse.self), .throwing(kv.compact))
        add(
            "KV/RangeStream", [], .v3KeysAsUser,
            .of(Etcdserverpb_RangeRequest.self, Etcdserverpb_RangeStreamResponse.self),
            .stream { RangeStreamCall(context, $0, $1) })
        add(
            "Watch/Watch", ["watch"], .keys(.v3), .of(Etcdserverpb_WatchRequest.self, Etcdserverpb_WatchResponse.self),
            .stream { WatchCall(context, $0, $1) })
    }

    private func addLeases() {
        let lease = LeaseService(context)
        let context = context
        add(
            "Lease/LeaseGrant", ["lease/grant"], .v3KeysAsUser,
            .of(Etcdserverpb_LeaseGrantRequest.self, Etcdserverpb_LeaseGrantResponse.self), .throwing(lease.grant))
        add(
            "Lease/LeaseRevoke", ["lease/revoke", "kv/lease/revoke"], .v3KeysAsUser,
            Etcdserverpb_LeaseRevokeResponse.self,
            lease.revoke)
        add(
            "Lease/LeaseTimeToLive", ["lease/timetolive", "kv/lease/timetolive"], .v3KeysAsUser,
            Etcdserverpb_LeaseTimeToLiveResponse.self, lease.timeToLive)
        add(
            "Lease/LeaseLeases", ["lease/leases", "kv/lease/leases"], .v3KeysAsUser,
            Etcdserverpb_LeaseLeasesResponse.self,
            lease.leases)
        add(
            "Lease/LeaseKeepAlive", ["lease/keepalive"], .leaseRenewal,
            .of(Etcdserverpb_LeaseKeepAliveRequest.self, Etcdserverpb_LeaseKeepAliveResponse.self),
            .stream { KeepAliveCall(context, $0, $1) })
    }

    private func addCluster() {
        let cluster = ClusterService(context)
        let maintenance = MaintenanceService(context)
        let context = context
        add(
            "Cluster/MemberList", ["cluster/member/list"], .clusterInfo(.v3), Etcdserverpb_MemberListResponse.self,
            cluster.list)
        add(
            "Cluster/MemberAdd", ["cluster/member/add"], .root(.local), Etcdserverpb_MemberAddResponse.self, cluster.add
        )
        add(
            "Cluster/MemberRemove", ["cluster/member/remove"], .root(.local), Etcdserverpb_MemberRemoveResponse.self,
            cluster.remove)
        add(
            "Cluster/MemberUpdate", ["cluster/member/update"], .root(.local), Etcdserverpb_MemberUpdateResponse.self,
            cluster.update)
        add(
            "Cluster/MemberPromote", ["cluster/member/promote"], .root(.linearizable),
            Etcdserverpb_MemberPromoteResponse.self,
            cluster.promote)
        add(
            "Maintenance/Status", ["maintenance/status"], .clusterInfo(.v3), Etcdserverpb_StatusResponse.self,
            maintenance.status)
        add(
            "Maintenance/Alarm", ["maintenance/alarm"], .clusterInfo(.v3), Etcdserverpb_AlarmResponse.self,
            maintenance.alarm)
        add(
            "Maintenance/Defragment", ["maintenance/defragment"], .root(.local), Etcdserverpb_DefragmentResponse.self,
            maintenance.defragment)
        add("Maintenance/Hash", ["maintenance/hash"], .root(.local), Etcdserverpb_HashResponse.self, maintenance.hash)
        add(
            "Maintenance/HashKV", ["maintenance/hashkv"], .root(.local), Etcdserverpb_HashKVResponse.self,
            maintenance.hashKV)
        add(
            "Maintenance/MoveLeader", ["maintenance/transfer-leadership"], .root(.local),
            Etcdserverpb_MoveLeaderResponse.self,
            maintenance.moveLeader)
        add(
            "Maintenance/Downgrade", ["maintenance/downgrade"], .root(.local), Etcdserverpb_DowngradeResponse.self,
            maintenance.downgrade)
        add(
            "Maintenance/Snapshot", ["maintenance/snapshot"], SnapshotCall.accessRule,
            .of(Etcdserverpb_SnapshotRequest.self, Etcdserverpb_SnapshotResponse.self),
            .stream { SnapshotCall(context, $0, $1) })
    }

    private func addAuth() {
        let auth = AuthService(context)
        let root = AuthService.accessRule
        add("Auth/AuthEnable", ["auth/enable"], root, Etcdserverpb_AuthEnableResponse.self, auth.enable)
        add("Auth/AuthDisable", ["auth/disable"], root, Etcdserverpb_AuthDisableResponse.self, auth.disable)
        add("Auth/AuthStatus", ["auth/status"], .anyone, Etcdserverpb_AuthStatusResponse.self, auth.status)
        add(
            "Auth/Authenticate", ["auth/authenticate"], .anyone, Etcdserverpb_AuthenticateResponse.self,
            auth.authenticate)
        add("Auth/UserAdd", ["auth/user/add"], root, Etcdserverpb_AuthUserAddResponse.self, auth.addUser)
        add("Auth/UserGet", ["auth/user/get"], .v3Account, Etcdserverpb_AuthUserGetResponse.self, auth.getUser)
        add("Auth/UserList", ["auth/user/list"], root, Etcdserverpb_AuthUserListResponse.self, auth.listUsers)
        add("Auth/UserDelete", ["auth/user/delete"], root, Etcdserverpb_AuthUserDeleteResponse.self, auth.deleteUser)
        add(
            "Auth/UserChangePassword", ["auth/user/changepw"], root, Etcdserverpb_AuthUserChangePasswordResponse.self,
            auth.changePassword)
        add(
            "Auth/UserGrantRole", ["auth/user/grant"], root, Etcdserverpb_AuthUserGrantRoleResponse.self, auth.grantRole
        )
        add(
            "Auth/UserRevokeRole", ["auth/user/revoke"], root, Etcdserverpb_AuthUserRevokeRoleResponse.self,
            auth.revokeRole)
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

    private func addConcurrency() {
        let lock = LockService(context)
        let election = ElectionService(context)
        let context = context
        add("Lock/Lock", ["lock/lock"], .v3KeysAsUser, V3lockpb_LockResponse.self, lock.lock)
        add("Lock/Unlock", ["lock/unlock"], .v3KeysAsUser, V3lockpb_UnlockResponse.self, lock.unlock)
        add(
            "Election/Campaign", ["election/campaign"], .v3KeysAsUser, V3electionpb_CampaignResponse.self,
            election.campaign)
        add(
            "Election/Proclaim", ["election/proclaim"], .v3KeysAsUser, V3electionpb_ProclaimResponse.self,
            election.proclaim)
        add("Election/Leader", ["election/leader"], .v3KeysAsUser, V3electionpb_LeaderResponse.self, election.leader)
        add("Election/Resign", ["election/resign"], .v3KeysAsUser, V3electionpb_ResignResponse.self, election.resign)
        add(
            "Election/Observe", ["election/observe"], .v3KeysAsUser,
            .of(V3electionpb_LeaderRequest.self, V3electionpb_LeaderResponse.self),
            .stream { ObserveCall(context, $0, $1) })
        add("Health/Check", [], .anyone, Grpc_Health_V1_HealthCheckResponse.self, HealthService.check)
        add(
            "Health/Watch", [], .anyone,
            .of(Grpc_Health_V1_HealthCheckRequest.self, Grpc_Health_V1_HealthCheckResponse.self),
            .stream { HealthWatchCall($1) })
    }

    /// The protobuf package of each service that is not in `etcdserverpb`.
    private static let packages: [Substring: String] = [
        "Lock": "v3lockpb", "Election": "v3electionpb", "Health": "grpc.health.v1",
    ]

    /// The maintenance methods whose authorization errors etcd 3.5 does not translate.
    private static let untranslated = Set(["Defragment", "Hash", "HashKV", "Snapshot"].map { "Maintenance/" + $0 })

    /// Registers a method. Its handler runs only for callers that pass `rule`.
    private func add(
        _ name: String, _ paths: [String], _ rule: AccessRule, _ json: JSONTranscoder, _ handler: V3Method.Handler
    ) {
        let package = Self.packages[name.prefix { $0 != "/" }] ?? "etcdserverpb"
        let path = "/\(package).\(name)"
        let metrics: CallMetrics
        let recordsLatency = context.settings.recordsLatency
        var handler = MethodGuard(context: context, rule: rule, usesMaintenanceErrors: Self.untranslated.contains(name))
            .guarding(
                handler)
        switch handler {
        case .unary(let serve):
            metrics = CallMetrics(
                method: path, isStream: false, recordsLatency: recordsLatency, shared: context.metrics)
            handler = .unary { [context, authorizer = context.authorizer] message, caller, completion in
                caller.recordStart(metrics)
                caller.recordReceived(message)
                let counted: UnaryCompletion = { result in
                    caller.trace.add(context.replica.takeTiming())
                    caller.complete(result, completion)
                }
                if context.replica.isQuarantined, !QuarantinePolicy.allows(path) { return counted(.failure(.corrupt)) }
                if context.cluster.isLearner, !Self.isAllowedOnLearner(path, message) {
                    return counted(.failure(.notForLearners(caller)))
                }
                guard authorizer.needsVerification(caller) else {
                    return Self.serveWhenCurrent(message, caller, context, serve, counted)
                }
                authorizer.verifyToken(of: caller) {
                    Self.serveWhenCurrent(message, caller, context, serve, counted)
                }
            }
        case .stream(let open):
            metrics = CallMetrics(method: path, isStream: true, recordsLatency: recordsLatency, shared: context.metrics)
            handler = .stream { [context] caller, responseStream in
                caller.recordStart(metrics)
                if context.replica.isQuarantined { return RejectedStream(responseStream, .corrupt, on: context.loop) }
                // A learner may serve a snapshot, since a backup there does not load the voters.
                guard context.cluster.isLearner, path != "/etcdserverpb.Maintenance/Snapshot",
                    !path.hasPrefix("/grpc.health")
                else { return CountingStream(open(caller, responseStream), caller) }
                return RejectedStream(responseStream, .notForLearners(caller), on: context.loop)
            }
        }
        self.metrics.append(metrics)
        let method = V3Method(name: path, paths: paths, handler: handler, json: json)
        methods[method.name] = method
        for path in paths { self.paths[path] = method }
    }

    /// The requests that etcd lets a learner serve: status, the member list, health checks and serializable ranges.
    /// Clients use another member for the rest.
    private static func isAllowedOnLearner(_ path: String, _ message: ByteBuffer) -> Bool {
        switch path {
        case "/etcdserverpb.Maintenance/Status", "/etcdserverpb.Cluster/MemberList", "/grpc.health.v1.Health/Check":
            true
        case "/etcdserverpb.KV/Range": (try? KVRequests.range(message))?.isSerializable ?? false
        default: false
        }
    }

    /// Serves a unary call, after catching up if its token is newer than this member's state.
    private static func serveWhenCurrent(
        _ message: ByteBuffer, _ caller: Caller, _ context: ServiceContext, _ serve: @escaping V3Method.Serve,
        _ completion: @escaping UnaryCompletion
    ) {
        if context.authorizer.needsCatchUp(for: caller) {
            context.authorizer.catchUp(
                for: caller, else: { completion(.failure($0)) }, then: { serve(message, caller, completion) })
        } else if context.mayRejectOnStaleState {
            serveWithRetry(message, caller, context.authorizer, serve, completion)
        } else {
            serve(message, caller, completion)
        }
    }

    /// Serves a unary call, and retries it once after catching up if it is rejected immediately. Another member may
    /// have acknowledged a new permission or a cleared alarm that this member has not applied yet.
    private static func serveWithRetry(
        _ message: ByteBuffer, _ caller: Caller, _ authorizer: V3Authorizer, _ serve: @escaping V3Method.Serve,
        _ completion: @escaping UnaryCompletion
    ) {
        var isImmediate = true
        var isRejected = false
        serve(message, caller) { result in
            if isImmediate, case .failure(let error) = result, error.mayBeStale {
                isRejected = true
            } else {
                completion(result)
            }
        }
        isImmediate = false
        if isRejected {
            authorizer.catchUp(
                for: caller, else: { completion(.failure($0)) }, then: { serve(message, caller, completion) })
        }
    }

    /// Registers a unary method whose request is a SwiftProtobuf message. `serve` either throws or calls its
    /// completion.
    func add<Request: SwiftProtobuf.Message, Response: SwiftProtobuf.Message>(
        _ name: String, _ paths: [String], _ rule: AccessRule, _ responseType: Response.Type,
        _ serve: @escaping (Request, Caller, @escaping UnaryCompletion) throws(V3Error) -> Void
    ) {
        let handler = V3Method.Handler.throwing { (message, caller, completion) throws(V3Error) in
            try serve(Request(decoding: message), caller, completion)
        }
        add(name, paths, rule, .of(Request.self, responseType), handler)
    }
}
