import HTTPTransport
import Keyspace
import NIOCore
import ReplicaHost

/// The client API of one member: gives each request of port 2379 to the endpoint that serves its path.
///
/// Before the member may serve, probes are answered and all others wait at the door. Confined to the replica's event loop, on which the
/// listener must run as well.
package final class ClientDoor: HTTPResponder {
    /// Whose figures `/metrics` shows.
    package weak var listener: Listener? {
        didSet { metrics.listener = listener }
    }

    /// The same API for those who speak gRPC.
    package let calls = V3Calls()

    private let configuration: ClientAPIConfiguration
    private let policy: BrowserPolicy
    private let requests = RequestMetrics()
    private let health = HealthProbe()
    private let checks: ReadyPage
    private let metrics: MetricsPage
    private let debug: DebugEndpoint
    private let held: HeldRequests
    private let loop: any EventLoop
    private var replica: (any ReplicaDoor)?
    /// Nil until the member may serve.
    private var endpoints: ReplicaEndpoints?
    private var successor: (any HTTPResponder)?

    package init(configuration: ClientAPIConfiguration, loop: any EventLoop) {
        self.configuration = configuration
        self.loop = loop
        policy = BrowserPolicy(
            origins: configuration.corsOrigins, hosts: configuration.isHostChecked ? configuration.hostWhitelist : [])
        checks = ReadyPage(health: health)
        metrics = MetricsPage(requests: requests, health: health, configuration: configuration)
        debug = DebugEndpoint(configuration: configuration)
        held = HeldRequests(
            loop: loop, timeoutMilliseconds: configuration.requestTimeoutMilliseconds, countMax: configuration.heldRequestsMax)
        metrics.heldBytes = { [weak self] in self?.listener?.budget.usedBytes ?? 0 }
        metrics.messageBytes = { [weak self] in (self?.calls.server?.received ?? 0, self?.calls.server?.sent ?? 0) }
    }

    /// There is a replica, which is not ready to serve: probes tell of it.
    package func show(_ replica: any ReplicaDoor) {
        self.replica = replica
        health.replica = replica
        metrics.replica = replica
    }

    /// The member may serve.
    package func open(_ replica: any ReplicaDoor) {
        show(replica)
        health.isReady = true
        let store = replica as? any V3Replica
        let desk = PasswordDesk(loop: loop)
        let rules = configuration.accessPolicy
        let services = store.map { V3Services(V3Core($0, limits: configuration.v3, policy: rules, desk: desk, loop: loop)) }
        if let services {
            if let listener { services.core.budget = listener.budget }
            calls.open(services)
            metrics.services = services
            AutoCompaction(services.core, configuration.v3.keptHistory).start()
        }
        endpoints = services.map { ReplicaEndpoints(replica: replica, services: $0, requests: requests) }
        held.release(to: self)
    }

    /// This process will be no member: whoever waits, and all that come, are another's.
    package func handOver(to responder: any HTTPResponder) {
        successor = responder
        calls.refuseAll()
        held.release(to: responder)
    }

    /// In the order of etcd: path syntax, host, CORS, OPTIONS, redirect, path, verb (v2-keys.md §1, 2; server.md §5.4).
    package func respond(to request: HTTPRequest, on exchange: HTTPExchange) {
        if let successor { return successor.respond(to: request, on: exchange) }
        exchange.setCommonFields(policy.fields(for: request))
        let path = request.withTarget { RequestPath.parse($0) }
        if case .malformed = path {
            // `OPTIONS *` asks about the server as a whole (RFC 9110 §9.3.7).
            let isAboutServer = request.verb == .options && request.target == "*"
            if !isAboutServer { return PlainAnswers.badRequest(exchange) }
        }
        if let host = policy.unknownHost(in: request) { return PlainAnswers.unknownHost(exchange, host: host) }
        if request.verb == .options { return exchange.respond(.ok, nil) }
        switch path {
        case .malformed:
            PlainAnswers.badRequest(exchange)
        case .redirect(let location):
            PlainAnswers.redirect(exchange, verb: request.verb, to: location)
        case .clean(let path, let query):
            guard let route = Route(path, isV2Enabled: configuration.isV2Enabled, isJSONEnabled: configuration.isJSONEnabled) else {
                return PlainAnswers.notFound(exchange)
            }
            guard route.takes(request.verb) else {
                return PlainAnswers.methodNotAllowed(exchange, allowed: route.allowed)
            }
            // A GET of the v3 API opens a WebSocket, to which browsers do not apply CORS (RFC 6455 §10.2).
            if case .v3 = route, request.verb == .get, !policy.allowsOrigin(of: request) {
                return PlainAnswers.message(exchange, .forbidden, "the origin is not allowed by --cors")
            }
            admit(route, request, path, query: query, on: exchange)
        }
    }

    /// The only way to `serve`. A request that needs a decision waits until this member knows its users.
    private func admit(_ route: Route, _ request: HTTPRequest, _ path: [UInt8], query: Range<Int>?, on exchange: HTTPExchange) {
        let rule = route.accessRule(for: request.verb)
        let isOpenToAll = rule == .anyone || replica.map { configuration.accessPolicy.allows(rule, in: $0.access) } == true
        if isOpenToAll, !rule.isLinearizable { return serve(route, request, path, query: query, by: nil, on: exchange) }
        guard let endpoints else { return held.hold(request, on: exchange) { Self.refuse($0, route, on: exchange) } }
        endpoints.admit(request, rule, on: exchange) { [self] in serve(route, request, path, query: query, by: $0, on: exchange) }
    }

    private func serve(
        _ route: Route, _ request: HTTPRequest, _ path: [UInt8], query: Range<Int>?, by caller: V3Caller?,
        on exchange: HTTPExchange
    ) {
        if replica?.isQuarantined == true, !Quarantine.allows(route) {
            return PlainAnswers.message(exchange, .serviceUnavailable, V2Error(.corrupt).cause)
        }
        switch route {
        case .version: VersionPage.respond(configuration, clusterVersion: replica?.status.clusterVersion ?? "", on: exchange)
        case .health: health.respond(to: request, query: query, on: exchange)
        case .checks(let wanted): checks.respond(to: request, wanted, query: query, on: exchange)
        case .metrics: metrics.respond(on: exchange)
        case .debugVariables:
            let isOpen = replica.map { configuration.accessPolicy.allows(.root(.local), in: $0.access) } ?? false
            debug.respondWithVariables(of: replica?.status ?? ReplicaStatus(), showsCommandLine: isOpen, on: exchange)
        case .localLog: debug.setLogLevel(request, on: exchange)
        default:
            if let endpoints { return endpoints.serve(route, request, path, query: query, by: caller, on: exchange) }
            held.hold(request, on: exchange) { Self.refuse($0, route, on: exchange) }
        }
    }

    private static func refuse(_ refusal: HeldRequests.Refusal, _ route: Route, on exchange: HTTPExchange) {
        let reason: Unavailable =
            switch refusal {
            case .tooMany: .overloaded
            case .timedOut: .timedOut
            case .clientLeft: .noLeader
            }
        let error = V2Error(reason)
        switch route {
        case .keys: break
        case .v3:
            let error = V3Error(reason)
            return exchange.respond(error.code.status, .json, body: error.body)
        default: return PlainAnswers.message(exchange, .serviceUnavailable, error.cause)
        }
        var body = ByteBuffer()
        error.write(into: &body)
        exchange.respond(error.status, .json, body: body)
    }
}
