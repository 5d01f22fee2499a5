import APICommon
import Auth
import HTTPTransport
import NIOCore
import ReplicaCore
import ReplicaRuntime
import V2API
import V3API

/// The endpoints that need a ready replica, and the authorization check in front of them.
final class ReplicaEndpoints {
    private let clusterID = ClusterIDField()
    private let replica: any ReplicaBackend
    private let keys: KeysEndpoint
    private let machines: MachinesEndpoint
    private let members: MembersEndpoint
    private let stats: StatsEndpoint
    private let backup: BackupEndpoint
    private let inspect: InspectEndpoint
    private let auth: AuthEndpoint
    private let gateway: JSONGateway
    private let gate: AccessGate

    init(replica: any ReplicaBackend, services: V3Services, requests: RequestMetrics) {
        self.replica = replica
        gate = services.context.gate
        let authorizer = services.context.authorizer
        machines = MachinesEndpoint(replica: replica)
        let authenticator = gate.authenticator
        auth = AuthEndpoint(
            replica: services.context.replica, clusterID: clusterID, authenticator: services.context.gate.authenticator,
            loop: services.context.loop, budget: { services.context.budget })
        keys = KeysEndpoint(
            replica: replica, metrics: requests, machines: machines, clusterID: clusterID, authenticator: authenticator,
            watches: authorizer.watchGuard, policy: authorizer.policy, traffic: services.context.traffic)
        members = MembersEndpoint(replica: replica, clusterID: clusterID)
        stats = StatsEndpoint(replica: replica)
        backup = BackupEndpoint(replica: replica)
        inspect = InspectEndpoint(services.context)
        gateway = JSONGateway(services)
    }

    /// Runs `body` if the sender of `request` passes `rule`, and responds with an error otherwise.
    func admit(
        _ request: HTTPRequest, _ rule: AccessRule, on exchange: HTTPExchange, _ body: @escaping (Caller) -> Void
    ) {
        let credentials = request.bytes(of: .authorization) ?? []
        let caller = Caller(address: request.remoteAddress, commonName: request.commonName, token: credentials)
        caller.follow(exchange)
        gate.admit(caller, rule) { [keys] rejection in
            guard exchange.isOpen else { return }
            switch rejection {
            case nil: body(caller)
            case .denied? where rule == .keys(.v2): keys.rejectAsUnauthorized(on: exchange)
            case .denied?: HTTPResponses.insufficientCredentials(exchange)
            case .unavailable(let reason)?:
                let status: HTTPStatus = reason == .overloaded ? .serviceUnavailable : .internalServerError
                HTTPResponses.message(exchange, status, V2Error(reason).cause)
            }
        }
    }

    /// Serves a request that has passed the rule of its route.
    ///
    /// - Parameters:
    ///   - path: The full request path, percent-decoded.
    ///   - caller: Nil if the rule required no credentials.
    func serve(
        _ route: Route, _ request: HTTPRequest, _ path: [UInt8], query: Range<Int>?, by caller: Caller?,
        on exchange: HTTPExchange
    ) {
        let user = (caller?.v2Identity ?? caller?.identity)?.user
        var isStillAllowed: () -> Bool {
            { [gate, rule = route.accessRule(for: request.verb)] in gate.stillAllows(caller, rule) }
        }
        switch route {
        case .keys(let key):
            keys.respond(
                to: request, path: key, rawKey: path.dropFirst(KeysEndpoint.prefixBytes), query: query, on: exchange)
        case .machines: machines.respondWithClientURLs(on: exchange)
        case .leader: machines.respondWithLeader(on: exchange)
        case .members(let name): members.respond(to: request, name: name, on: exchange)
        case .statsSelf: replica.refreshStatistics { [stats] in stats.respondWithSelfStats(on: exchange) }
        case .statsLeader: replica.refreshStatistics { [stats] in stats.respondWithLeaderStats(on: exchange) }
        case .statsStore: replica.refreshStatistics { [stats] in stats.respondWithStoreStats(on: exchange) }
        case .authEnable: auth.handleEnableRequest(request, by: user, on: exchange)
        case .authUsers: auth.listUsers(on: exchange, if: isStillAllowed)
        case .authRoles: auth.listRoles(on: exchange, if: isStillAllowed)
        case .authUser(let name): auth.respond(aboutUser: name, request, by: user, on: exchange)
        case .authRole(let name): auth.respond(aboutRole: name, request, by: user, on: exchange)
        case .authInvalid: HTTPResponses.message(exchange, .badRequest, "Invalid path")
        case .v3(let path): gateway.respond(to: request, path: path, on: exchange)
        case .backup:
            backup.respond(to: caller?.client ?? request.remoteAddress, on: exchange, isStillAllowed: isStillAllowed)
        case .inspect(let query, let space): inspect.respond(to: request, query, in: space, on: exchange)
        case .traffic: inspect.sampleTraffic(request, on: exchange, isStillAllowed: isStillAllowed)
        case .upgrade: inspect.upgrade(request, on: exchange)
        case .forget: inspect.forget(request, by: caller?.identity?.user ?? user, on: exchange)
        // `ClientRouter` serves these itself, even before the member is ready.
        case .version, .health, .checks, .metrics, .debugVariables, .localLog: HTTPResponses.notFound(exchange)
        }
    }
}
