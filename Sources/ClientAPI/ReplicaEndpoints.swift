import Access
import HTTPTransport
import NIOCore
import ReplicaHost

/// What needs a replica that serves, behind the rights of whoever asks (v2-keys.md §16).
final class ReplicaEndpoints {
    private let clusterID = ClusterIDField()
    private let replica: any ReplicaDoor
    private let keys: KeysEndpoint
    private let machines: MachinesEndpoint
    private let members: MembersEndpoint
    private let stats: StatsEndpoint
    private let backup: BackupEndpoint
    private let auth: AuthEndpoint
    private let gateway: JSONGateway
    private let gate: AccessGate
    private let authority: V3Authority
    private let watches = WatchGuard()
    /// Of the users, as last seen: whoever has the old one of a user may not go on watching.
    private var passwords: [AccessName: AccessName] = [:]

    init(replica: any ReplicaDoor, services: V3Services, requests: RequestMetrics) {
        self.replica = replica
        gate = services.core.gate
        authority = services.core.authority
        machines = MachinesEndpoint(replica: replica)
        let authenticator = gate.authenticator
        auth = AuthEndpoint(replica: replica, clusterID: clusterID, authenticator: authenticator)
        keys = KeysEndpoint(
            replica: replica, metrics: requests, machines: machines, clusterID: clusterID, authenticator: authenticator,
            watches: watches, policy: authority.policy)
        members = MembersEndpoint(replica: replica, clusterID: clusterID)
        stats = StatsEndpoint(replica: replica)
        backup = BackupEndpoint(replica: replica)
        gateway = JSONGateway(services)
        follow()
        replica.onAccessChange = { [weak self] in self?.follow() }
    }

    /// Runs `body` if the sender of `request` passes `rule`, and responds with the refusal otherwise.
    func admit(_ request: HTTPRequest, _ rule: AccessRule, on exchange: HTTPExchange, _ body: @escaping (V3Caller) -> Void) {
        let credentials = request.bytes(of: .authorization) ?? []
        let caller = V3Caller(address: request.remoteAddress, commonName: request.commonName, token: credentials)
        exchange.onClose { caller.leave() }
        gate.admit(caller, rule) { [keys] refusal in
            guard exchange.isOpen else { return }
            switch refusal {
            case nil: body(caller)
            case .denied? where rule == .keys(.v2): keys.refuseAsUnauthorized(on: exchange)
            case .denied?: PlainAnswers.insufficientCredentials(exchange)
            case .unavailable(let reason)?:
                let status: HTTPStatus = reason == .overloaded ? .serviceUnavailable : .internalServerError
                PlainAnswers.message(exchange, status, V2Error(reason).cause)
            }
        }
    }

    /// Serves a request that has passed the rule of its route.
    ///
    /// - Parameters:
    ///   - path: the whole path as it was sent, decoded.
    ///   - caller: nil if the rule asked for no credentials.
    func serve(
        _ route: Route, _ request: HTTPRequest, _ path: [UInt8], query: Range<Int>?, by caller: V3Caller?,
        on exchange: HTTPExchange
    ) {
        let user = (caller?.v2Identity ?? caller?.identity)?.user
        switch route {
        case .keys(let key):
            keys.respond(to: request, path: key, sent: path.dropFirst(KeysEndpoint.prefixBytes), query: query, on: exchange)
        case .machines: machines.respondWithClientURLs(on: exchange)
        case .leader: machines.respondWithLeader(on: exchange)
        case .members(let name): members.respond(to: request, name: name, on: exchange)
        case .statsSelf: stats.respondAboutSelf(on: exchange)
        case .statsLeader: stats.respondAboutLeader(on: exchange)
        case .statsStore: stats.respondAboutStore(on: exchange)
        case .authEnable: auth.respondAboutEnabling(request, by: user, on: exchange)
        case .authUsers: auth.listUsers(on: exchange)
        case .authRoles: auth.listRoles(on: exchange)
        case .authUser(let name): auth.respond(aboutUser: name, request, by: user, on: exchange)
        case .authRole(let name): auth.respond(aboutRole: name, request, by: user, on: exchange)
        case .authInvalid: PlainAnswers.message(exchange, .badRequest, "Invalid path")
        case .v3(let path): gateway.respond(to: request, path: path, on: exchange)
        case .backup:
            let rule = route.accessRule(for: request.verb)
            backup.respond(on: exchange) { [gate] in gate.stillAllows(caller, rule) }
        // The door itself answers these, ready or not.
        case .version, .health, .checks, .metrics, .debugVariables, .localLog: PlainAnswers.notFound(exchange)
        }
    }

    /// Users or roles have changed.
    private func follow() {
        let access = replica.access
        let now = Dictionary(access.users.map { ($0.name, $0.password) }) { first, _ in first }
        let changed = Set(passwords.filter { now[$0.key] != $0.value }.keys)
        passwords = now
        watches.check(access, policy: authority.policy, changedUsers: changed)
        // The v2 switch also closes the v3 keys.
        authority.follow()
    }
}
