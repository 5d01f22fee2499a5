import APICommon
import HTTPTransport
import NIOCore
import ReplicaCore
import ReplicaRuntime
import V2API
import V3API

/// The client API of one member: routes each request on the client port (2379) to the endpoint for its path.
///
/// Until the member is ready, probes are served and all other requests wait in a `StartupQueue`. Each event loop that
/// serves clients has its own router, which is confined to it.
package final class ClientRouter: HTTPResponder {
    /// The listener whose metrics `/metrics` reports.
    package weak var listener: Listener? {
        didSet { metrics.listener = listener }
    }

    /// The router for gRPC calls.
    package let grpc = GRPCRouter()

    private let configuration: ClientAPIConfiguration
    private let policy: BrowserPolicy
    private let requests = RequestMetrics()
    private let health: HealthProbe
    private let readiness: ReadinessHandler
    private let metrics: PrometheusHandler
    private let debug: DebugEndpoint
    private let startupQueue: StartupQueue
    private let loop: any EventLoop
    private let shared: SharedClientState
    private var replica: (any ReplicaBackend)?
    /// Nil until the member is ready.
    private var endpoints: ReplicaEndpoints?
    private var context: ServiceContext?
    private var isOutOfService = false
    private var successor: (any HTTPResponder)?

    package init(
        configuration: ClientAPIConfiguration, loop: any EventLoop, shared: SharedClientState = SharedClientState(),
        handlers: PrometheusHandlers = PrometheusHandlers()
    ) {
        self.shared = shared
        self.configuration = configuration
        self.loop = loop
        policy = BrowserPolicy(origins: configuration.corsOrigins, hosts: configuration.hostWhitelist)
        health = HealthProbe(configuration: configuration)
        readiness = ReadinessHandler(health: health)
        metrics = PrometheusHandler(
            requests: requests, health: health, configuration: configuration, handlers: handlers)
        debug = DebugEndpoint(configuration: configuration)
        startupQueue = StartupQueue(loop: loop, timeoutMilliseconds: configuration.requestTimeoutMilliseconds)
        metrics.readiness = readiness
        metrics.grpc = grpc
        handlers.add(metrics, of: loop)
    }

    /// Attaches a replica that is not ready to serve yet, so that probes can report its state.
    package func attach(_ replica: any ReplicaBackend) {
        self.replica = replica
        health.replica = replica
        metrics.replica = replica
    }

    /// Makes the member look dead to applications, or ends that. Most clients move to another member only when a
    /// connection fails.
    package func setOutOfService(_ isOut: Bool) {
        isOutOfService = isOut
        if isOut { grpc.server?.rejectClients(except: QuarantinePolicy.methods) } else { grpc.server?.acceptClients() }
    }

    /// Makes the probes report that the member is alive, but not ready.
    package func beginHealing() { health.isHealing = true }

    /// Starts serving clients, including those that are waiting.
    ///
    /// - Parameter compacts: Whether this router runs the automatic compaction, as one of each member must.
    package func startServing(_ replica: any ReplicaBackend, compacts: Bool = true) {
        attach(replica)
        health.isReady = true
        health.isHealing = false
        let hasher = PasswordHasher(loop: loop, shared: shared, format: PasswordHash(cost: configuration.bcryptCost))
        let accessPolicy = configuration.accessPolicy
        let services = V3Services(
            ServiceContext(replica, settings: configuration.v3, policy: accessPolicy, hasher: hasher, loop: loop))
        if let listener { services.context.budget = listener.budget }
        context = services.context
        context?.publishHasUsers()
        grpc.startServing(services)
        metrics.services = services
        requests.slowRequests = (services.context.metrics.slowRequests, replica)
        if compacts { AutoCompaction(services.context, configuration.v3.compactionRetention).start() }
        endpoints = ReplicaEndpoints(replica: replica, services: services, requests: requests)
        startupQueue.drain(to: self)
    }

    /// Passes all queued and future requests to `responder`, because this process will not become a member.
    package func handOver(to responder: any HTTPResponder) {
        successor = responder
        grpc.rejectAll()
        startupQueue.drain(to: responder)
    }

    /// Nil until the member has loaded its users.
    package var hasUsers: Bool? { context?.gate.hasUsers }

    package func knownUser(of request: HTTPRequest) -> [UInt8]? {
        guard let context, context.publishHasUsers() else { return nil }
        let token = request.bytes(of: .token) ?? request.bytes(of: .authorization)
        return token.flatMap { context.gate.knownUser(of: $0, from: request.remoteAddress) }
    }

    /// Checks a request in etcd's order: path syntax, host, CORS, OPTIONS, redirect, path, method.
    package func respond(to request: HTTPRequest, on exchange: HTTPExchange) {
        if let successor { return successor.respond(to: request, on: exchange) }
        context?.publishHasUsers()
        exchange.setCommonFields(policy.fields(for: request))
        let path = request.withTarget { RequestPath.parse($0) }
        if case .malformed = path {
            // `OPTIONS *` asks about the server as a whole (RFC 9110 §9.3.7).
            let isAboutServer = request.verb == .options && request.target == "*"
            if !isAboutServer { return HTTPResponses.badRequest(exchange) }
        }
        if let host = policy.disallowedHost(in: request) { return HTTPResponses.unknownHost(exchange, host: host) }
        if request.verb == .options { return exchange.respond(.ok, nil) }
        switch path {
        case .malformed:
            HTTPResponses.badRequest(exchange)
        case .redirect(let location):
            HTTPResponses.redirect(exchange, verb: request.verb, to: location)
        case .clean(let path, let query):
            guard
                let route = Route(
                    path, isV2Enabled: configuration.isV2Enabled, isJSONEnabled: configuration.isJSONEnabled)
            else {
                return HTTPResponses.notFound(exchange)
            }
            guard route.accepts(request.verb) else {
                return HTTPResponses.methodNotAllowed(exchange, allowed: route.allowed)
            }
            if isOutOfService, route.isForApplications { return exchange.abort() }
            // Browsers ask no permission for a POST, nor for the WebSocket that a GET of the v3 API opens (RFC 6455
            // §10.2).
            let skipsPreflight = if case .v3 = route { true } else { request.verb == .post }
            if skipsPreflight, !policy.allowsOrigin(of: request) {
                return HTTPResponses.message(exchange, .forbidden, "the origin is not allowed by --cors")
            }
            admit(route, request, path, query: query, on: exchange)
        }
    }

    /// Responds on a port of `--listen-metrics-urls`, which serves only `/metrics` and the probes. As in etcd,
    /// `--host-whitelist` does not apply, since probes address a member by its IP address.
    package func respondOnMetricsPort(to request: HTTPRequest, on exchange: HTTPExchange) {
        guard case .clean(let path, let query) = request.withTarget({ RequestPath.parse($0) }),
            let route = Route(path, isV2Enabled: false, isJSONEnabled: false)
        else { return HTTPResponses.notFound(exchange) }
        switch route {
        case .metrics, .health, .checks:
            if let successor { return successor.respond(to: request, on: exchange) }
            guard route.accepts(request.verb) else {
                return HTTPResponses.methodNotAllowed(exchange, allowed: route.allowed)
            }
            admit(route, request, path, query: query, on: exchange)
        default: HTTPResponses.notFound(exchange)
        }
    }

    /// The only path to `serve`. A request that needs authorization waits until this member has loaded its users.
    private func admit(
        _ route: Route, _ request: HTTPRequest, _ path: [UInt8], query: Range<Int>?, on exchange: HTTPExchange
    ) {
        let rule = route.accessRule(for: request.verb)
        let isOpenToAll =
            rule == .anyone || replica.map { configuration.accessPolicy.allows(rule, in: $0.authStores) } == true
        if isOpenToAll, !rule.isLinearizable { return serve(route, request, path, query: query, by: nil, on: exchange) }
        guard let endpoints else {
            return startupQueue.enqueue(request, on: exchange) { Self.reject($0, route, on: exchange) }
        }
        endpoints.admit(request, rule, on: exchange) { [self] in
            serve(route, request, path, query: query, by: $0, on: exchange)
        }
    }

    private func serve(
        _ route: Route, _ request: HTTPRequest, _ path: [UInt8], query: Range<Int>?, by caller: Caller?,
        on exchange: HTTPExchange
    ) {
        if replica?.isQuarantined == true, !QuarantinePolicy.allows(route) {
            return HTTPResponses.message(exchange, .serviceUnavailable, V2Error(.corrupt).cause)
        }
        switch route {
        case .version:
            VersionHandler.respond(configuration, clusterVersion: replica?.status.clusterVersion ?? "", on: exchange)
        case .health: health.respond(to: request, query: query, on: exchange)
        case .checks(let requested): readiness.respond(to: request, requested, query: query, on: exchange)
        case .metrics: metrics.respond(on: exchange)
        case .debugVariables: debug.respondWithVariables(of: replica?.status ?? ReplicaStatus(), on: exchange)
        case .localLog: debug.setLogLevel(request, on: exchange)
        default:
            if let endpoints { return endpoints.serve(route, request, path, query: query, by: caller, on: exchange) }
            startupQueue.enqueue(request, on: exchange) { Self.reject($0, route, on: exchange) }
        }
    }

    private static func reject(_ reason: Unavailable, _ route: Route, on exchange: HTTPExchange) {
        let error = V2Error(reason)
        switch route {
        case .keys: exchange.respond(error.status, .json, body: error.body)
        case .v3:
            let error = V3Error(reason)
            exchange.respond(error.code.status, .json, body: error.body())
        default: HTTPResponses.message(exchange, .serviceUnavailable, error.cause)
        }
    }
}
